//! Runs trials, several side by side, until there are no more or the run token is stopped.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail};
use keyquake_check::JudgedRun;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::{RunError, RunErrorKind, RunOptions};

use super::progress::TrialProgress;
use super::width::Width;
use crate::clock;

/// How often a full queue looks for trials that are judged for long.
const LOOK: Duration = Duration::from_secs(1);

/// A plan to be run, with what its command has to know of it.
pub struct Trial<T> {
    pub plan: Plan,
    pub about: T,
}

/// The answer of a queue.
pub enum NextTrial<T> {
    /// May run beside others.
    Beside(Trial<T>),
    /// Needs the machine to itself.
    Alone(Trial<T>),
    /// No trial, unless the results of those under way lead to more.
    Nothing,
}

/// A trial that has ended.
pub struct EndedTrial {
    pub run: Result<JudgedRun, RunError>,
    pub took: Duration,
    /// The number of trials that ran at the same time, itself included.
    pub side_by_side: usize,
    /// Whether it was stopped before its time.
    pub was_stopped: bool,
}

impl EndedTrial {
    /// The run, or why it has no verdict; `None` if it was stopped.
    pub fn finished(self) -> Option<Result<JudgedRun, RunError>> {
        let is_stopped = matches!(&self.run, Err(error) if error.kind == RunErrorKind::Stopped);
        (!is_stopped && !self.was_stopped).then_some(self.run)
    }
}

/// A command's trials and their results.
pub trait TrialQueue {
    type About: Send;
    type Result: Send;

    /// The next trial. Asked again whenever a trial has ended.
    fn next(&mut self) -> anyhow::Result<NextTrial<Self::About>>;

    /// Takes back a trial that needed the machine to itself, and was stopped before it began.
    fn take_back(&mut self, _trial: Trial<Self::About>) {}

    /// Returns the binaries or images of a trial, if they are not those of the command.
    fn programs(_trial: &Trial<Self::About>) -> Option<&Programs> {
        None
    }

    /// Reads the result from the run, on the trial's own thread.
    fn examine(trial: &Trial<Self::About>, ended: EndedTrial) -> Self::Result;

    /// The name of a trial while it runs.
    fn name(trial: &Trial<Self::About>) -> String;

    /// The results so far, in a few words.
    fn results(&self) -> String;

    /// Takes note of a result.
    fn done(&mut self, trial: Trial<Self::About>, result: Self::Result) -> anyhow::Result<()>;
}

/// Runs all trials of a queue. When something fails, those under way are ended first. A trial that is judged for long
/// needs no cluster any more, and makes room for another one.
pub fn run_all<Q: TrialQueue>(
    queue: &mut Q,
    mut width: Width,
    options: &RunOptions,
    progress: &TrialProgress,
) -> anyhow::Result<()> {
    let running = &AtomicUsize::new(0);
    thread::scope(|scope| {
        let (sender, ended) = mpsc::channel();
        let start = |trial: Trial<Q::About>| {
            let sender = sender.clone();
            let at_start = running.fetch_add(1, Ordering::SeqCst) + 1;
            let shown = progress.begin(Q::name(&trial));
            let options = RunOptions {
                observer: shown.clone(),
                programs: Q::programs(&trial).unwrap_or(&options.programs).clone(),
                ..options.clone()
            };
            let run = move || {
                let begun = clock::now();
                let run = keyquake_runner::run(&trial.plan, &options);
                let ended = EndedTrial {
                    run,
                    took: clock::now() - begun,
                    side_by_side: at_start.max(running.load(Ordering::SeqCst)),
                    was_stopped: options.stop.is_stopped(),
                };
                let result = Q::examine(&trial, ended);
                (trial, result)
            };
            let thread = thread::Builder::new().name("trial".to_owned());
            let started = thread.spawn_scoped(scope, move || {
                // The receiver is gone only when all trials were given up.
                let _ = sender.send((shown, catch_unwind(AssertUnwindSafe(run))));
            });
            started.map(drop).context("failed to start a thread")
        };
        let mut run = || {
            // Trials that wait until no other one is under way.
            let mut alone = VecDeque::new();
            'all: loop {
                let running_now = || running.load(Ordering::SeqCst);
                let is_stopped = || options.stop.is_stopped();
                let judged = match width.is_one() {
                    true => 0,
                    false => progress.long_judgements(),
                };
                while has_room(width.now, running_now(), judged, !alone.is_empty()) && !is_stopped()
                {
                    match queue.next()? {
                        NextTrial::Beside(trial) => start(trial)?,
                        NextTrial::Alone(trial) => alone.push_back(trial),
                        NextTrial::Nothing => break,
                    }
                }
                if running_now() == 0 {
                    let next = match is_stopped() {
                        true => None,
                        false => alone.pop_front(),
                    };
                    let Some(trial) = next else {
                        alone.into_iter().for_each(|trial| queue.take_back(trial));
                        return Ok(());
                    };
                    start(trial)?;
                }
                clock::engine_idle(running_now());
                let (shown, ended) = loop {
                    match ended.recv_timeout(LOOK) {
                        Ok(ended) => break ended,
                        Err(RecvTimeoutError::Disconnected) => bail!("a trial was lost"),
                        Err(RecvTimeoutError::Timeout) => {}
                    }
                    if !width.is_one() && progress.long_judgements() > judged {
                        continue 'all;
                    }
                };
                running.fetch_sub(1, Ordering::SeqCst);
                progress.end(&shown);
                let (trial, result) = ended.unwrap_or_else(|panic| resume_unwind(panic));
                queue.done(trial, result)?;
                progress.set_results(queue.results());
                width.adapt();
            }
        };
        let outcome = run();
        if outcome.is_err() {
            options.stop.stop("an error");
        }
        outcome
    })
}

/// Whether another trial may begin: `judged` of those that are running are judged for long. While a trial waits for
/// the machine to itself, others begin only beside these.
fn has_room(width: usize, running: usize, judged: usize, is_one_waiting: bool) -> bool {
    let are_all_judged = judged > 0 && running <= judged;
    (!is_one_waiting || are_all_judged) && running < width + judged.min(width)
}

#[cfg(test)]
mod tests {
    use super::has_room;

    #[test]
    fn a_long_judgement_keeps_no_trial_waiting() {
        assert!(has_room(2, 1, 0, false) && !has_room(2, 2, 0, false));
        assert!(has_room(2, 2, 1, false) && !has_room(2, 4, 3, false));
        // Another trial waits for the machine to itself.
        assert!(!has_room(2, 0, 0, true) && !has_room(2, 1, 0, true));
        assert!(has_room(2, 1, 1, true) && !has_room(2, 2, 1, true));
    }
}
