//! Seeded bugs in forwarding commands to the leader.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::bugs::{self, Bug};

/// The delay that `reconnected-node-late` adds to each command. It matches the duration of a TCP delayed ACK.
const LATE: Duration = Duration::from_millis(40);

/// The state of the seeded bugs that affect command forwarding.
#[derive(Default)]
pub(super) struct Forwarding {
    /// For `forwards-to-old-leader`: the address of the leader that accepted the last command.
    leader: Mutex<Option<String>>,
    /// For `reconnected-node-late`: whether a connection to a leader has ever failed.
    has_reconnected: AtomicBool,
}

impl Forwarding {
    fn leader(&self) -> MutexGuard<'_, Option<String>> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the address to forward to, given the address of the actual leader.
    pub(super) fn address(&self, right: &str) -> String {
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
    pub(super) async fn wait(&self) {
        let is_late = self.has_reconnected.load(Ordering::Relaxed);
        if is_late && bugs::acts(Bug::ReconnectedNodeLate) {
            tokio::time::sleep(LATE).await;
        }
    }

    /// Records the outcome of a forwarded command. `error` is `None` if it succeeded.
    pub(super) fn finished(&self, error: Option<String>) {
        let error = error.unwrap_or_default();
        if error == "not leader" {
            *self.leader() = None;
        } else if error.starts_with("rpc error") || error == "context deadline exceeded" {
            self.has_reconnected.store(true, Ordering::Relaxed);
        }
    }
}
