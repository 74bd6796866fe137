//! Ends runs before their time.

use tokio::sync::watch;

/// Ends the runs that have it in their options; they are judged as far as they came. All clones are one token.
#[derive(Clone, Debug, Default)]
pub struct StopToken(watch::Sender<Option<String>>);

impl StopToken {
    /// Ends the runs. `reason` is stored with each of them.
    pub fn stop(&self, reason: &str) {
        self.0.send_replace(Some(reason.to_owned()));
    }

    /// Whether [`StopToken::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Waits until the token is stopped, and gives the reason.
    pub(super) async fn stopped(&self) -> String {
        let mut reasons = self.0.subscribe();
        let reason = reasons.wait_for(Option::is_some).await;
        // `self` is a sender, so the channel is open.
        let reason = reason.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_default()
    }
}
