//! Hooks for seeded bugs in the consensus thread. With no bug enabled, the hooks have no effect, and the correct code
//! path does not depend on this file.

mod elections;
mod members;
mod writes;

use std::time::{Duration, Instant};

use raft::RawNode;
use raft::eraftpb::{ConfChange, Entry, Message, MessageType};

use self::elections::LastElection;
use super::handle::{Applied, Responder};
use super::{EngineError, Outbox, RaftLog, RequestRejection};
use crate::bugs::{self, Bug};
use crate::fsm::{Fsm, Writes};
use crate::wire::{Command, Reply, Step, command, step};

/// How long `lost-write` delays the leader's append messages.
const HOLD: Duration = Duration::from_millis(100);

/// State of the seeded bugs.
pub(super) struct Seeded {
    lost_write: bool,
    double_apply: bool,
    /// For `lost-write`: the delayed append messages and the time to send them.
    held: Vec<Message>,
    flush_at: Option<Instant>,
    /// For `lost-write`: responses to send as soon as their entries are on the leader's own disk.
    early: Vec<(u64, Reply, Responder<Applied>)>,
    /// For `lost-write`: the writes of the entries that are not yet applied, or `None` if they are unknown.
    ahead: Option<Writes>,
    /// For `double-apply`: the commit index learned from heartbeats.
    heartbeat_commit: u64,
    last_election: LastElection,
    /// For `snapshot-stops-writes`: when this node last started writing a snapshot file.
    snapshot_started_at: Option<Instant>,
    /// For `leader-keeps-raft-key`: a term in which this node was the leader, and the key that encrypted the first
    /// command of that term.
    first_raft_key: Option<(u64, u32)>,
    /// For `removed-member-counts`: removals that have not been applied to the quorum configuration.
    removals: Vec<ConfChange>,
}

impl Seeded {
    pub(super) fn new(applied: u64) -> Self {
        Self {
            lost_write: bugs::on(Bug::LostWrite),
            double_apply: bugs::on(Bug::DoubleApply),
            held: Vec::new(),
            flush_at: None,
            early: Vec::new(),
            ahead: None,
            heartbeat_commit: applied,
            last_election: LastElection::default(),
            snapshot_started_at: None,
            first_raft_key: None,
            removals: Vec::new(),
        }
    }

    /// Records the current leader for the election bugs.
    pub(super) fn note_leader(&mut self, node: &RawNode<RaftLog>) {
        self.last_election.note(node);
    }

    /// Returns whether an election bug drops an incoming or outgoing message.
    pub(super) fn drops(&self, message: &Message) -> bool {
        self.last_election.drops(message)
    }

    /// For `lost-write`: predicts the reply to a command that is about to be proposed, provided that the effects of
    /// all earlier entries are known. `last` is the current last index of the log.
    pub(super) fn dry_run(
        &mut self,
        command: &Command,
        fsm: &Fsm,
        applied: u64,
        last: u64,
    ) -> Result<Option<Reply>, EngineError> {
        if !self.lost_write {
            return Ok(None);
        }
        if applied == last {
            self.ahead = Some(Writes::new());
        }
        match &mut self.ahead {
            Some(writes) => Ok(Some(fsm.speculate(command, writes)?)),
            None => Ok(None),
        }
    }

    /// For `lost-write`: sends the reply as soon as entry `index` is on the local disk.
    pub(super) fn respond_early(
        &mut self,
        index: u64,
        reply: Reply,
        responder: Responder<Applied>,
    ) {
        self.early.push((index, reply, responder));
    }

    /// For `lost-write`: records that the local log is durable up to `last`.
    pub(super) fn persisted(&mut self, last: u64) {
        let durable = self.early.extract_if(.., |(index, ..)| *index <= last);
        for (index, reply, responder) in durable {
            let _ = responder.send(Ok((reply, index)));
        }
    }

    /// For `lost-write`: delays the leader's append messages, preserving their order.
    pub(super) fn hold(&mut self, message: Message) -> Option<Message> {
        if self.drops(&message) {
            return None;
        }
        if !self.lost_write || message.get_msg_type() != MessageType::MsgAppend {
            return Some(message);
        }
        self.flush_at.get_or_insert_with(|| Instant::now() + HOLD);
        self.held.push(message);
        None
    }

    /// For `lost-write`: returns true if any messages are being delayed.
    pub(super) fn holds_messages(&self) -> bool {
        self.flush_at.is_some()
    }

    /// For `lost-write`: sends the delayed messages if they are due.
    pub(super) fn flush(&mut self, now: Instant, outbox: &dyn Outbox) {
        if self.flush_at.is_some_and(|at| now >= at) {
            self.flush_at = None;
            for message in self.held.drain(..) {
                outbox.send(message);
            }
        }
    }

    /// For `lost-write`: raises the read index so that reads on this leader see the writes that it has acknowledged.
    /// The bug then shows up as lost writes rather than stale reads.
    pub(super) fn read_index(&self, index: u64, node: &RawNode<RaftLog>) -> u64 {
        if self.lost_write {
            index.max(node.raft.raft_log.last_index())
        } else {
            index
        }
    }

    /// For `double-apply`: records the commit index from a heartbeat.
    pub(super) fn heartbeat(&mut self, commit: u64) {
        self.heartbeat_commit = self.heartbeat_commit.max(commit);
    }

    pub(super) fn lost_leadership(&mut self, committed: u64) {
        self.heartbeat_commit = self.heartbeat_commit.max(committed);
        self.held.clear();
        self.flush_at = None;
    }

    /// For `double-apply`: returns the entries that this new leader did not know to be committed.
    pub(super) fn elected(&self, node: &RawNode<RaftLog>) -> Result<Vec<Entry>, EngineError> {
        let log = &node.raft.raft_log;
        let first = (self.heartbeat_commit + 1).max(log.first_index());
        if !self.double_apply || first > log.last_index() {
            return Ok(Vec::new());
        }
        Ok(log.entries(first, u64::MAX, raft::GetEntriesContext::empty(false))?)
    }

    pub(super) fn fail_all(&mut self, refusal: &RequestRejection) {
        self.ahead = None;
        for (_, _, responder) in self.early.drain(..) {
            let _ = responder.send(Err(refusal.clone()));
        }
    }
}

pub(super) fn carries_append(command: &Command) -> bool {
    let is_append = |step: &Step| matches!(step.op, Some(step::Op::Rpush(_)));
    match &command.body {
        Some(command::Body::Single(step)) => is_append(step),
        Some(command::Body::Batch(batch)) => batch.steps.iter().any(is_append),
        _ => false,
    }
}
