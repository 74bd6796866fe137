//! Runs trials concurrently until the queue is empty or the stop token fires.

use std::borrow::BorrowMut;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use keyquake_check::JudgedRun;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::{PinnedBinaries, RunError, RunErrorKind, RunOptions};

use super::progress::TrialProgress;
use super::width::Width;
use crate::clock;

/// While the concurrency limit is reached, the engine checks this often whether the limit has risen, or a trial has
/// been waiting for its checker long enough for another trial to start in its place.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A plan to run, with the metadata that its command needs.
pub struct Trial<T> {
    pub plan: Plan,
    pub about: T,
}

/// The result of polling a queue.
pub enum NextTrial<T> {
    /// A trial that may run concurrently with others.
    Concurrent(Trial<T>),
    /// A trial that must run in isolation.
    Alone(Trial<T>),
    /// No trial is available, although the results of running trials may add more.
    Nothing,
}

impl<T> NextTrial<T> {
    pub fn new(trial: Trial<T>, needs_isolation: bool) -> NextTrial<T> {
        if needs_isolation {
            NextTrial::Alone(trial)
        } else {
            NextTrial::Concurrent(trial)
        }
    }
}

/// A finished trial.
pub struct FinishedTrial {
    pub run: Result<JudgedRun, RunError>,
    pub took: Duration,
    /// The number of concurrent trials, including this one.
    pub parallel: usize,
    /// Whether the trial was stopped early.
    pub was_stopped: bool,
}

impl FinishedTrial {
    /// Returns the run or the error that prevented a verdict. Returns `None` if the trial was stopped.
    pub fn finished(self) -> Option<Result<JudgedRun, RunError>> {
        let is_stopped = matches!(&self.run, Err(error) if error.kind == RunErrorKind::Stopped);
        (!is_stopped && !self.was_stopped).then_some(self.run)
    }
}

/// Supplies the trials of a command, and receives their results.
pub trait TrialQueue {
    type About: Send;
    type Result: Send;

    /// Returns the next trial. This is called again whenever a trial finishes.
    fn next(&mut self) -> anyhow::Result<NextTrial<Self::About>>;

    /// Returns whether it is too late to start the trials that are waiting to run in isolation.
    fn is_past_deadline(&self) -> bool {
        false
    }

    /// Returns a trial to the queue if the engine stopped while the trial was waiting to run in isolation.
    fn take_back(&mut self, _trial: Trial<Self::About>) {}

    /// Returns the binaries or images of a trial, if they differ from the command's.
    fn binaries(_trial: &Trial<Self::About>) -> Option<&Programs> {
        None
    }

    /// Returns the ID of a finding whose appearance ends the trial.
    fn awaited(_trial: &Trial<Self::About>) -> Option<&str> {
        None
    }

    /// Reads the result from the run. This is called on the trial's own thread.
    fn examine(trial: &Trial<Self::About>, finished: FinishedTrial) -> Self::Result;

    /// Returns the name to display while a trial runs.
    fn name(trial: &Trial<Self::About>) -> String;

    /// Returns a short summary of the results so far.
    fn results(&self) -> String;

    /// Records a result.
    fn done(&mut self, trial: Trial<Self::About>, result: Self::Result) -> anyhow::Result<()>;
}

