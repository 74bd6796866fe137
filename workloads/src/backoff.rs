//! Reduces the load on a store that cannot keep up, so that operations succeed instead of timing out.
//!
//! Each node has a limit on its pending operations, and an arrival that finds all nodes at their limit is skipped.
//! Unlike a lower rate, such a limit takes effect before the first timeout. This matters because a store keeps working
//! on requests that have timed out.
//!
//! Three rules keep the store's defects visible:
//! - The limit only holds the mean latency at [`TARGET`], so a store that has slowed down still responds slowly.
//! - Neither a fault nor a node that serves nothing lowers the limit.
//! - Regardless of the limit, every workload keeps sending requests to every node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The mean latency to aim for, as a fraction of the timeout. Contended writes take several times the mean.
const TARGET: f64 = 0.15;
/// The factor by which each response reduces the weight of the earlier ones.
const DECAY: f64 = 0.97;
/// The limit before the first response, and its maximum growth per response.
const INITIAL_LIMIT: f64 = 2.0;
const GROWTH_MAX: f64 = 0.5;
/// A node is exempt from its limit if it has received no request for this long, and for longer than a request usually
/// takes. Otherwise, one slow operation would look like a stall of the node.
const NODE_SILENCE_MAX: Duration = Duration::from_millis(200);
/// How often each workload may exceed a node's limit within the store's recovery bound, so that an outage has enough
/// failed attempts to be reported.
const ATTEMPTS_PER_BOUND: u32 = 5;
/// During a fault, a node that has served no request for this long may be affected by it. This is well below the length
/// of a stall, so that a reader can show in time whether the node still responds.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(200);
/// The interval between a workload's operations while it is limited. Without any, an outage would have no observed end.
pub(crate) const LIMITED_INTERVAL: Duration = Duration::from_secs(1);

/// The limits that the workloads of a run share. Clones share the same state.
#[derive(Clone)]
pub struct Backoff(Arc<Mutex<Limits>>);

/// Counts the operations of the workloads that may back off.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackoffCounts {
    pub sent: u64,
    pub skipped: u64,
    pub succeeded: u64,
}

#[derive(Default)]
struct Limits {
    nodes: BTreeMap<u16, NodeLimit>,
    /// The time after which a workload may send a request to a node that is at its limit.
    workload_silence_max: Duration,
    held_until: Option<Instant>,
    counts: BackoffCounts,
    skipped: u64,
    next_id: u64,
    write_limit: Option<u64>,
    awaited: BTreeSet<u16>,
}

impl Limits {
    fn is_held(&self) -> bool {
        self.held_until > Some(Instant::now())
    }
}

impl Backoff {
    /// Creates the limits for a store whose outages must not exceed `recovery_bound`.
    pub fn new(recovery_bound: Duration) -> Self {
        Self(Arc::new(Mutex::new(Limits {
            workload_silence_max: recovery_bound / ATTEMPTS_PER_BOUND,
            ..Limits::default()
        })))
    }

    /// Prevents the limits from falling for `duration`. Call this while a fault explains slow responses.
    pub fn hold(&self, duration: Duration) {
        self.limits().held_until = Some(Instant::now() + duration);
    }

    /// Makes all workloads skip their arrivals once the run has this many acknowledged writes. A replay uses this on a
    /// store that is ahead of the original run.
    pub fn limit_writes(&self, limit: Option<u64>) {
        self.limits().write_limit = limit;
    }

    pub(crate) fn write_limit(&self) -> Option<u64> {
        self.limits().write_limit
    }

    /// Makes all other workloads skip most of their arrivals. An empty set ends that.
    pub fn slow_all_but(&self, workloads: BTreeSet<u16>) {
        self.limits().awaited = workloads;
    }

    pub(crate) fn is_slowed(&self, workload: u16) -> bool {
        let awaited = &self.limits().awaited;
        !awaited.is_empty() && !awaited.contains(&workload)
    }

    /// Returns the counts since the previous call.
    pub fn take_counts(&self) -> BackoffCounts {
        std::mem::take(&mut self.limits().counts)
    }

    /// Returns how many arrivals the whole run has skipped.
    pub fn skipped(&self) -> u64 {
        self.limits().skipped
    }

    /// Checks whether a workload may send an operation to a node now.
    pub(crate) fn admits(&self, workload: u16, node: u16) -> bool {
        let limits = self.limits();
        limits
            .nodes
            .get(&node)
            .is_none_or(|node| node.admits(workload, limits.workload_silence_max))
    }

    /// Checks whether a [reader](crate::readers) may send a read to a node now. Readers exist to query a node at which a
    /// fault blocks the other clients, so the limit of such a node does not apply to them.
    pub(crate) fn admits_reader(&self, node: u16) -> bool {
        let limits = self.limits();
        limits.nodes.get(&node).is_none_or(|node| {
            node.has_capacity()
                || limits.is_held() && is_older(node.last_success.as_ref(), UNRESPONSIVE_AFTER)
        })
    }

    /// Returns the number of concurrent operations that all nodes together can serve.
    pub(crate) fn total_limit(&self) -> f64 {
        self.limits().nodes.values().map(|node| node.limit).sum()
    }

    /// Counts an arrival as sent or skipped.
    pub(crate) fn count_arrival(&self, is_sent: bool) {
        let mut limits = self.limits();
        limits.counts.sent += u64::from(is_sent);
        limits.counts.skipped += u64::from(!is_sent);
        limits.skipped += u64::from(!is_sent);
    }

