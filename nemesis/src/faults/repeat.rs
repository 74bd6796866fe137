//! Repeats an action on a node for the duration of a fault. A separate task performs and counts the actions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use keyquake_record::counted;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::fault::Context;

/// The time without progress after which a loop is reported as stalled. It exceeds the loop's longest wait plus a slow
/// node start.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// The polling interval while waiting for the first action.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The words that describe a loop's action in the evidence.
#[derive(Clone, Copy)]
pub(super) struct ActionLabels {
    /// The past participle, such as "killed".
    pub(super) done: &'static str,
    /// The singular noun, such as "kill".
    pub(super) noun: &'static str,
}

/// A running loop that repeats an action on one node. Dropping it aborts the loop.
pub(super) struct Loop {
    node: u16,
    labels: ActionLabels,
    count: Arc<AtomicU32>,
    /// The number of actions at the last check, and the time at which that number last increased.
    seen: (u32, Instant),
    stop: watch::Sender<bool>,
    task: JoinHandle<Result<(), String>>,
}

/// The handle through which the task counts its actions and learns when to stop.
pub(super) struct Pace {
    count: Arc<AtomicU32>,
    stop: watch::Receiver<bool>,
}

impl Loop {
    /// Starts a loop. It is an error if the task finishes before the loop is stopped.
    pub(super) fn spawn<T>(node: u16, labels: ActionLabels, task: impl FnOnce(Pace) -> T) -> Self
    where
        T: Future<Output = Result<(), String>> + Send + 'static,
    {
        let count = Arc::new(AtomicU32::new(0));
        let (stop, stopped) = watch::channel(false);
        let pace = Pace {
            count: count.clone(),
            stop: stopped,
        };
        Self {
            node,
            labels,
            count,
            seen: (0, Instant::now()),
            stop,
            task: tokio::spawn(task(pace)),
        }
    }

    /// Reports the number of actions so far. Fails if the loop has finished or stalled.
    pub(super) async fn check_progress(&mut self, context: &Context<'_>) -> Result<String, String> {
        let name = context.cluster.id(self.node);
        let ActionLabels { done, noun } = self.labels;
        let started = Instant::now();
        loop {
            let count = self.count.load(Ordering::Relaxed);
            if self.task.is_finished() {
                let why = (&mut self.task)
                    .await
                    .unwrap_or_else(|error| Err(error.to_string()));
                let why = why.err().unwrap_or_else(|| "it was stopped".to_owned());
                return Err(format!(
                    "the repeating fault on {name} stopped after {}: {why}",
                    counted(count, noun)
                ));
            }
            if count > self.seen.0 {
                self.seen = (count, Instant::now());
            }
            if self.seen.1.elapsed() > STALLED_AFTER {
                let seconds = STALLED_AFTER.as_secs();
                return Err(format!(
                    "the repeating fault has stalled: {name} was {done} {} in total, but not once in the last \
                     {seconds} s",
                    counted(count, "time")
                ));
            }
            // Block only until the first action has happened. Later checks return the current count immediately.
            if count > 0 || started.elapsed() > STALLED_AFTER {
                return Ok(format!("{name} was {done} {}", counted(count, "time")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops the loop and waits for its last action to finish.
    pub(super) async fn end(&mut self) {
        self.stop.send_replace(true);
        if !self.task.is_finished() {
            // Ignore the result, because the checks during the fault have already reported it.
            let _ = (&mut self.task).await;
        }
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Pace {
    pub(super) fn count(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Sleeps for `ms`, or until the loop is stopped. Returns whether the loop should continue.
    pub(super) async fn wait(&mut self, ms: u64) -> bool {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|&stop| stop) => false,
            () = tokio::time::sleep(Duration::from_millis(ms)) => true,
        }
    }
}
