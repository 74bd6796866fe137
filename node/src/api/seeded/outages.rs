//! Seeded bugs that make a node reject all commands for a while.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use crate::bugs::{self, Bug};
use crate::clock;

/// How long a rotation or a cutover blocks commands. This exceeds the 5 s that keyquake allows for recovery.
const BLOCKS_FOR: Duration = Duration::from_secs(7);
/// The threshold for `clock-jump-stops-service`, which rejects commands if the clock is off by more than this.
const JUMP_MS: u64 = 1_000;

/// The number of rotations and cutovers that are currently blocking commands.
static BLOCKING_CALLS: AtomicU32 = AtomicU32::new(0);
/// The monotonic time and the wall-clock time of this node's first command, which are the baseline for detecting a
/// clock jump.
static FIRST_COMMAND: OnceLock<(Instant, u64)> = OnceLock::new();

/// Blocks all commands for a few seconds if the given bug is enabled.
pub(in crate::api) async fn block_commands(bug: Bug) {
    if bugs::acts(bug) {
        BLOCKING_CALLS.fetch_add(1, Ordering::Relaxed);
        // Unblock commands from a separate task, so that they are unblocked even if the caller cancels its request.
        let release = tokio::spawn(async {
            tokio::time::sleep(BLOCKS_FOR).await;
            BLOCKING_CALLS.fetch_sub(1, Ordering::Relaxed);
        });
        let _ = release.await;
    }
}

/// Returns whether any bug in this module is currently rejecting commands.
pub(super) fn rejects_commands() -> bool {
    BLOCKING_CALLS.load(Ordering::Relaxed) > 0
        || (bugs::on(Bug::ClockJumpStopsService)
            && has_clock_jumped()
            && bugs::acts(Bug::ClockJumpStopsService))
}

fn has_clock_jumped() -> bool {
    let (instant, wall_ms) = FIRST_COMMAND.get_or_init(|| (Instant::now(), clock::now_ms()));
    let expected_ms = wall_ms + instant.elapsed().as_millis() as u64;
    expected_ms.abs_diff(clock::now_ms()) > JUMP_MS
}
