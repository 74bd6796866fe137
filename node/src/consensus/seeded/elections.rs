//! The seeded bug `votes-rarely`.

use std::time::{Duration, Instant};

use raft::RawNode;
use raft::eraftpb::{Message, MessageType};

use crate::bugs::{self, Bug};
use crate::consensus::RaftLog;

/// How long after an election a node refuses to take part in another.
const RESTS_FOR: Duration = Duration::from_secs(10);
/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 2;

/// The last election that a node knows of, not counting the cluster's first.
#[derive(Default)]
pub(super) struct LastElection(Option<(u64, Instant)>);

impl LastElection {
    /// Records the election of the current leader, which may be this node.
    pub(super) fn note(&mut self, node: &RawNode<RaftLog>) {
        let (term, leader) = (node.raft.term, node.raft.leader_id);
        let is_new = self.0.is_none_or(|(known, _)| known != term);
        if leader != raft::INVALID_ID && term > FIRST_TERM && is_new {
            self.0 = Some((term, Instant::now()));
        }
    }

    /// Returns true if the message is a vote request that comes too soon after the last election. Leadership
    /// transfers are exempt.
    pub(super) fn drops(&self, message: &Message) -> bool {
        let kind = message.get_msg_type();
        let asks = [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote].contains(&kind)
            && message.context.is_empty();
        let is_soon = |(term, at): (u64, Instant)| message.term > term && at.elapsed() < RESTS_FOR;
        asks && self.0.is_some_and(is_soon) && bugs::acts(Bug::VotesRarely)
    }
}
