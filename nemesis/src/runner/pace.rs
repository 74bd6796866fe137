//! Maps planned times to real times. An entry that starts late delays the rest of the schedule by as much, so that a
//! plan has the same order, gaps and overlaps on any host.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::progress::ScheduleProgress;

/// How late an entry may start without delaying the schedule. Timer jitter would otherwise add up.
const TOLERANCE: Duration = Duration::from_millis(100);
/// The longest gap that is restored after an entry has overrun it.
const RESTORED_GAP_MAX: Duration = Duration::from_secs(2);
/// How long a fault waits for an entry that is planned to overlap it. There is a limit, because that entry may be
/// waiting for a step that the fault blocks.
const OVERLAP_WAIT_MAX: Duration = Duration::from_secs(10);

pub(super) struct Pace<'a> {
    progress: &'a ScheduleProgress<'a>,
    started: Instant,
    /// How far the schedule is behind its plan.
    delay: watch::Sender<Duration>,
}

impl<'a> Pace<'a> {
    pub fn start(progress: &'a ScheduleProgress<'a>) -> Self {
        Pace {
            progress,
            started: Instant::now(),
            delay: watch::Sender::default(),
        }
    }

    pub fn is_delayed(&self) -> bool {
        !self.delay.borrow().is_zero()
    }

    fn due(&self, planned: Duration) -> Instant {
        self.started + planned + *self.delay.borrow()
    }

    /// Waits until a planned time is due.
    pub async fn reach(&self, planned: Duration) {
        let mut delay = self.delay.subscribe();
        while timeout_at(self.due(planned), delay.changed()).await.is_ok() {}
    }

    /// Waits until an entry with `at` may start.
    pub async fn wait_for_turn(&self, number: usize) {
        let progress = self.progress;
        progress.wait_for_previous_group(number).await;
        self.reach(progress.planned(number).at).await;
        let in_time = timeout(TOLERANCE, progress.wait_for_predecessors(number)).await;
        if in_time.is_err() {
            let gap = progress.gap_after_blockers(number);
            progress.wait_for_predecessors(number).await;
            sleep(gap.min(RESTORED_GAP_MAX)).await;
            // A triggered step may have started in the gap.
            progress.wait_for_predecessors(number).await;
        }
    }

    /// Records that an entry with `at` starts now.
    pub fn record_start(&self, number: usize) {
        let late = self.due(self.progress.planned(number).at).elapsed();
        if late > TOLERANCE {
            self.delay.send_modify(|delay| *delay += late);
        }
    }

    /// Records that a fault with `until` has been healed. The time that it did not need reduces the delay.
    pub fn record_early_end(&self, number: usize) {
        let planned = self.progress.planned(number);
        if planned.when.is_none() && self.progress.pending_overlap(number).is_none() {
            let late = (self.started + planned.at + planned.hold).elapsed();
            self.delay.send_modify(|delay| *delay = late.min(*delay));
        }
    }

    /// Returns when to heal a fault that took effect at `since`. The time changes while entries that overlap the fault
    /// are late.
    pub fn heal_time(&self, number: usize, since: Instant) -> Instant {
        let planned = self.progress.planned(number);
        if planned.when.is_some() {
            return since + planned.hold;
        }
        let end = since.max(self.due(planned.at)) + planned.hold;
        match self.progress.pending_overlap(number) {
            Some(_) => end + OVERLAP_WAIT_MAX,
            None => end,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::super::progress::EntryState;
    use super::*;
    use crate::{FaultKind, KILL, PARTITION_ONE, PAUSE, PlannedFault, Target};

    static STEP: FaultKind = FaultKind::STEP;

    /// Simulates entries, each given by its kind, its `at`, its `for`, and the time that it then needs to finish. Returns
    /// when each one started and finished. All times are in milliseconds.
    async fn simulate(entries: &[(&'static FaultKind, u64, u64, u64)]) -> Vec<(u128, u128)> {
        let planned = |&(kind, at, hold, _)| PlannedFault::held(at, hold, kind, Target::Leader);
        let schedule = Vec::from_iter(entries.iter().map(planned));
        let progress = ScheduleProgress::of(&schedule);
        let pace = Pace::start(&progress);
        let run = async |number: usize| {
            let _guard = progress.guard(number);
            pace.wait_for_turn(number).await;
            pace.record_start(number);
            progress.set_state(number, EntryState::Applied);
            let since = Instant::now();
            while Instant::now() < pace.heal_time(number, since) {
                sleep(Duration::from_millis(10)).await;
            }
            sleep(Duration::from_millis(entries[number].3)).await;
            let ms = |time: Instant| (time - pace.started).as_millis();
            (ms(since), ms(Instant::now()))
        };
        join_all((0..entries.len()).map(run)).await
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_late_step_delays_the_faults_after_it() {
        for (step_ms, delay) in [(2_700, 0), (5_300, 4_500)] {
            let entries = [
                (&STEP, 200, 0, step_ms),
                (&PARTITION_ONE, 3_000, 8_000, 0),
                (&PAUSE, 3_600, 5_400, 0),
                (&KILL, 12_000, 200, 0),
            ];
            let planned = [(3_000, 11_000), (3_600, 9_000), (12_000, 12_200)];
            let expected = planned.map(|(start, end)| (start + delay, end + delay));
            assert_eq!(simulate(&entries).await[1..], expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_restart_is_followed_by_the_planned_gap() {
        let times = simulate(&[(&KILL, 0, 200, 4_000), (&KILL, 1_700, 200, 0)]).await;
        assert_eq!(times, [(0, 4_200), (5_700, 5_900)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_fault_waits_a_limited_time_for_the_entries_that_overlap_it() {
        for (step_ms, healed, started) in [(5_000, 6_500, 5_500), (60_000, 12_000, 60_500)] {
            let entries = [
                (&PAUSE, 0, 2_000, 0),
                (&STEP, 500, 0, step_ms),
                (&STEP, 1_000, 0, 0),
            ];
            let times = simulate(&entries).await;
            assert_eq!((times[0].1, times[2].0), (healed, started));
        }
    }
}
