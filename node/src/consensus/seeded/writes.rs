//! Seeded bugs that make the leader block writes or encrypt them with an old key.

use std::time::{Duration, Instant};

use raft::RawNode;

use super::Seeded;
use crate::bugs::{self, Bug};
use crate::consensus::RaftLog;

/// How many entries a member may lag before `writes-wait-for-slowest` blocks writes.
const LAG_MAX: u64 = 500;
/// How long `snapshot-stops-writes` blocks writes.
const STOPS_FOR: Duration = Duration::from_secs(1);
/// How long `writes-wait-for-slowest` is inactive after an election, so that the new leader can learn how far each
/// member lags.
const LEARNS_FOR: Duration = Duration::from_secs(1);

impl Seeded {
    /// For `snapshot-stops-writes`: records that this node has started writing a snapshot file.
    pub(in crate::consensus) fn snapshot_started(&mut self) {
        self.snapshot_started_at = Some(Instant::now());
    }

    /// Returns true if a seeded bug makes the leader block writes. `elected` is the time of its election.
    pub(in crate::consensus) fn stops_writes(
        &self,
        node: &RawNode<RaftLog>,
        elected: Option<Instant>,
    ) -> bool {
        let is_recent = |at: Option<Instant>, span| at.is_some_and(|at| at.elapsed() < span);
        if is_recent(self.snapshot_started_at, STOPS_FOR) && bugs::acts(Bug::SnapshotStopsWrites) {
            return true;
        }
        let last = node.raft.raft_log.last_index();
        let mut others = node
            .raft
            .prs()
            .iter()
            .filter(|(id, _)| **id != node.raft.id);
        bugs::on(Bug::WritesWaitForSlowest)
            && !is_recent(elected, LEARNS_FOR)
            && others.any(|(_, progress)| progress.matched + LAG_MAX < last)
            && bugs::acts(Bug::WritesWaitForSlowest)
    }

    /// For `leader-keeps-raft-key`: returns the key with which the leader encrypts commands, given its term and the
    /// active key.
    pub(in crate::consensus) fn raft_key(&mut self, term: u64, active: u32) -> u32 {
        if !bugs::on(Bug::LeaderKeepsRaftKey) {
            return active;
        }
        let (_, first) = *match &mut self.first_raft_key {
            Some(known) if known.0 == term => known,
            other => other.insert((term, active)),
        };
        if first != active {
            bugs::took_effect(Bug::LeaderKeepsRaftKey);
        }
        first
    }
}
