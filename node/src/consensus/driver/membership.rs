//! Membership changes. The leader validates each change before proposing it. Each change is persisted along with its
//! log index before the entry is marked as applied, so that a restart neither loses nor repeats the change.

use std::sync::Arc;

use prost::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType};

use super::Driver;
use crate::consensus::handle::Responder;
use crate::consensus::pending::Waiter;
use crate::consensus::{EngineError, LogError, Membership, RequestRejection};
use crate::peers::{self, Peer};
use crate::wire;

/// A requested membership change.
#[derive(Clone, Debug)]
pub struct Change {
    /// What to change.
    pub kind: ChangeKind,
    /// The configuration index that the change is based on, or 0 to skip this check.
    pub previous_index: u64,
}

/// The kinds of membership change.
#[derive(Clone, Debug)]
pub enum ChangeKind {
    /// Adds a voter or promotes a learner.
    AddVoter(Peer),
    AddLearner(Peer),
    /// Promotes a learner to voter once it has caught up.
    Promote {
        /// The learner's name.
        id: String,
        /// The log index that the learner must have reached.
        min_applied: u64,
        /// Whether to skip the `min_applied` check.
        skip_check: bool,
    },
    /// Removes a member.
    Remove(String),
}

impl Driver {
    pub(super) fn propose_change(&mut self, change: Change, responder: Responder<u64>) {
        if let Err(text) = self.check_change(&change) {
            let _ = responder.send(Err(RequestRejection::Admin(text)));
            return;
        }
        let (kind, peer) = match change.kind {
            ChangeKind::AddVoter(peer) => (ConfChangeType::AddNode, peer),
            ChangeKind::AddLearner(peer) => (ConfChangeType::AddLearnerNode, peer),
            ChangeKind::Promote { id, .. } => (ConfChangeType::AddNode, self.known(&id)),
            ChangeKind::Remove(id) => (ConfChangeType::RemoveNode, self.known(&id)),
        };
        let raft_id = peers::raft_id(&peer.id);
        let proposal_id = self.proposals.next_id();
        let context = wire::MembershipContext {
            proposal_id,
            peer: Some(wire::Peer {
                raft_id,
                id: peer.id,
                address: peer.address,
            }),
        };
        let mut conf_change = ConfChange::default();
        conf_change.set_change_type(kind);
        conf_change.node_id = raft_id;
        conf_change.context = context.encode_to_vec().into();
        match self.node.propose_conf_change(Vec::new(), conf_change) {
            Ok(()) => {
                let index = self.node.raft.raft_log.last_index();
                self.proposals
                    .wait(proposal_id, index, Waiter::Change(responder));
            }
            Err(_) => drop(responder.send(Err(RequestRejection::Admin("is not leader")))),
        }
    }

    /// Returns the member with this ID, or a peer with an empty address if the ID is unknown.
    fn known(&self, id: &str) -> Peer {
        let known = self.membership.peers.get(&peers::raft_id(id));
        known.cloned().unwrap_or_else(|| Peer {
            id: id.to_owned(),
            address: String::new(),
        })
    }

