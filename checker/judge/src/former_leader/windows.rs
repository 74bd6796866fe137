//! Determines when a read on each node may have been served by a former leader.
//!
//! That takes a leader that a fault affected, and that may have been replaced. The other nodes forward requests, so
//! their reads are exempt too while they can reach that leader and it has a successor.
//!
//! - A leader that was replaced, or isolated for at least 1 s, is exempt during the fault. It stays exempt until 1.5 s
//!   after its next successful write, for at most one recovery bound.
//! - Another node is exempt while it can reach the replaced leader, until 1.5 s after the fault.
//!
//! After a network fault, both periods last at least as long again as the fault, because TCP backs off. Kills and
//! restarts excuse nothing. If the leader is unknown, every node that a fault affects for 1 s counts as replaced.

use std::collections::BTreeSet;
use std::ops::Range;

use elle_rs::history::FaultStep;
use keyquake_record::{FaultInterval, Leadership};

use crate::availability::Times;
use crate::expectations::{Expectations, FaultEffect};
use crate::run::Run;
use crate::survey::FirstWrites;

/// How late a new leader may be recorded, and how long a former leader needs to learn of it once they are connected.
const LAG_NS: u64 = 1_500_000_000;
/// A leader that is unreachable for this long may have been replaced, even if no successor was recorded.
const ELECTION_NS: u64 = 1_000_000_000;

/// The times at which the reads of each node may be stale.
#[derive(Default)]
pub(super) struct Windows(Vec<Times>);

/// A node that led, or may have led, during a fault.
struct Leader {
    node: u16,
    /// When its successor was recorded.
    replaced_ns: Option<u64>,
}

impl Windows {
    /// If `leaders` is empty, any node may have led.
    pub fn of(
        run: &Run<'_>,
        writes: &FirstWrites,
        leaders: &[Leadership],
        nodes: u16,
        expectations: &Expectations,
    ) -> Windows {
        let mut windows = vec![Vec::new(); nodes.into()];
        let end_ns = run.timeline.final_ns.unwrap_or(u64::MAX);
        for fault in run.timeline.faults.values() {
            let fault = Fault {
                time: fault.start_ns()..fault.end_ns().unwrap_or(end_ns),
                recorded: fault,
                writes,
                expectations,
                voters: expectations.members.unwrap_or(nodes),
            };
            for leader in fault.leaders(leaders, nodes) {
                for (node, times) in (0..).zip(&mut windows) {
                    times.extend(
                        fault
                            .window(&leader, node)
                            .map(|time| time.start..time.end.min(end_ns)),
                    );
                }
            }
        }
        Windows(windows.into_iter().map(Times::from_iter).collect())
    }

    /// Returns whether a read that completed at this time may be stale.
    pub fn contains(&self, node: Option<u16>, time_ns: u64) -> bool {
        (0..).zip(&self.0).any(|(other, times)| {
            node.is_none_or(|node| node == other)
                && times.overlap_ns(time_ns..time_ns.saturating_add(1)) > 0
        })
    }
}

struct Fault<'a> {
    recorded: &'a FaultInterval,
    time: Range<u64>,
    writes: &'a FirstWrites,
    expectations: &'a Expectations,
    voters: u16,
}

impl Fault<'_> {
    fn effect(&self) -> Option<FaultEffect> {
        self.expectations.effect_of(&self.recorded.facts.kind)
    }

    fn lasted_ns(&self) -> u64 {
        self.time.end.saturating_sub(self.time.start)
    }

    /// Returns the nodes that a leader cannot exchange messages with.
    fn cut_off_from(&self, leader: u16) -> BTreeSet<u16> {
        let cuts = self.recorded.facts.cuts.iter();
        cuts.filter(|(from, to)| [from, to].contains(&&leader))
            .map(|&(from, to)| if from == leader { to } else { from })
            .collect()
    }

    /// Returns whether the fault keeps a node from reaching a majority.
    fn isolates(&self, node: u16) -> bool {
        self.effect() == Some(FaultEffect::DisablesNodes)
            || 2 * self.cut_off_from(node).len() >= self.voters.into()
    }

    /// Returns the affected nodes that led during the fault.
    fn leaders(&self, recorded: &[Leadership], nodes: u16) -> Vec<Leader> {
        let facts = &self.recorded.facts;
        // A process that has been restarted does not consider itself the leader.
        if self
            .expectations
            .terminating_faults
            .always
            .contains(&&*facts.kind)
        {
            return Vec::new();
        }
        let terms = recorded.iter().enumerate().filter_map(|(index, leader)| {
            let replaced_ns = recorded.get(index + 1).map(|next| next.since_ns);
            let has_led = (index == 0 || leader.since_ns <= self.time.end)
                && replaced_ns.is_none_or(|ns| ns >= self.time.start);
            has_led.then_some(Leader {
                node: leader.node,
                replaced_ns,
            })
        });
        let mut leaders = Vec::from_iter(terms);
        if recorded.is_empty() && self.lasted_ns() >= ELECTION_NS {
            let is_whole_partition = (0..nodes).any(|node| self.isolates(node));
            let replaceable = (0..nodes).filter(|node| self.isolates(*node) || !is_whole_partition);
            let replaced_ns = Some(self.time.start + ELECTION_NS);
            leaders.extend(replaceable.map(|node| Leader { node, replaced_ns }));
        }
        leaders.retain(|one| {
            self.recorded.nodes.contains(&one.node) || !self.cut_off_from(one.node).is_empty()
        });
        leaders
    }

    /// Returns when a read on `node` may have been served by `leader` after it was replaced.
    fn window(&self, leader: &Leader, node: u16) -> Option<Range<u64>> {
        let is_isolated = self.isolates(leader.node);
        // TCP backs off exponentially, so after a link is healed, a connection can stay stalled for up to the duration of
        // the fault.
        let stalls = self.effect() == Some(FaultEffect::CutsLinks)
            && (is_isolated || self.recorded.facts.cuts.is_empty());
        let stalled_ns = if stalls { self.lasted_ns() } else { 0 };
        let informed_ns = self
            .time
            .end
            .saturating_add(stalled_ns)
            .saturating_add(LAG_NS);
        let replaced_ns = leader.replaced_ns.filter(|ns| *ns <= informed_ns);
        if node == leader.node {
            let latest_ns = self
                .time
                .end
                .saturating_add(self.expectations.promises.recovery_bound_ns);
            // A node that gets a write committed is connected to the current leader again.
            let healed = self.recorded.at(FaultStep::Healed);
            let written_ns = healed.and_then(|event| self.writes.after(event.index, node));
            let until_ns =
                written_ns.map_or(latest_ns, |ns| latest_ns.min(ns.saturating_add(LAG_NS)));
            let may_be_replaced =
                replaced_ns.is_some() || is_isolated && self.lasted_ns() >= ELECTION_NS;
            return may_be_replaced.then_some(self.time.start..until_ns.max(informed_ns));
        }
        let mut reachable_ns = self.time.start;
        if self.effect() == Some(FaultEffect::DisablesNodes)
            || self.cut_off_from(leader.node).contains(&node)
        {
            // A fault is recorded as healed only once its nodes are ready, so use its planned end.
            let planned = self
                .expectations
                .fault_durations_ns
                .get(self.recorded.position as usize);
            let effective_ns = self
                .recorded
                .time_of(FaultStep::Effective)
                .unwrap_or(self.time.start);
            reachable_ns = self
                .time
                .end
                .min(effective_ns.saturating_add(*planned.unwrap_or(&0)));
        }
        Some(reachable_ns.max(replaced_ns?.saturating_sub(LAG_NS))..informed_ns)
    }
}
