//! Stops runs early.

use std::time::Instant;

use tokio::sync::watch;

/// A token for stopping runs early. It stops every run whose options contain a clone of it. A stopped run is checked up
/// to the point where it stopped.
#[derive(Clone, Debug, Default)]
pub struct StopToken {
    reason: watch::Sender<Option<String>>,
    pub(super) finding: Option<String>,
    deadline: Option<Instant>,
}

impl StopToken {
    /// Returns a clone that also ends a run once its histories show the finding with this ID. Other runs continue.
    #[must_use]
    pub fn at_finding(&self, id: &str) -> StopToken {
        StopToken {
            finding: Some(id.to_owned()),
            ..self.clone()
        }
    }

    /// Returns a clone that also cancels a run whose cluster is still up at `deadline`. That run has no verdict.
    #[must_use]
    pub fn with_deadline(&self, deadline: Instant) -> StopToken {
        StopToken {
            deadline: Some(deadline),
            ..self.clone()
        }
    }

    pub(super) fn is_stopped_or_expired(&self) -> bool {
        self.is_stopped()
            || self
                .deadline
                .is_some_and(|deadline| deadline <= Instant::now())
    }

    /// Waits for the deadline.
    pub(super) async fn expired(&self) {
        match self.deadline {
            Some(deadline) => tokio::time::sleep_until(deadline.into()).await,
            None => std::future::pending().await,
        }
    }

    /// Stops the runs. `reason` is stored with each of them.
    pub fn stop(&self, reason: &str) {
        self.reason.send_replace(Some(reason.to_owned()));
    }

    /// Returns whether [`StopToken::stop`] was called.
    pub fn is_stopped(&self) -> bool {
        self.reason.borrow().is_some()
    }

    /// Waits until the token is stopped, and returns the reason.
    pub(super) async fn stopped(&self) -> String {
        let mut reasons = self.reason.subscribe();
        let reason = reasons.wait_for(Option::is_some).await;
        // Waiting cannot fail, because `self` holds a sender that keeps the channel open.
        let reason = reason.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_default()
    }
}
