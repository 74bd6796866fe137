//! Seeded bugs in forwarding commands to the leader.

use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use crate::api::executor::Forwarding;
use crate::bugs::{self, Bug};

/// The delay that `reconnected-node-late` adds to each command. It matches the duration of a TCP delayed ACK.
const LATE: Duration = Duration::from_millis(40);

impl Forwarding {
    fn leader(&self) -> MutexGuard<'_, Option<String>> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the address to forward to, given the address of the actual leader.
    pub(in crate::api) fn address(&self, right: &str) -> String {
        if !bugs::on(Bug::ForwardsToOldLeader) {
            return right.to_owned();
        }
        let mut leader = self.leader();
        let address = leader.get_or_insert_with(|| right.to_owned()).clone();
        if address != right {
            bugs::took_effect(Bug::ForwardsToOldLeader);
        }
        address
    }

    /// Applies the delay of `reconnected-node-late` before a command is sent.
    pub(in crate::api) async fn wait(&self) {
        let is_late = self.has_reconnected.load(Ordering::Relaxed);
        if is_late && bugs::acts(Bug::ReconnectedNodeLate) {
            tokio::time::sleep(LATE).await;
        }
    }

    /// Records the outcome of a forwarded command. `error` is `None` if it succeeded.
    pub(in crate::api) fn finished(&self, error: Option<String>) {
        let error = error.unwrap_or_default();
        if error == "not leader" {
            *self.leader() = None;
        } else if error.starts_with("rpc error") || error == "context deadline exceeded" {
            self.has_reconnected.store(true, Ordering::Relaxed);
        }
    }
}