    /// Counts an operation against its node's limit until the result is dropped.
    pub(crate) fn track(&self, workload: u16, node: u16, timeout: Duration) -> TrackedRequest {
        let mut limits = self.limits();
        limits.next_id += 1;
        let id = limits.next_id;
        let limit = limits.nodes.entry(node).or_insert_with(NodeLimit::new);
        let request = SentRequest {
            at: Instant::now(),
            timeout,
            concurrency: limit.pending.len() as f64 + 1.0,
        };
        limit.last_sent.insert(workload, request.at);
        limit.pending.insert(id, request);
        TrackedRequest {
            backoff: self.clone(),
            node,
            id,
        }
    }

    fn limits(&self) -> MutexGuard<'_, Limits> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An operation that counts against its node's limit.
pub(crate) struct TrackedRequest {
    backoff: Backoff,
    node: u16,
    id: u64,
}

impl TrackedRequest {
    /// Adjusts the node's limit to the outcome of the operation.
    pub(crate) fn complete(&self, is_ok: bool) {
        let mut limits = self.backoff.limits();
        limits.counts.succeeded += u64::from(is_ok);
        let is_held = limits.is_held();
        if let Some(node) = limits.nodes.get_mut(&self.node)
            && let Some(estimate) = node.estimate_after(self.id, is_ok)
        {
            let lowest = if is_held { node.limit } else { 1.0 };
            node.limit = estimate.min(node.limit + GROWTH_MAX).max(lowest);
        }
    }
}

impl Drop for TrackedRequest {
    fn drop(&mut self) {
        if let Some(node) = self.backoff.limits().nodes.get_mut(&self.node) {
            node.pending.remove(&self.id);
        }
    }
}

#[derive(Clone, Copy)]
struct SentRequest {
    at: Instant,
    timeout: Duration,
    /// The number of pending operations at the node when this one was sent, including itself.
    concurrency: f64,
}

impl SentRequest {
    /// Returns the time that the request has taken so far, as a fraction of its timeout.
    fn latency(&self, now: Instant) -> f64 {
        (now - self.at).div_duration_f64(self.timeout).min(1.0)
    }
}

struct NodeLimit {
    limit: f64,
    pending: BTreeMap<u64, SentRequest>,
    /// The time of each workload's last request.
    last_sent: BTreeMap<u16, Instant>,
    /// The time at which the most recent of the successful requests was sent.
    last_served: Option<Instant>,
    /// The time at which a request last succeeded.
    last_success: Option<Instant>,
    mean_latency: Duration,
    /// The decaying sums of the concurrency and the latency of completed requests.
    concurrency: f64,
    latency: f64,
}

impl NodeLimit {
    fn new() -> Self {
        Self {
            limit: INITIAL_LIMIT,
            pending: BTreeMap::new(),
            last_sent: BTreeMap::new(),
            last_served: None,
            last_success: None,
            mean_latency: Duration::ZERO,
            concurrency: INITIAL_LIMIT,
            latency: TARGET,
        }
    }

    fn has_capacity(&self) -> bool {
        (self.pending.len() as f64) < self.limit
    }

    fn admits(&self, workload: u16, workload_silence_max: Duration) -> bool {
        let node_silence_max = NODE_SILENCE_MAX.max(self.mean_latency.mul_f64(1.5));
        self.has_capacity()
            || is_older(self.last_sent.values().max(), node_silence_max)
            || is_older(self.last_sent.get(&workload), workload_silence_max)
    }

    /// Records a completion, and estimates the concurrency at which the mean latency is [`TARGET`]. Returns `None` if
    /// the completion does not indicate the node's capacity.
    fn estimate_after(&mut self, id: u64, is_ok: bool) -> Option<f64> {
        let now = Instant::now();
        let request = *self.pending.get(&id)?;
        let latency = request.latency(now);
        if is_ok {
            self.last_served = self.last_served.max(Some(request.at));
            self.last_success = Some(now);
        } else if latency < TARGET || self.last_served <= Some(request.at) {
            // The request was rejected immediately, or the node is unavailable rather than overloaded.
            return None;
        }
        self.mean_latency =
            self.mean_latency.mul_f64(DECAY) + (now - request.at).mul_f64(1.0 - DECAY);
        self.concurrency = self.concurrency * DECAY + request.concurrency;
        self.latency = self.latency * DECAY + latency;
        // Pending requests count too. Otherwise, fast reads would raise the limit before slow writes have completed.
        let others = self.pending.iter().filter(|(other, _)| **other != id);
        let waited: f64 = others.map(|(_, other)| other.latency(now)).sum();
        // By Little's law, the latency of a saturated node is proportional to its concurrency.
        Some(TARGET * self.concurrency / (self.latency + waited))
    }
}

/// Checks whether an event occurred at least `age` ago, or never.
fn is_older(event: Option<&Instant>, age: Duration) -> bool {
    event.is_none_or(|at| at.elapsed() >= age)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_reader_queries_a_blocked_node_before_it_counts_as_stalled() {
        let (second, ms) = (Duration::from_secs(1), Duration::from_millis);
        let backoff = Backoff::new(5 * second);
        backoff.hold(5 * second);
        backoff.track(0, 0, second).complete(true);
        let _blocked = [0; 3].map(|_| backoff.track(0, 0, second));
        advance(ms(100)).await;
        assert!(!backoff.admits_reader(0));
        advance(ms(150)).await;
        assert!(backoff.admits_reader(0));
    }
}
