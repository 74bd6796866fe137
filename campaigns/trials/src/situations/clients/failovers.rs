//! Matches requests with leader changes, and with long faults on the leader.

use std::collections::BTreeSet;
use std::ops::Range;

use elle_rs::history::Kind;
use keyquake_record::Leadership;
use keyquake_workloads::{ClientErrorKind, Protocol};

use super::cutoffs::{Cutoff, MS, NodeState};
use super::requests::Request;

/// How long after its election a leader may first be observed. Polls are 200 ms apart, and each waits up to 400 ms for
/// a node that does not respond.
const OBSERVATION_LAG_NS: u64 = 1_000 * MS;
/// The same during a partition, in which every node still responds to polls.
const PARTITION_LAG_NS: u64 = 300 * MS;

/// A change from one leader to another.
pub(super) struct Failover {
    old: Leadership,
    /// The fault on the old leader that led to the change, if any.
    cutoff: Option<Cutoff>,
    /// The earliest time at which the successor may have been elected.
    election_ns: u64,
    /// The period in which other nodes were observed to lead.
    pub deposed: Range<u64>,
    /// The protocols with a write in flight at the change.
    pub writes: BTreeSet<Protocol>,
    /// The protocols with a read on the deposed leader.
    pub reads: BTreeSet<Protocol>,
}

impl Failover {
    /// Returns the leader changes, oldest first.
    pub fn all(leaders: &[Leadership], cutoffs: &[Cutoff]) -> Vec<Self> {
        (1..leaders.len())
            .map(|next| Self::new(leaders[next - 1], &leaders[next..], cutoffs))
            .collect()
    }

    fn new(old: Leadership, successors: &[Leadership], cutoffs: &[Cutoff]) -> Self {
        let observed_ns = successors[0].since_ns;
        let cutoff = cutoffs.iter().copied().rfind(|cutoff| {
            cutoff.node == old.node
                && (old.since_ns..observed_ns).contains(&cutoff.armed_ns)
                && observed_ns <= cutoff.healed_ns + OBSERVATION_LAG_NS
        });
        let lag_ns = match cutoff.map(|cutoff| cutoff.state) {
            Some(NodeState::Partitioned) => PARTITION_LAG_NS,
            _ => OBSERVATION_LAG_NS,
        };
        let reelected = successors.iter().find(|later| later.node == old.node);
        Self {
            old,
            cutoff,
            election_ns: observed_ns.saturating_sub(lag_ns),
            deposed: observed_ns..reelected.map_or(u64::MAX, |later| later.since_ns),
            writes: BTreeSet::new(),
            reads: BTreeSet::new(),
        }
    }

    /// Returns the last time that is known to precede the change and its cause.
    pub fn start_ns(&self) -> u64 {
        self.cutoff
            .map_or(self.election_ns, |cutoff| cutoff.armed_ns)
    }

    pub fn see(&mut self, request: &Request) {
        if request.node != self.old.node || request.invoked_ns < self.old.since_ns {
            return;
        }
        if request.is_write {
            if self.was_pending_at_cutoff(request) || self.was_pending_at_election(request) {
                self.writes.insert(request.protocol);
            }
        } else if self.deposed.contains(&request.invoked_ns)
            && self.cutoff.is_some_and(|cutoff| {
                cutoff.state.has_process() && cutoff.covers(request.invoked_ns)
            })
        {
            self.reads.insert(request.protocol);
        }
    }

    fn was_pending_at_cutoff(&self, request: &Request) -> bool {
        self.cutoff.is_some_and(|cutoff| {
            // A kill breaks the connections before it is recorded as effective.
            let was_interrupted =
                request.outcome == Kind::Info && request.completed_ns > cutoff.armed_ns;
            request.invoked_ns < cutoff.armed_ns
                && (was_interrupted || request.completed_ns > cutoff.effective_ns)
        })
    }

    fn was_pending_at_election(&self, request: &Request) -> bool {
        // An election can outlast the client's timeout, which leaves the request unanswered on the node.
        let was_abandoned =
            request.completed_ns > self.start_ns() && request.failed_with(ClientErrorKind::Timeout);
        request.invoked_ns < self.election_ns
            && (was_abandoned || request.completed_ns > self.deposed.start)
            && self.cutoff.is_none_or(|cutoff| cutoff.state.has_process())
    }
}

/// Finds the requests that were sent after a leader had been cut off for the entire recovery bound.
pub(super) struct LongFailovers<'a> {
    cutoffs: &'a [Cutoff],
    /// The part of each leader's cutoff that exceeds the bound, and whether it had a request.
    overdue: Vec<(Range<u64>, bool)>,
}

impl<'a> LongFailovers<'a> {
    pub fn new(leaders: &[Leadership], cutoffs: &'a [Cutoff], recovery_bound_ns: u64) -> Self {
        let hit_leader = |cutoff: &&Cutoff| {
            let leader = leaders
                .iter()
                .rfind(|leader| leader.since_ns <= cutoff.armed_ns);
            leader.is_some_and(|leader| leader.node == cutoff.node)
        };
        let overdue = cutoffs
            .iter()
            .filter(hit_leader)
            .map(|cutoff| {
                (
                    cutoff.effective_ns + recovery_bound_ns..cutoff.until_ns,
                    false,
                )
            })
            .filter(|(period, _)| !period.is_empty())
            .collect();
        Self { cutoffs, overdue }
    }

    pub fn see(&mut self, request: &Request) {
        let blocks = |cutoff: &Cutoff| {
            cutoff.node == request.node
                && (cutoff.armed_ns..cutoff.healed_ns).contains(&request.invoked_ns)
        };
        for (period, has_request) in &mut self.overdue {
            *has_request |=
                period.contains(&request.invoked_ns) && !self.cutoffs.iter().any(blocks);
        }
    }

    pub fn count(&self) -> usize {
        self.overdue
            .iter()
            .filter(|(_, has_request)| *has_request)
            .count()
    }
}
