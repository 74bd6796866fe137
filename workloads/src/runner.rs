//! The client loop, which distributes open-loop arrivals across logical clients.
//!
//! Operations arrive at times generated from the seed, regardless of whether earlier ones have completed. If all
//! clients are busy, an operation waits for one, and the delay is measured. With [`Backoff`], it is skipped if the
//! store cannot keep up.
//!
//! Each workload runs in one task, which handles responses before it sends new operations. A response that is handled
//! late would make its operation appear longer, and therefore more concurrent, than it was.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::Key;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::backoff::{Backoff, LIMITED_INTERVAL};
use crate::client::{Connect, LeaderHint};
use crate::deadline::time_left;
use crate::generator::{COMMANDS, Purpose, generator, stream};
use crate::lifetimes::Lifetimes;
use crate::listeners::{Listeners, PendingOperation, Progress};
use crate::load::Load;
use crate::logical_client::{ClientContext, LogicalClient};
use crate::options::OptionsError;
use crate::quitters;
use crate::readers::Readers;
use crate::recorder::{Latency, RecordError, Recorder};
use crate::stop::stopped;
use crate::target::{Target, node_for};
use crate::workload::{Generator, Workload, WorkloadOptions};

/// The workloads of a run, with the store to test and the recorder.
#[derive(Clone)]
pub struct Setup {
    /// The options of each workload. Operations identify their workload by its index in this list.
    pub options: Vec<WorkloadOptions>,
    /// The seed of all random choices.
    pub seed: u64,
    pub connect: Arc<dyn Connect>,
    pub leader: Arc<dyn LeaderHint>,
    /// The number of nodes, which must be at least 1.
    pub nodes: u16,
    pub recorder: Recorder,
    /// The limits for the workloads that may back off.
    pub backoff: Backoff,
}

/// An error that prevents a workload from running to completion.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Options(#[from] OptionsError),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("a workload needs at least one node and at least one client")]
    NoNodes,
    #[error(
        "workload {0} has used all of its {count} keys; shorten the run, lower the rate, or increase \
         appends-per-key",
        count = crate::generator::KEYS_PER_WORKLOAD
    )]
    OutOfKeys(&'static Workload),
    /// A task panicked, which is a bug in keyquake.
    #[error("a workload failed because of a bug in keyquake: {0}")]
    Bug(String),
}

#[derive(Clone, Debug)]
pub struct RunSummary {
    /// The summary of each workload, in plan order.
    pub workloads: Vec<WorkloadSummary>,
}

#[derive(Clone, Debug)]
pub struct WorkloadSummary {
    pub name: &'static Workload,
    /// The range of keys that operations may have accessed.
    pub keys: Range<Key>,
    /// The number of operations sent.
    pub operations: u64,
    /// The estimated number of arrivals that were never sent because no client became idle.
    pub unserved: u64,
    /// How far behind schedule operations were sent.
    pub lag: Latency,
    /// How often a client implementation panicked or returned the result of a different operation. The history
    /// records these operations as `info`.
    pub client_bugs: u64,
    pub first_client_bug: Option<String>,
}

impl Setup {
    /// Rejects workloads that the store cannot run.
    pub fn check(&self) -> Result<(), RunError> {
        if self.nodes == 0 {
            return Err(RunError::NoNodes);
        }
        for options in &self.options {
            options.check_against(self.connect.capabilities(options.protocol))?;
        }
        Ok(())
    }

    /// Returns the shared state for the clients of the workload at index `position`.
    pub(crate) fn context(&self, position: u16) -> Arc<ClientContext> {
        let options = &self.options[usize::from(position)];
        let late_expiry = self.connect.capabilities(options.protocol).late_expiry;
        Arc::new(ClientContext {
            connect: self.connect.clone(),
            recorder: self.recorder.clone(),
            protocol: options.protocol,
            lifetimes: Lifetimes::new(self.recorder.clone(), position, late_expiry),
            op_timeout: options.op_timeout,
            workload: position,
            nodes: self.nodes,
        })
    }

