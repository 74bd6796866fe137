//! Finds the simultaneous crashes of all members, and whether the store served requests afterwards.

use std::collections::BTreeSet;

use elle_rs::history::Kind;
use keyquake_record::RecordedRun;

use super::cutoffs::{Cutoff, NodeState, changed_members, downtimes};
use super::requests::Request;
use crate::situations::tally::SituationCount;

pub(super) struct ClusterCrashes {
    /// The times at which the last running member had crashed.
    times_ns: BTreeSet<u64>,
    /// When the first write was acknowledged.
    first_write_ns: u64,
    /// When the last successful request was invoked.
    last_success_ns: u64,
}

impl ClusterCrashes {
    /// `nodes` is the initial number of members.
    pub fn new(run: &RecordedRun, nodes: u16, cutoffs: &[Cutoff]) -> Self {
        let crashes = || {
            cutoffs
                .iter()
                .filter(|cutoff| cutoff.state == NodeState::Crashed)
        };
        let are_all_down = |&time_ns: &u64| {
            let changed = Vec::from_iter(changed_members(run, time_ns));
            let has_crashed =
                |node| crashes().any(|crash| crash.node == node && crash.covers(time_ns));
            let has_left = |node| {
                changed.contains(&node)
                    && downtimes(run, node)
                        .any(|down| (down.from_ns..down.until_ns).contains(&time_ns))
            };
            (0..nodes)
                .chain(changed.iter().copied())
                .all(|node| has_crashed(node) || has_left(node))
        };
        Self {
            times_ns: crashes()
                .map(|crash| crash.effective_ns)
                .filter(are_all_down)
                .collect(),
            first_write_ns: u64::MAX,
            last_success_ns: 0,
        }
    }

    pub fn see(&mut self, request: &Request) {
        if request.outcome == Kind::Ok {
            self.last_success_ns = self.last_success_ns.max(request.invoked_ns);
            if request.is_write {
                self.first_write_ns = self.first_write_ns.min(request.completed_ns);
            }
        }
    }

    pub fn tally(&self) -> SituationCount {
        let mut tally = SituationCount::default();
        for &time_ns in self.times_ns.range(self.first_write_ns..) {
            if time_ns < self.last_success_ns {
                tally.reached += 1;
            } else {
                tally.unrecovered += 1;
            }
        }
        tally
    }
}
