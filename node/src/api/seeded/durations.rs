//! Seeded bugs related to command latency.

use std::time::Duration;

use tokio::time::Instant;

use crate::api::Executor;
use crate::bugs::{self, Bug};
use crate::wire::Command;

/// `slow-command-in-log` logs commands that take at least this long.
const SLOW: Duration = Duration::from_secs(1);
/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 2;
/// The delay that `later-leaders-slow` adds. keyquake's availability check ignores latency increases below 50 ms,
/// because a busy host can cause those too.
const RESPONSE_DELAY: Duration = Duration::from_millis(150);

/// For `slow-command-in-log`: a guard that logs its command on drop if the command was slow.
pub(in crate::api) struct TimedCommand {
    command: Command,
    started: Instant,
}

impl Drop for TimedCommand {
    fn drop(&mut self) {
        let elapsed_ms = self.started.elapsed().as_millis();
        if elapsed_ms >= SLOW.as_millis() {
            tracing::info!(%elapsed_ms, "slow command: {:?}", self.command);
            bugs::took_effect(Bug::SlowCommandInLog);
        }
    }
}

impl Executor {
    /// Starts timing a command. Returns `None` if the bug is disabled or values are still stored unencrypted.
    pub(in crate::api) fn time(&self, command: &Command) -> Option<TimedCommand> {
        let is_sealed = || self.fsm.keys().storage_envelope_active;
        (bugs::on(Bug::SlowCommandInLog) && is_sealed()).then(|| TimedCommand {
            command: command.clone(),
            started: Instant::now(),
        })
    }

    /// For `later-leaders-slow`: delays the response to a command.
    pub(in crate::api) async fn delay_response(&self) {
        if self.node.status().term > FIRST_TERM && bugs::acts(Bug::LaterLeadersSlow) {
            tokio::time::sleep(RESPONSE_DELAY).await;
        }
    }
}