    fn check_change(&self, change: &Change) -> Result<(), &'static str> {
        if !self.is_leader() {
            return Err("is not leader");
        }
        if self.node.raft.lead_transferee.is_some() {
            return Err("leadership transfer is in progress");
        }
        if self.node.raft.has_pending_conf() {
            return Err("membership change blocked by pending config change");
        }
        if change.previous_index != 0 && change.previous_index != self.membership.index {
            return Err("configuration index does not match");
        }
        let state = &self.membership.state;
        match &change.kind {
            ChangeKind::AddVoter(peer) | ChangeKind::AddLearner(peer) => {
                let raft_id = peers::raft_id(&peer.id);
                let namesake = self.membership.peers.get(&raft_id);
                if namesake.is_some_and(|known| known.id != peer.id) {
                    return Err("id collides with another member's; choose a different raftID");
                }
                let learner = matches!(change.kind, ChangeKind::AddLearner(_));
                if learner && state.voters.contains(&raft_id) {
                    return Err("add-learner target is already a voter");
                }
                Ok(())
            }
            ChangeKind::Promote {
                id,
                min_applied,
                skip_check,
            } => self.check_promotion(peers::raft_id(id), *min_applied, *skip_check),
            ChangeKind::Remove(id) => {
                let raft_id = peers::raft_id(id);
                if !state.voters.contains(&raft_id) && !state.learners.contains(&raft_id) {
                    return Err("remove-server target is not a member");
                }
                if state.voters == [raft_id] {
                    return Err("remove-server target is the last voter");
                }
                Ok(())
            }
        }
    }

    fn check_promotion(
        &self,
        raft_id: u64,
        min_applied: u64,
        skip_check: bool,
    ) -> Result<(), &'static str> {
        if !self.membership.state.learners.contains(&raft_id) {
            return Err("promote-learner target is not a learner");
        }
        if skip_check {
            return Ok(());
        }
        if min_applied == 0 {
            return Err(
                "promote-learner requires min_applied_index>0 unless skip_min_applied_check is set",
            );
        }
        let progress = self.node.raft.prs().get(raft_id);
        if progress.is_none_or(|p| p.matched < min_applied) {
            return Err("promote-learner target has not caught up to min_applied_index");
        }
        Ok(())
    }

    /// Returns false while the leader is writing to its log. When that write completes, raft-rs updates the leader's
    /// own progress record, which no longer exists if the leader has removed itself in the meantime.
    pub(super) fn may_change_members(&self) -> bool {
        !(self.is_persisting && self.is_leader())
    }

    pub(super) fn apply_change(&mut self, entry: &Entry) -> Result<(), EngineError> {
        let proposal_id = self.change_members_by(entry)?;
        self.fsm.skip(entry.index)?;
        self.proposals.changed(proposal_id, entry.index);
        Ok(())
    }

    /// Applies committed membership changes out of order while an earlier entry waits for this process to register as a
    /// writer. This avoids a deadlock: registration needs a leader, and raft-rs does not let a node campaign while it
    /// has an unapplied membership change.
    pub(super) fn change_members_ahead(&mut self) -> Result<(), EngineError> {
        if !self.may_change_members() {
            return Ok(());
        }
        let is_new = |entry: &&Entry| {
            entry.get_entry_type() == EntryType::EntryConfChange
                && entry.index > self.membership.index
        };
        let changes: Vec<Entry> = self.backlog.iter().filter(is_new).cloned().collect();
        for entry in changes {
            self.change_members_by(&entry)?;
        }
        Ok(())
    }

    /// Applies the membership change in `entry` and returns its proposal ID.
    fn change_members_by(&mut self, entry: &Entry) -> Result<u64, EngineError> {
        let damaged = |what: String| EngineError::Log(LogError::Damaged(what));
        let change = ConfChange::decode(&entry.data[..])
            .map_err(|error| damaged(format!("membership entry {}: {error}", entry.index)))?;
        let context = wire::MembershipContext::decode(&change.context[..])
            .map_err(|error| damaged(format!("membership entry {}: {error}", entry.index)))?;
        // The change may already be persisted, because it was applied early or by a previous process.
        if entry.index > self.membership.index {
            self.change_members(entry.index, &change, &context)?;
        }
        Ok(context.proposal_id)
    }

    fn change_members(
        &mut self,
        index: u64,
        change: &ConfChange,
        context: &wire::MembershipContext,
    ) -> Result<(), EngineError> {
        let state = self.seeded.change_members(&mut self.node, change)?;
        let mut peers = self.membership.peers.clone();
        let removal = change.get_change_type() == ConfChangeType::RemoveNode;
        if removal {
            peers.remove(&change.node_id);
        } else if let Some(peer) = &context.peer {
            peers.insert(
                change.node_id,
                Peer {
                    id: peer.id.clone(),
                    address: peer.address.clone(),
                },
            );
            self.snapshots.forced = true;
        }
        let name = context.peer.as_ref().map_or("", |peer| &peer.id);
        tracing::info!(index, change = ?change.get_change_type(), name, "membership changed");
        if removal && change.node_id == self.node.raft.id {
            tracing::warn!("this node was removed from the cluster");
        }
        self.node.mut_store().set_membership(Membership {
            index,
            state,
            peers,
        })?;
        self.membership = Arc::new(self.node.store().membership().clone());
        // Keep the address of a removed member, because this leader may still have to tell the member that it was
        // removed.
        let mut reachable = self.membership.peers.clone();
        if removal && let Some(peer) = &context.peer {
            let address = peer.address.clone();
            let id = peer.id.clone();
            reachable.insert(change.node_id, Peer { id, address });
        }
        self.outbox.set_peers(&reachable);
        Ok(())
    }

    /// Steps down, after notifying the other members, if this leader has been removed. raft-rs no longer tracks
    /// progress for a removed leader.
    pub(super) fn step_down_if_removed(&mut self) {
        let raft = &self.node.raft;
        if self.is_leader() && raft.prs().get(raft.id).is_none() {
            self.node.ping();
            let term = self.node.raft.term;
            self.node.raft.become_follower(term, raft::INVALID_ID);
        }
    }
}
