//! A node's view of itself and the cluster, published after every step.

use std::sync::Arc;
use std::time::Instant;

use super::Membership;
use crate::peers::Peer;

/// A node's Raft role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader or waits for one.
    #[default]
    Follower,
    /// Requests votes.
    Candidate,
    /// Leads the cluster.
    Leader,
}

/// A node's local view. Nothing in it is confirmed by a quorum.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// This node's Raft ID.
    pub id: u64,
    /// This node's role.
    pub role: Role,
    /// The leader's Raft ID, or 0 if it is unknown.
    pub leader: u64,
    /// The current term.
    pub term: u64,
    /// The highest index known to be committed.
    pub commit: u64,
    /// The highest applied index.
    pub applied: u64,
    /// The log's last index.
    pub last_index: u64,
    /// The index of the snapshot that precedes the log.
    pub snapshot_index: u64,
    /// Whether a membership change is in progress.
    pub pending_change: bool,
    /// The members.
    pub membership: Arc<Membership>,
    /// When the last message from the leader arrived.
    pub last_contact: Option<Instant>,
    /// Set only by `halted-serves`. Without that bug, a node exits when it halts.
    pub halted: bool,
}

impl Status {
    /// Returns true if this node believes that it is the leader.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Returns true if the status differs from `earlier` in a way that should wake waiting tasks.
    pub(super) fn wakes(&self, earlier: &Status) -> bool {
        (self.role, self.leader, self.has_joined())
            != (earlier.role, earlier.leader, earlier.has_joined())
    }

    /// Returns the leader's name and address, if they are known.
    pub fn leader_peer(&self) -> Option<&Peer> {
        self.membership.peers.get(&self.leader)
    }

    /// Returns true if this node is a member and has caught up. A joining node waits for this.
    pub fn has_joined(&self) -> bool {
        let state = &self.membership.state;
        (state.voters.contains(&self.id) || state.learners.contains(&self.id))
            && self.leader != 0
            && !self.pending_change
            && self.applied >= self.commit
    }
}
