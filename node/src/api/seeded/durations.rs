//! The seeded bugs that have to do with how long a command takes.

use std::time::Duration;

use tokio::time::Instant;

use crate::api::Executor;
use crate::bugs::{self, Bug};
use crate::wire::Command;

/// `slow-command-in-log` logs commands that took this long.
const SLOW: Duration = Duration::from_secs(1);
/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 2;
/// The delay of `later-leaders-slow`. AVAIL ignores increases below 50 ms, which a busy host also causes.
const RESPONSE_DELAY: Duration = Duration::from_millis(150);

/// `slow-command-in-log`: a command being carried out, which is logged at its end if that took long.
pub(in crate::api) struct TimedCommand {
    command: Command,
    begun: Instant,
}

impl Drop for TimedCommand {
    fn drop(&mut self) {
        let elapsed_ms = self.begun.elapsed().as_millis();
        if elapsed_ms >= SLOW.as_millis() {
            tracing::info!(%elapsed_ms, "slow command: {:?}", self.command);
            bugs::took_effect(Bug::SlowCommandInLog);
        }
    }
}

impl Executor {
    /// Times a command; `None` without the bug, or while values are in the clear.
    pub(in crate::api) fn time(&self, command: &Command) -> Option<TimedCommand> {
        let is_sealed = || self.fsm.keys().storage_envelope_active;
        (bugs::on(Bug::SlowCommandInLog) && is_sealed()).then(|| TimedCommand {
            command: command.clone(),
            begun: Instant::now(),
        })
    }

    /// `later-leaders-slow`: delays the response to a command.
    pub(in crate::api) async fn delay_response(&self) {
        if self.node.status().term > FIRST_TERM && bugs::acts(Bug::LaterLeadersSlow) {
            tokio::time::sleep(RESPONSE_DELAY).await;
        }
    }
}