    pub(crate) fn positions(&self) -> Range<u16> {
        0..u16::try_from(self.options.len()).unwrap_or(u16::MAX)
    }
}

/// Runs each workload from its `starts_at` until `stop` becomes true. The `planned` duration shapes the load, but
/// does not stop it.
///
/// Returns once every operation that was sent has completed, which takes at most an additional `op_timeout`. Fails
/// early if the history cannot be written. The caller must record the run's phase changes in the history.
pub async fn run(
    setup: &Setup,
    stop: watch::Receiver<bool>,
    planned: Duration,
) -> Result<RunSummary, RunError> {
    setup.check()?;
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for position in setup.positions() {
        let driver = Driver::new(setup, position, start, start + planned);
        let stop = stop.clone();
        tasks.spawn(async move { (position, driver.drive(stop).await) });
    }
    let mut summaries = Vec::new();
    while let Some(joined) = tasks.join_next().await {
        let (position, summary) = joined.map_err(|error| RunError::Bug(error.to_string()))?;
        summaries.push((position, summary?));
    }
    summaries.sort_by_key(|(position, _)| *position);
    Ok(RunSummary {
        workloads: summaries.into_iter().map(|(_, summary)| summary).collect(),
    })
}

struct Driver {
    options: WorkloadOptions,
    leader: Arc<dyn LeaderHint>,
    /// The first leader that was observed.
    first_leader: Option<u16>,
    context: Arc<ClientContext>,
    generator: Box<dyn Generator>,
    node_rng: ChaCha8Rng,
    arrivals: Arrivals,
    planned_end: Instant,
    /// `None` if the rate is fixed.
    backoff: Option<Backoff>,
    /// The shared limits. Their write limit also applies to a workload that does not back off.
    limits: Backoff,
    last_sent: Instant,
    seed: u64,
    idle: VecDeque<LogicalClient>,
    open: FuturesUnordered<PendingOperation>,
    listeners: Listeners,
    operations: u64,
    client_bugs: u64,
    first_client_bug: Option<String>,
}

impl Driver {
    fn new(setup: &Setup, position: u16, start: Instant, end: Instant) -> Self {
        let options = setup.options[usize::from(position)].clone();
        let start = start + options.starts_at.min(end - start);
        let context = setup.context(position);
        let capabilities = setup.connect.capabilities(options.protocol);
        let backoff = options.backoff.then(|| setup.backoff.clone());
        Self {
            leader: setup.leader.clone(),
            first_leader: None,
            generator: generator(&options, capabilities, setup.seed, position),
            node_rng: stream(setup.seed, position, Purpose::Nodes),
            arrivals: Arrivals::new(
                start,
                end - start,
                &options,
                stream(setup.seed, position, Purpose::Arrivals),
            ),
            planned_end: end,
            seed: setup.seed,
            idle: (0..options.clients)
                .map(|client| {
                    LogicalClient::new(context.clone(), client).with_backoff(backoff.clone())
                })
                .collect(),
            open: FuturesUnordered::new(),
            listeners: Listeners::of(&options, setup.nodes),
            operations: 0,
            client_bugs: 0,
            first_client_bug: None,
            backoff,
            limits: setup.backoff.clone(),
            last_sent: start,
            options,
            context,
        }
    }

