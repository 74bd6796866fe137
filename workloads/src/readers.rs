//! Readers are read-only clients with a long timeout, each bound to one node.
//!
//! Regular clients of a partitioned leader get stuck on their writes, and time out before a slow response arrives. Only
//! readers can therefore observe how such a node responds to reads.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use elle_rs::history::Key;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::backoff::{Backoff, LIMITED_INTERVAL};
use crate::deadline::time_left;
use crate::generator::{Purpose, below, stream};
use crate::logical_client::{ClientContext, LogicalClient};
use crate::operation::Operation;
use crate::recorder::RecordError;
use crate::stop::stopped;
use crate::workload::WorkloadOptions;

/// The readers' total rate as a fraction of the workload's rate. It is enough to observe stale values without
/// noticeably changing the load.
const SHARE: f64 = 0.1;

pub(crate) struct Readers {
    tasks: JoinSet<Result<u64, RecordError>>,
    /// The exclusive upper bound of the keys that the workload has used.
    keys_end: Arc<AtomicU64>,
}

impl Readers {
    /// Starts the readers. They stop when `stop` becomes true.
    pub(crate) fn start(
        options: &WorkloadOptions,
        context: &Arc<ClientContext>,
        limits: &Backoff,
        seed: u64,
        keys_end: Key,
        (start, planned_end): (Instant, Instant),
        stop: &watch::Receiver<bool>,
    ) -> Readers {
        let keys_end = Arc::new(AtomicU64::new(keys_end));
        let mut tasks = JoinSet::new();
        let readers = u32::from(context.nodes) * options.readers;
        let pace = Duration::from_secs_f64(f64::from(readers) / (options.rate * SHARE));
        for reader in 0..readers {
            let mut random = stream(seed, context.workload, Purpose::Readers);
            // Give each reader a separate range of the RNG stream.
            random.set_word_pos(u128::from(reader) << 40);
            let reader = Reader {
                client: LogicalClient::new(context.clone(), options.clients + reader),
                node: (reader % u32::from(context.nodes)) as u16,
                keys_end: keys_end.clone(),
                options: options.clone(),
                limits: limits.clone(),
                workload: context.workload,
                random,
                start,
                planned_end,
                pace,
            };
            tasks.spawn(reader.read_on(stop.clone()));
        }
        Readers { tasks, keys_end }
    }

    /// Extends the range of keys that the readers choose from, up to but excluding `keys_end`.
    pub(crate) fn may_read_up_to(&self, keys_end: Key) {
        self.keys_end.store(keys_end, Ordering::Relaxed);
    }

    /// Waits for the readers to stop, and returns the number of operations that they sent.
    pub(crate) async fn finish(mut self) -> Result<u64, RecordError> {
        let mut operations = 0;
        while let Some(joined) = self.tasks.join_next().await {
            // Propagate a reader's panic to the workload's task, so that the run reports it.
            operations += joined.unwrap_or_else(|error| resume_unwind(error.into_panic()))?;
        }
        Ok(operations)
    }
}

async fn rest(time: Duration, stop: &mut watch::Receiver<bool>) {
    tokio::select! {
        () = tokio::time::sleep(time) => {}
        () = stopped(stop) => {}
    }
}

struct Reader {
    client: LogicalClient,
    node: u16,
    keys_end: Arc<AtomicU64>,
    options: WorkloadOptions,
    limits: Backoff,
    workload: u16,
    random: ChaCha8Rng,
    start: Instant,
    planned_end: Instant,
    /// The shortest interval between the starts of two reads.
    pace: Duration,
}

impl Reader {
    async fn read_on(mut self, mut stop: watch::Receiver<bool>) -> Result<u64, RecordError> {
        loop {
            let now = Instant::now();
            if *stop.borrow() {
                return Ok(self.client.sent);
            }
            let left = time_left(self.planned_end, now);
            let planned = self.planned_end - self.start;
            let quiet = self.options.load.quiet_for(now - self.start, planned);
            if !quiet.is_zero() {
                rest(quiet.min(left), &mut stop).await;
                continue;
            }
            // Cap the timeout, so that a reader does not outlast the other clients.
            self.client.op_timeout = self.options.patience.min(left + self.options.op_timeout);
            if !self.options.backoff || self.limits.admits_reader(self.node) {
                let action = self.next_read();
                self.client.perform(action, self.node).await?;
            }
            // The read counts toward the interval, so that a node that resumes always finds one waiting.
            let pause = if self.limits.is_slowed(self.workload) {
                LIMITED_INTERVAL
            } else {
                self.pace.saturating_sub(now.elapsed()).min(left)
            };
            rest(pause, &mut stop).await;
        }
    }

    /// Returns a read of a random active key.
    fn next_read(&mut self) -> Operation {
        let back = below(&mut self.random, u64::from(self.options.keys));
        let key = self.keys_end.load(Ordering::Relaxed) - 1 - back;
        (self.options.name.read)(&self.options, key, self.random.next_u64())
    }
}
