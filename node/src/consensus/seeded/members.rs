//! The seeded bug `removed-member-counts`.

use raft::RawNode;
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState};

use super::Seeded;
use crate::bugs::{self, Bug};
use crate::consensus::RaftLog;

impl Seeded {
    /// Applies a membership change to the node's quorum configuration and returns the resulting members.
    pub(in crate::consensus) fn change_members(
        &mut self,
        node: &mut RawNode<RaftLog>,
        change: &ConfChange,
    ) -> raft::Result<ConfState> {
        if !bugs::on(Bug::RemovedMemberCounts) {
            return node.apply_conf_change(change);
        }
        let id = change.node_id;
        let removes = change.get_change_type() == ConfChangeType::RemoveNode;
        let mut state = if removes && id != node.raft.id {
            self.removals.push(change.clone());
            node.raft.prs().conf().to_conf_state()
        } else {
            // If this member was removed earlier, apply that deferred removal first, because the member rejoins with an
            // empty log.
            for removal in self
                .removals
                .extract_if(.., |removal| removal.node_id == id)
            {
                node.apply_conf_change(&removal)?;
            }
            node.apply_conf_change(change)?
        };
        let counted = state.voters.len();
        let is_member = |id: &u64| self.removals.iter().all(|removal| removal.node_id != *id);
        state.voters.retain(is_member);
        state.learners.retain(is_member);
        // The bug only matters if the removal changes the quorum size, as it does from an even number of voters to an
        // odd one.
        if counted / 2 != state.voters.len() / 2 {
            bugs::took_effect(Bug::RemovedMemberCounts);
        }
        Ok(state)
    }
}