    async fn drive(mut self, mut stop: watch::Receiver<bool>) -> Result<WorkloadSummary, RunError> {
        if self.options.name == &COMMANDS {
            return Ok(self.summary(Instant::now()));
        }
        if !self.options.starts_at.is_zero() {
            tokio::select! {
                () = tokio::time::sleep_until(self.arrivals.start) => {}
                () = stopped(&mut stop) => {}
            }
        }
        let context = self.context.clone();
        let keys_end = self.generator.keys().end;
        let readers = Readers::start(
            &self.options,
            &context,
            &self.limits,
            self.seed,
            keys_end,
            (self.arrivals.start, self.planned_end),
            &stop,
        );
        // Dropping this handle at the end of the workload closes any connections that the quitter clients still have
        // open.
        let _quitters = quitters::start(
            &self.options,
            &context,
            self.generator.keys(),
            (self.arrivals.start, self.planned_end),
        );
        // Dropping this set at the end of the workload closes the watches.
        let mut watchers = JoinSet::new();
        let slow = self.options.slow_watcher;
        if self.options.extra_watchers || slow {
            let rng = stream(self.seed, context.workload, Purpose::Watchers);
            watchers.spawn(context.connect.extra_watchers(context.nodes, slow, rng));
        }
        loop {
            while let Some(Some(done)) = self.open.next().now_or_never() {
                self.take_back(done)?;
            }
            let now = Instant::now();
            if *stop.borrow() {
                break;
            }
            let due = self.arrivals.due;
            if due <= now && !self.idle.is_empty() {
                self.send(now)?;
                readers.may_read_up_to(self.generator.keys().end);
                // An in-process client may never yield, so give other tasks a chance to run.
                tokio::task::coop::consume_budget().await;
                continue;
            }
            tokio::select! {
                biased;
                Some(done) = self.open.next(), if !self.open.is_empty() => self.take_back(done)?,
                error = context.recorder.failed() => return Err(error.into()),
                () = stopped(&mut stop) => {}
                () = tokio::time::sleep_until(due), if !self.idle.is_empty() => {}
            }
        }
        let over = Instant::now();
        while let Some(done) = self.open.next().await {
            self.take_back(done)?;
        }
        self.operations += readers.finish().await?;
        Ok(self.summary(over))
    }

    /// Takes the first idle client whose node can accept an operation, and returns it with that node.
    fn choose_client(&mut self) -> Option<(LogicalClient, u16)> {
        let leader = self.leader.leader();
        self.first_leader = self.first_leader.or(leader);
        let target = self.options.target;
        let hint = match target {
            Target::FirstLeader => self.first_leader,
            _ => leader,
        };
        let random = self.node_rng.next_u64();
        let backoff = self.backoff.as_ref();
        let (index, node) = self
            .idle
            .iter()
            .map(|client| node_for(target, client.position, self.context.nodes, hint, random))
            .enumerate()
            .find(|(_, node)| {
                backoff.is_none_or(|limits| limits.admits(self.context.workload, *node))
            })?;
        Some((self.idle.remove(index)?, node))
    }

    /// Sends the operation that is due, or skips it if no node can accept it.
    fn send(&mut self, now: Instant) -> Result<(), RunError> {
        let lag = now.saturating_duration_since(self.arrivals.due);
        self.arrivals.advance();
        let is_reached = |limit| self.context.recorder.acknowledged_writes() >= limit;
        let is_limited = self.limits.write_limit().is_some_and(is_reached)
            || self.limits.is_slowed(self.context.workload);
        if is_limited && now < self.last_sent + LIMITED_INTERVAL {
            return Ok(());
        }
        self.last_sent = now;
        let chosen = self.choose_client();
        if let Some(backoff) = &self.backoff {
            backoff.count_arrival(chosen.is_some());
        }
        let Some((mut client, node)) = chosen else {
            return Ok(());
        };
        let operation = self
            .generator
            .next(&client.seen)
            .ok_or(RunError::OutOfKeys(self.options.name))?;
        self.context.recorder.late(self.context.workload, lag);
        let is_relay = client.position < self.options.relays;
        let next = is_relay.then_some((node + 1) % self.context.nodes);
        let options = self.options.clone();
        let position = client.position;
        client.op_timeout = self
            .listeners
            .timeout(position, time_left(self.planned_end, now));
        let performing = async move {
            let result = match next {
                Some(next) => {
                    let read = |key, value| (options.name.read)(&options, key, value);
                    client.relay(operation, node, next, read).await
                }
                None => client.perform(operation, node).await,
            };
            Progress::Done(client, result)
        };
        self.open
            .push(self.listeners.watch(position, performing.boxed()));
        Ok(())
    }

