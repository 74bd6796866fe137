//! The seeded bugs that prevent or delay elections.

use std::time::{Duration, Instant};

use raft::RawNode;
use raft::eraftpb::{Message, MessageType};

use crate::bugs::{self, Bug};
use crate::consensus::RaftLog;

/// How long after an election a node refuses to take part in another.
const RESTS_FOR: Duration = Duration::from_secs(10);
/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 2;
/// How long `slow-failover` delays an election. The delay exceeds the time that keyquake allows for recovery, but is
/// less than twice that time.
const FAILOVER_DELAY: Duration = Duration::from_millis(6_500);

/// The most recent election and leader that a node has seen.
#[derive(Default)]
pub(super) struct LastElection {
    /// The term and time of the most recent election. The cluster's first election is not recorded.
    election: Option<(u64, Instant)>,
    /// The last known leader, and when the node last followed it.
    leader: Option<(u64, Instant)>,
}

impl LastElection {
    /// Records the node's current leader.
    pub(super) fn note(&mut self, node: &RawNode<RaftLog>) {
        let (term, leader) = (node.raft.term, node.raft.leader_id);
        if leader == raft::INVALID_ID {
            return;
        }
        self.leader = Some((leader, Instant::now()));
        if term > FIRST_TERM && self.election.is_none_or(|(known, _)| known != term) {
            self.election = Some((term, Instant::now()));
        }
    }

    /// Returns whether a bug drops this vote request. Requests that belong to a leadership transfer are never dropped.
    pub(super) fn drops(&self, message: &Message) -> bool {
        let kind = message.get_msg_type();
        let is_request =
            [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote].contains(&kind);
        if !is_request || !message.context.is_empty() {
            return false;
        }
        let is_soon = |(term, at): (u64, Instant)| message.term > term && at.elapsed() < RESTS_FOR;
        let is_rival = self
            .leader
            .is_some_and(|(leader, _)| leader != message.from);
        let is_early = self
            .leader
            .is_some_and(|(_, at)| at.elapsed() < FAILOVER_DELAY);
        (self.election.is_some_and(is_soon) && bugs::acts(Bug::VotesRarely))
            || (is_rival && bugs::acts(Bug::WaitsForOldLeader))
            || (is_early && bugs::acts(Bug::SlowFailover))
    }
}