/// Runs all trials of a queue. On an error, the running trials are stopped before this returns.
///
/// A trial no longer needs its cluster once the checker is running. If checking takes a long time, another trial may
/// therefore start in its place, unless `width` is fixed.
pub fn run_all<Q: TrialQueue>(
    queue: &mut Q,
    mut width: impl BorrowMut<Width>,
    options: &RunOptions,
    progress: &TrialProgress,
) -> anyhow::Result<()> {
    let width = width.borrow_mut();
    let running = &AtomicUsize::new(0);
    let starts = &AtomicUsize::new(0);
    let pinned = Arc::<PinnedBinaries>::default();
    thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        let start = |trial: Trial<Q::About>| {
            keyquake_systems::trust::check(trial.plan.cluster.system)?;
            crate::notices::print(&trial.plan);
            let sender = sender.clone();
            let at_start = running.fetch_add(1, Ordering::SeqCst) + 1;
            let number = starts.fetch_add(1, Ordering::SeqCst) + 1;
            let shown = progress.add_trial(Q::name(&trial));
            let options = RunOptions {
                observer: shown.clone(),
                pinned: Some(pinned.clone()),
                programs: Q::binaries(&trial).unwrap_or(&options.programs).clone(),
                stop: Q::awaited(&trial)
                    .map_or_else(|| options.stop.clone(), |id| options.stop.at_finding(id)),
                ..options.clone()
            };
            let run = move || {
                let start_time = clock::now();
                let run = keyquake_runner::run(&trial.plan, &options);
                // Another trial may have both started and ended during this one.
                let least = 1 + usize::from(starts.load(Ordering::SeqCst) > number);
                let receiver = FinishedTrial {
                    run,
                    took: clock::now() - start_time,
                    parallel: at_start.max(running.load(Ordering::SeqCst)).max(least),
                    was_stopped: options.stop.is_stopped(),
                };
                let result = Q::examine(&trial, receiver);
                (trial, result)
            };
            let thread = thread::Builder::new().name("trial".to_owned());
            let started = thread.spawn_scoped(scope, move || {
                // Sending fails only if the engine has already returned, in which case the result is not needed.
                let _ = sender.send((shown, catch_unwind(AssertUnwindSafe(run))));
            });
            started.map(drop).context("failed to start a thread")
        };
        let mut run = || {
            // These trials wait until no other trial is running.
            let mut alone = VecDeque::new();
            let mut is_isolated = false;
            'all: loop {
                let running_now = || running.load(Ordering::SeqCst);
                let is_stopped = || options.stop.is_stopped();
                let checking = if width.is_fixed() {
                    0
                } else {
                    progress.long_checks()
                };
                while has_capacity(width.now, running_now(), checking, !alone.is_empty())
                    && !is_stopped()
                {
                    match queue.next()? {
                        NextTrial::Concurrent(trial) => start(trial)?,
                        NextTrial::Alone(trial) => alone.push_back(trial),
                        NextTrial::Nothing => break,
                    }
                }
                if running_now() == 0 {
                    let next = if is_stopped() || queue.is_past_deadline() {
                        None
                    } else {
                        alone.pop_front()
                    };
                    let Some(trial) = next else {
                        alone.into_iter().for_each(|trial| queue.take_back(trial));
                        return Ok(());
                    };
                    start(trial)?;
                    is_isolated = true;
                }
                clock::engine_idle(running_now());
                let (shown, receiver) = loop {
                    match receiver.recv_timeout(POLL_INTERVAL) {
                        Ok(receiver) => break receiver,
                        Err(RecvTimeoutError::Disconnected) => {
                            bail!("a trial's thread exited without a result")
                        }
                        Err(RecvTimeoutError::Timeout) => {}
                    }
                    // A trial counts as isolated only if no other has started by its end.
                    if is_isolated || width.is_fixed() {
                        continue;
                    }
                    let before = width.now;
                    width.adapt(running_now());
                    if width.now > before || progress.long_checks() > checking {
                        continue 'all;
                    }
                };
                let were_running = running.fetch_sub(1, Ordering::SeqCst);
                is_isolated = false;
                progress.end(&shown);
                let (trial, result) = receiver.unwrap_or_else(|panic| resume_unwind(panic));
                queue.done(trial, result)?;
                progress.set_results(queue.results());
                width.adapt(were_running);
            }
        };
        let outcome = run();
        if outcome.is_err() {
            options.stop.stop("an error");
        }
        outcome
    })
}

/// Returns whether another trial may start. `checking` is the number of running trials that are only waiting for a slow
/// checker. While a trial is waiting to run in isolation, others may start only if every running trial is waiting for a
/// slow checker.
fn has_capacity(width: usize, running: usize, checking: usize, is_one_waiting: bool) -> bool {
    let are_all_checking = checking > 0 && running <= checking;
    (!is_one_waiting || are_all_checking) && running < width + checking.min(width)
}

#[cfg(test)]
mod tests {
    use super::has_capacity;

    #[test]
    fn long_check_frees_a_slot() {
        assert!(has_capacity(2, 1, 0, false) && !has_capacity(2, 2, 0, false));
        assert!(has_capacity(2, 2, 1, false) && !has_capacity(2, 4, 3, false));
        // Another trial is waiting to run in isolation.
        assert!(!has_capacity(2, 0, 0, true) && !has_capacity(2, 1, 0, true));
        assert!(has_capacity(2, 1, 1, true) && !has_capacity(2, 2, 1, true));
    }
}
