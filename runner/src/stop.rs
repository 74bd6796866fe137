//! Stops runs early.

use tokio::sync::watch;

/// A token for stopping runs early. It stops every run whose options contain a clone of it. A stopped run is checked up
/// to the point where it stopped.
#[derive(Clone, Debug, Default)]
pub struct StopToken(watch::Sender<Option<String>>);

impl StopToken {
    /// Stops the runs. `reason` is stored with each of them.
    pub fn stop(&self, reason: &str) {
        self.0.send_replace(Some(reason.to_owned()));
    }

    /// Returns whether [`StopToken::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Waits until the token is stopped, and returns the reason.
    pub(super) async fn stopped(&self) -> String {
        let mut reasons = self.0.subscribe();
        let reason = reasons.wait_for(Option::is_some).await;
        // Waiting cannot fail, because `self` holds a sender that keeps the channel open.
        let reason = reason.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_default()
    }
}
