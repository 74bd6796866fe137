//! Tells the workloads' [`Backoff`] about faults, and records when and how far it reduced the load.

use std::time::Duration;

use keyquake_results::BackoffPeriod;
use keyquake_workloads::{Backoff, BackoffCounts};
use tokio::sync::watch;

use super::running_cluster::RunningCluster;

/// The interval for polling the active faults.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a healed fault still explains slow responses.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The length of the windows in which skipped operations are counted.
const WINDOW_MS: u64 = 2_000;
/// A window is reported if at least this percentage of its operations were skipped.
const SKIPPED_PERCENT_MIN: u64 = 10;

/// Runs until `stop` is true, and returns the periods of reduced load.
pub async fn watch_backoff(
    running: &RunningCluster,
    backoff: &Backoff,
    mut stop: watch::Receiver<bool>,
) -> Vec<BackoffPeriod> {
    let now_ms = || running.recorder.elapsed().as_millis() as u64;
    let mut periods = Vec::new();
    let mut from_ms = now_ms();
    loop {
        // Operator steps don't count as faults, because they can fill a whole run.
        if running.active.now().iter().any(|fault| !fault.kind.step) {
            backoff.hold(SETTLE_TIME);
        }
        let stopped = tokio::time::timeout(POLL_INTERVAL, stop.wait_for(|stop| *stop));
        let is_over = stopped.await.is_ok();
        let until_ms = now_ms();
        if is_over || until_ms - from_ms >= WINDOW_MS {
            add_window(&mut periods, from_ms, until_ms, backoff.take_counts());
            from_ms = until_ms;
        }
        if is_over {
            return periods;
        }
    }
}

fn add_window(
    periods: &mut Vec<BackoffPeriod>,
    from_ms: u64,
    until_ms: u64,
    counts: BackoffCounts,
) {
    let BackoffCounts {
        sent,
        skipped,
        succeeded,
    } = counts;
    // A store that serves nothing has an outage, which must not be described as overload.
    if succeeded == 0 || skipped * 100 < (sent + skipped).max(1) * SKIPPED_PERCENT_MIN {
        return;
    }
    let window = BackoffPeriod {
        from_ms,
        until_ms,
        sent,
        skipped,
    };
    // A large change of the load starts a new period, so that the average does not conceal it.
    let continues = |last: &BackoffPeriod| {
        last.until_ms == from_ms && (0.5..=2.0).contains(&(window.share() / last.share()))
    };
    match periods.last_mut() {
        Some(last) if continues(last) => {
            last.until_ms = until_ms;
            last.sent += sent;
            last.skipped += skipped;
        }
        _ => periods.push(window),
    }
}

#[cfg(test)]
mod tests {
    use keyquake_results::describe_backoff;

    use super::*;

    /// Describes consecutive windows of 100 arrivals, given how many were sent and how many succeeded.
    fn described(windows: &[(u64, u64)]) -> Option<String> {
        let mut periods = Vec::new();
        for (index, &(sent, succeeded)) in (0..).zip(windows) {
            let counts = BackoffCounts {
                sent,
                skipped: 100 - sent,
                succeeded,
            };
            add_window(
                &mut periods,
                index * WINDOW_MS,
                (index + 1) * WINDOW_MS,
                counts,
            );
        }
        describe_backoff(&periods)
    }

    #[test]
    fn reports_when_and_how_far_the_load_fell() {
        assert_eq!(
            described(&[(100, 100), (60, 60), (40, 40)]).unwrap(),
            "the store could not keep up, so clients sent 50% of the planned load from 2 s to 6 s"
        );
        assert_eq!(
            described(&[(50, 50), (100, 100), (60, 60), (10, 10)]).unwrap(),
            "the store could not keep up, so clients sent 40% of the planned load for 6 s between 0 s and 8 s \
             (lowest: 10% at 6 s)"
        );
    }

    #[test]
    fn ignores_outages_and_brief_delays() {
        assert_eq!(described(&[(95, 95), (10, 0)]), None);
    }
}
