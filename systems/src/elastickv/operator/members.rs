//! Tracks the current members through the membership changes of this run.

use std::sync::{Mutex, PoisonError};

use keyquake_cluster::NodeSpec;
use keyquake_operator::MemberChange;

use crate::elastickv::joining::is_initial_member;

/// The accepted membership changes, in order.
#[derive(Debug, Default)]
pub(super) struct MembershipChanges(Mutex<Vec<(MemberChange, u16)>>);

impl MembershipChanges {
    pub(super) fn note(&self, change: MemberChange, node: u16) {
        let mut changes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        changes.push((change, node));
    }

    /// Returns the initial members plus the added nodes, minus the removed ones.
    pub(super) fn members(&self, specs: &[NodeSpec]) -> Vec<NodeSpec> {
        let changes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_member = |spec: &&NodeSpec| {
            let last = changes.iter().rfind(|(_, node)| *node == spec.index);
            last.map_or_else(
                || is_initial_member(spec),
                |(change, _)| *change != MemberChange::Remove,
            )
        };
        specs.iter().filter(is_member).cloned().collect()
    }
}