    /// Returns a client to the idle pool after its operation. If a listener (a client with a long timeout) is still
    /// waiting for its response, adds a new client to the pool in its place.
    fn take_back(&mut self, progress: Progress) -> Result<(), RunError> {
        let (mut client, result, is_replaced) = match progress {
            Progress::Done(client, result) => (client, result, false),
            Progress::Late(client, result) => (client, result, true),
            Progress::Waits(position, performing) => {
                let (performing, is_replaced) = self.listeners.wait_on(performing);
                self.open.push(performing);
                if is_replaced {
                    let client = LogicalClient::new(self.context.clone(), position);
                    self.idle
                        .push_back(client.with_backoff(self.backoff.clone()));
                }
                return Ok(());
            }
        };
        result?;
        self.operations += std::mem::take(&mut client.sent);
        if let Some(bug) = client.bug.take() {
            tracing::error!("{bug}");
            self.client_bugs += 1;
            self.first_client_bug.get_or_insert(bug);
        }
        if is_replaced {
            self.listeners.record_completion()
        } else {
            self.idle.push_back(client)
        }
        Ok(())
    }

    fn summary(self, over: Instant) -> WorkloadSummary {
        // Estimate the number of unsent operations from the rate. Generating each arrival time could take longer than
        // the run itself.
        let backlog = over.saturating_duration_since(self.arrivals.due);
        let unserved = (backlog.as_secs_f64() * self.options.rate).round() as u64;
        let live = self.context.recorder.snapshot();
        WorkloadSummary {
            name: self.options.name,
            keys: self.generator.keys(),
            operations: self.operations,
            unserved,
            lag: live
                .workloads
                .get(usize::from(self.context.workload))
                .map(|workload| workload.lag)
                .unwrap_or_default(),
            client_bugs: self.client_bugs,
            first_client_bug: self.first_client_bug,
        }
    }
}

/// The times at which operations are due. They follow a Poisson process, which models many independent users.
struct Arrivals {
    batch: u64,
    /// The number of arrivals so far.
    count: u64,
    start: Instant,
    total_duration: Duration,
    due: Instant,
    mean_s: f64,
    load: Load,
    rng: ChaCha8Rng,
}

impl Arrivals {
    fn new(
        start: Instant,
        total_duration: Duration,
        options: &WorkloadOptions,
        rng: ChaCha8Rng,
    ) -> Self {
        Self {
            start,
            total_duration,
            due: start,
            mean_s: 1.0 / options.rate,
            load: options.load,
            batch: u64::from(options.batch),
            count: 0,
            rng,
        }
    }

    fn advance(&mut self) {
        self.count += 1;
        if !self.count.is_multiple_of(self.batch) {
            return;
        }
        // Sample from (0, 1], so that the logarithm is finite.
        let uniform = ((self.rng.next_u64() >> 11) + 1) as f64 / (1u64 << 53) as f64;
        let share = self.load.share(self.due - self.start, self.total_duration);
        self.due +=
            Duration::from_secs_f64(-uniform.ln() * self.mean_s * self.batch as f64 / share);
        self.due += self
            .load
            .quiet_for(self.due - self.start, self.total_duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::REGISTER;

    #[test]
    fn arrivals_match_requested_rate() {
        for batch in [1, 4] {
            let (start, options) = (
                Instant::now(),
                WorkloadOptions {
                    batch,
                    ..WorkloadOptions::of(&REGISTER)
                },
            );
            let rng = stream(3, 0, Purpose::Arrivals);
            let mut arrivals = Arrivals::new(start, Duration::from_secs(100), &options, rng);
            let mut times = Vec::from_iter((0..30_000).map(|_| {
                arrivals.advance();
                arrivals.due
            }));
            let took_s = (arrivals.due - start).as_secs_f64();
            assert!((97.0..103.0).contains(&took_s), "30,000 at 300/s: {took_s}");
            times.dedup();
            assert!(
                times.len().abs_diff(30_000 / batch as usize) <= 2,
                "{}",
                times.len()
            );
        }
    }
}
