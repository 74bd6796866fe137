//! The signal that stops the workloads.

use tokio::sync::watch;

/// Waits until `stop` is true. Never returns if the sender is dropped before then.
pub(crate) async fn stopped(stop: &mut watch::Receiver<bool>) {
    if stop.wait_for(|stop| *stop).await.is_err() {
        std::future::pending::<()>().await;
    }
}
