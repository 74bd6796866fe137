//! Shows the progress of a run on stderr: a progress bar on a terminal, and a plain line every few seconds elsewhere.
//! A scenario also prints a line for each step.

mod steps;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use indicatif::ProgressBar;
use keyquake_plan::Plan;
use keyquake_runner::{Observer, RunState, StepEvent, with_causes};
use keyquake_terminal::{self as terminal, visible};
use keyquake_workloads::{Workload, WorkloadLive};

use self::steps::StepLines;

/// The interval between plain progress lines.
const PLAIN_EVERY: Duration = Duration::from_secs(5);

pub struct RunProgress {
    /// `None` if stderr is not a terminal.
    bar: Option<ProgressBar>,
    names: Vec<&'static Workload>,
    total: Duration,
    /// The elapsed time and the number of completed operations at the previous update.
    last: Mutex<(Duration, u64)>,
    /// `None` if steps are not shown.
    steps: Option<Mutex<StepLines>>,
}

impl RunProgress {
    pub fn new(plan: &Plan) -> RunProgress {
        let bar = ProgressBar::new(plan.time.as_millis() as u64);
        RunProgress {
            bar: terminal::bar(bar, "{bar:10} {wide_msg}"),
            names: plan.workloads.iter().map(|one| one.name).collect(),
            total: plan.time,
            last: Mutex::default(),
            steps: None,
        }
    }

    /// Creates a progress display that also prints each step. If stderr is not a terminal, the steps replace the
    /// periodic counters.
    pub fn with_steps(plan: &Plan) -> RunProgress {
        RunProgress {
            steps: Some(Mutex::new(StepLines::new(plan))),
            ..RunProgress::new(plan)
        }
    }

    fn print_above_bar(&self, line: &str) {
        match &self.bar {
            Some(bar) => bar.suspend(|| eprintln!("{line}")),
            None => eprintln!("{line}"),
        }
    }

    fn last(&self) -> MutexGuard<'_, (Duration, u64)> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Formats a progress line. It has the counters of each workload, or only their totals on a terminal.
    fn line(&self, state: &RunState, on_terminal: bool) -> String {
        let workloads = &state.live.workloads;
        let counted = workloads.iter().map(|one| one.ok + one.fail + one.info);
        let completed = counted.sum();
        let (since, before) = std::mem::replace(&mut *self.last(), (state.elapsed, completed));
        let (elapsed, total) = (state.elapsed.as_secs_f64(), self.total.as_secs());
        if workloads.is_empty() {
            return format!("{elapsed:>4.0}s/{total}s");
        }
        let sum = |of: fn(&WorkloadLive) -> u64| workloads.iter().map(of).sum::<u64>();
        let (ok, fail, info) = (sum(|one| one.ok), sum(|one| one.fail), sum(|one| one.info));
        let seconds = state.elapsed.saturating_sub(since).as_secs_f64().max(0.001);
        let rate = completed.saturating_sub(before) as f64 / seconds;
        let counters = self.names.iter().zip(workloads).map(|(name, live)| {
            let (ok, fail, info) = (live.ok, live.fail, live.info);
            format!("{name} ok {ok} fail {fail} info {info}")
        });
        let counters = if on_terminal {
            format!("ok {ok} fail {fail} info {info}")
        } else {
            counters.collect::<Vec<_>>().join(" · ")
        };
        format!(
            "{elapsed:>4.0}s/{total}s  {rate:>5.0} op/s  {}  leader {}  fault {}",
            counters,
            state.leader.as_deref().unwrap_or("none"),
            state.fault.as_deref().unwrap_or("none"),
        )
    }
}

impl Observer for RunProgress {
    fn note(&self, text: &str) {
        eprintln!("{text}");
    }

    fn warn(&self, error: &anyhow::Error) {
        eprintln!("warning: {}", with_causes(error));
    }

    fn step(&self, event: &StepEvent) {
        let Some(steps) = &self.steps else { return };
        let mut steps = steps.lock().unwrap_or_else(PoisonError::into_inner);
        for line in steps.describe(event) {
            self.print_above_bar(&format!("{:>5.1} s  {line}", event.elapsed.as_secs_f64()));
        }
    }

    fn progress(&self, state: Option<&RunState>) {
        match (&self.bar, state) {
            (Some(bar), Some(state)) => {
                bar.set_position(state.elapsed.min(self.total).as_millis() as u64);
                bar.set_message(visible(&self.line(state, true)).into_owned());
            }
            (Some(bar), None) => bar.finish_and_clear(),
            (None, _) if self.steps.is_some() => {}
            (None, Some(state)) if state.elapsed >= self.last().0 + PLAIN_EVERY => {
                eprintln!("{}", self.line(state, false));
            }
            (None, _) => {}
        }
    }
}
