//! The extra watchers of the `watch` workload, and the client that writes, deletes and compacts their keys.
//!
//! There are three kinds of watcher. Each node has a "resident" watcher, which keeps its stream open during faults until
//! the node closes it. "Roaming" watchers repeatedly open new streams, each with a random node, start revision and
//! `WatchStyle`. With `slow-watcher`, one more reads less than is written, so that it stays behind for the whole run.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use etcd_wire::request_op::Request;
use futures_util::future::join_all;
use keyquake_workloads::RevisionLog;
use keyquake_workloads::generator::below;
use rand_chacha::ChaCha8Rng;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::connection::Connection;
use super::messages::{KeyRange, delete, put};
use super::watch_stream::{PREFIX, WatchStyle, follow};
use super::watchers::Watcher;

const ROAMING_WATCHERS: usize = 4;
const KEYS: u64 = 6;
/// The size of each value. At the default rate, values of this size fill a node's buffers for a stalled watcher within
/// a few seconds.
const VALUE_BYTES: usize = 2_048;
const STALL_MAX_MS: u64 = 8_000;
/// The time that the slow watcher takes for each response.
const SLOW_READ: Duration = Duration::from_millis(150);
/// The average number of transactions between two compactions.
const COMPACTION_EVERY: u64 = 100;
/// The same in a burst, which compacts at the revisions of writes, deletions and mixed transactions many times each.
const BURST_COMPACTION_EVERY: u64 = 8;
/// The number of transactions after which the writer switches nodes.
const TRANSACTIONS_PER_NODE: u32 = 50;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before reconnecting, and before a compaction.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct ExtraWatchers {
    /// The watchers that serve the workload's reads, indexed by node.
    nodes: Vec<Arc<Watcher>>,
    log: RevisionLog,
    /// Notified on each write of the `watch` workload. This paces the writes to the extra watchers' keys, which
    /// therefore stop when the workload pauses.
    writes: Arc<Notify>,
    /// Whether to add the slow watcher and the bursts of compactions.
    slow: bool,
    rng: Mutex<ChaCha8Rng>,
    /// The revision of the writer's last transaction.
    latest: AtomicI64,
}

impl ExtraWatchers {
    pub fn new(
        nodes: Vec<Arc<Watcher>>,
        log: RevisionLog,
        writes: Arc<Notify>,
        slow: bool,
        rng: ChaCha8Rng,
    ) -> Self {
        ExtraWatchers {
            nodes,
            log,
            writes,
            slow,
            rng: Mutex::new(rng),
            latest: AtomicI64::new(1),
        }
    }

    /// Runs until it is dropped.
    pub async fn run(self) {
        let (mut resident, mut roaming) = (Vec::new(), Vec::new());
        for node in 0..self.nodes.len() {
            resident.push(self.reside(node));
        }
        for _ in 0..ROAMING_WATCHERS {
            roaming.push(self.roam());
        }
        tokio::join!(
            join_all(resident),
            join_all(roaming),
            self.write(),
            self.lag()
        );
    }

    fn below(&self, bound: u64) -> u64 {
        let mut rng = self.rng.lock().unwrap_or_else(PoisonError::into_inner);
        below(&mut rng, bound)
    }

    fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// Returns a random offset from the latest revision, below 2,048. Each order of magnitude is about equally likely.
    fn distance(&self) -> i64 {
        let bound = 1 << self.below(12);
        self.below(bound) as i64
    }

    fn any_node(&self) -> usize {
        self.below(self.nodes.len() as u64) as usize
    }

    async fn watch(&self, node: usize, next: &mut i64, style: WatchStyle) {
        let log = self.log.of_node(node as u16);
        follow(self.nodes[node].address, &log, next, style).await;
    }

    async fn reside(&self, node: usize) {
        let style = WatchStyle {
            is_resident: true,
            ..WatchStyle::default()
        };
        let mut next = 1;
        loop {
            self.watch(node, &mut next, style).await;
            sleep(PAUSE).await;
        }
    }

    async fn lag(&self) {
        if !self.slow {
            return;
        }
        let style = WatchStyle {
            read_delay: SLOW_READ,
            ..WatchStyle::default()
        };
        let mut next = 1;
        loop {
            self.watch(self.any_node(), &mut next, style).await;
            sleep(PAUSE).await;
        }
    }

    async fn roam(&self) {
        let mut next = 1;
        loop {
            let latest = self.latest.load(Ordering::Relaxed);
            match self.below(4) {
                0 => next = (latest - self.distance()).max(1),
                1 => next = latest + 1 + self.distance(),
                // Resume where the last stream stopped. If that revision was compacted, the stream starts exactly at
                // the compaction revision.
                _ => {}
            }
            let mut style = WatchStyle {
                requests_progress: self.one_in(2),
                ..WatchStyle::default()
            };
            if self.one_in(5) {
                style.stall = Duration::from_millis(self.below(STALL_MAX_MS));
            }
            let longest_ms = if self.one_in(10) { 15_000 } else { 1_500 };
            let lifetime = style.stall + PAUSE + Duration::from_millis(self.below(longest_ms));
            let watching = self.watch(self.any_node(), &mut next, style);
            let _ = timeout(lifetime, watching).await;
            sleep(PAUSE).await;
        }
    }

    async fn write(&self) {
        // A compaction cancels the watchers that are behind, so only runs without compactions test how they catch up.
        let compacts = self.one_in(2);
        loop {
            if self
                .write_through(self.any_node(), compacts)
                .await
                .is_none()
            {
                sleep(PAUSE).await;
            }
        }
    }

    /// Sends some transactions and compactions to one node. Returns `None` after the first error.
    async fn write_through(&self, node: usize, compacts: bool) -> Option<()> {
        let log = self.log.of_node(node as u16);
        let opened = Connection::open(self.nodes[node].address, log).await;
        let mut connection = opened.ok()?;
        let compaction_every = if self.slow && self.one_in(3) {
            BURST_COMPACTION_EVERY
        } else {
            COMPACTION_EVERY
        };
        for _ in 0..TRANSACTIONS_PER_NODE {
            self.writes.notified().await;
            let written = connection.transaction(Vec::new(), self.steps());
            timeout(REQUEST_TIMEOUT, written).await.ok()?.ok()?;
            let latest = connection.revision();
            self.latest.store(latest, Ordering::Relaxed);
            if compacts && self.one_in(compaction_every) {
                // Give the workload's watchers time to receive this revision before it is compacted.
                sleep(PAUSE).await;
                let compacted = connection.compact(self.compaction_revision(latest));
                timeout(REQUEST_TIMEOUT, compacted).await.ok()?.ok()?;
            }
        }
        Some(())
    }

    /// Returns writes and deletions of distinct keys. Most transactions have one step, so that some revisions contain
    /// only a deletion.
    fn steps(&self) -> Vec<Request> {
        let count = if self.one_in(4) { 2 + self.below(2) } else { 1 };
        let first = self.below(KEYS);
        let step = |index: u64| {
            let key = format!("{PREFIX}{}", index % KEYS);
            if self.one_in(2) {
                let (first, end) = (Bytes::from(key), Bytes::new());
                return delete(KeyRange { first, end });
            }
            let mut value = self.below(u64::MAX).to_string().into_bytes();
            value.resize(VALUE_BYTES, b'.');
            Request::RequestPut(put(key, value))
        };
        (first..first + count).map(step).collect()
    }

    /// Chooses the revision to compact at: that of the last transaction or an earlier one. Changes that the workload's
    /// watchers have yet to receive are never compacted, because the workload could then never read those keys again.
    fn compaction_revision(&self, latest: i64) -> i64 {
        let back = if self.one_in(2) { 0 } else { self.distance() };
        let needed = self.nodes.iter().map(|watcher| watcher.next_revision());
        needed.fold(latest - back, i64::min).max(1)
    }
}
