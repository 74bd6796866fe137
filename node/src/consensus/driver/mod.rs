//! The main loop of the consensus thread. It drains the inbox, steps raft-rs, processes the resulting `Ready` and sends
//! responses.

mod apply;
mod keys;
mod membership;
mod ready;
mod rewrite;
mod snapshots;
mod transfer;

pub use membership::{Change, ChangeKind};
pub use transfer::TransferRequest;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};

use raft::eraftpb::{Entry, EntryType, Message, MessageType};
use raft::{Config, RawNode, ReadOnlyOption, SnapshotStatus, StateRole};
use tokio::sync::watch;

use super::handle::{Applied, Input, Responder};
use super::pending::{Proposals, Reads, Waiter};
use super::seeded::Seeded;
use super::{
    EngineError, Membership, Origin, Outbox, RaftLog, RequestRejection, Role, Status, logger,
};
use crate::bugs::{self, Bug};
use crate::clock;
use crate::encryption::Encryption;
use crate::entry::{self, Payload};
use crate::fsm::Fsm;
use crate::wire::Command;
use apply::APPLY_TIME_SLICE;
use keys::Keys;
use rewrite::RewriteJob;
use snapshots::Snapshots;
use transfer::Transfer;

const TICK: Duration = Duration::from_millis(10);
const HEARTBEAT_TICKS: usize = 6;
const ELECTION_TICKS: usize = 60;
const MESSAGE_BYTES: u64 = 1 << 20;
const INFLIGHT_MESSAGES: usize = 1_024;
/// The maximum number of inputs handled per log sync. This bounds the latency of the first input in a batch.
const GROUP: usize = 4_096;
/// The maximum number of missed ticks to process after a pause. The limit gives a resumed process time to hear from its
/// peers before it starts an election.
const MAX_CATCH_UP_TICKS: u32 = 3;
/// The interval at which the first member of a new cluster campaigns until a leader is elected.
const FIRST_CAMPAIGN: Duration = Duration::from_millis(30);

/// The inputs needed to create the consensus thread.
pub struct DriverSetup {
    /// This node's Raft ID.
    pub id: u64,
    /// The opened log.
    pub log: RaftLog,
    /// The opened state machine, which must not be behind the log's snapshot.
    pub fsm: Arc<Fsm>,
    /// This node's keys.
    pub encryption: Arc<Encryption>,
    /// The sink for outgoing messages.
    pub outbox: Arc<dyn Outbox>,
    /// The source of inputs.
    pub inbox: Receiver<Input>,
    /// The sending end of `inbox`, used by background threads.
    pub reports: SyncSender<Input>,
    /// Where the status is published.
    pub status: watch::Sender<Arc<Status>>,
    /// The number of applied entries between snapshots.
    pub snapshot_count: u64,
    /// Whether this node starts the first election of a new cluster.
    pub campaign_first: bool,
}

/// The consensus thread's state.
pub struct Driver {
    node: RawNode<RaftLog>,
    fsm: Arc<Fsm>,
    outbox: Arc<dyn Outbox>,
    membership: Arc<Membership>,
    applied: u64,
    /// Entries that are committed but not yet applied, in order.
    backlog: VecDeque<Entry>,
    /// Whether more of the backlog can be applied immediately.
    has_more_to_apply: bool,
    /// The time slice for applying entries. Always [`APPLY_TIME_SLICE`] except in tests.
    applies_for: Duration,
    /// Whether there are new entries that have not been written to the log yet.
    is_persisting: bool,
    encryption: Arc<Encryption>,
    keys: Keys,
    proposals: Proposals,
    snapshots: Snapshots,
    rewrite: Option<RewriteJob>,
    transfer: Option<Transfer>,
    seeded: Seeded,
    reads: Reads,
    inbox: Receiver<Input>,
    status: watch::Sender<Arc<Status>>,
    /// The term in which this node is the leader, as of the last leadership check. Pending requests belong to this
    /// term.
    leads: Option<u64>,
    first_campaign: Option<Instant>,
    /// The index of the snapshot being received, and the membership information that was sent with it.
    incoming: Option<(u64, Origin)>,
    last_contact: Option<Instant>,
    halted: bool,
}

impl Driver {
    /// Sets up raft-rs on an opened log and state machine.
    ///
    /// # Errors
    /// Fails on a disk error, or if raft-rs rejects the log.
    pub fn new(mut setup: DriverSetup) -> Result<Self, EngineError> {
        let applied = setup.fsm.applied()?;
        // Applied entries are known to be committed. Discard any higher commit index and relearn it from the leader.
        // Otherwise raft-rs would not let this node campaign if it had exited between committing and applying a
        // membership change.
        setup.log.set_commit(applied);
        let config = Config {
            id: setup.id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied,
            max_size_per_msg: MESSAGE_BYTES,
            max_inflight_msgs: INFLIGHT_MESSAGES,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            max_committed_size_per_ready: 16 * MESSAGE_BYTES,
            ..Config::default()
        };
        let membership = Arc::new(setup.log.membership().clone());
        let node = RawNode::new(&config, setup.log, &logger::logger())?;
        setup.outbox.set_peers(&membership.peers);
        Ok(Self {
            node,
            fsm: setup.fsm,
            outbox: setup.outbox,
            membership,
            applied,
            backlog: VecDeque::new(),
            has_more_to_apply: false,
            applies_for: APPLY_TIME_SLICE,
            is_persisting: false,
            encryption: setup.encryption,
            keys: Keys::default(),
            proposals: Proposals::default(),
            snapshots: Snapshots::new(setup.snapshot_count, setup.reports),
            rewrite: None,
            transfer: None,
            seeded: Seeded::new(applied),
            reads: Reads::default(),
            inbox: setup.inbox,
            status: setup.status,
            leads: None,
            first_campaign: setup.campaign_first.then(Instant::now),
            incoming: None,
            last_contact: None,
            halted: false,
        })
    }

    /// Runs until the inbox is closed.
    ///
    /// # Errors
    /// Any error is fatal to the node.
    pub fn run(mut self) -> Result<(), EngineError> {
        let outcome = self.run_loop();
        let refusal = if outcome.is_err() {
            RequestRejection::Closed
        } else {
            RequestRejection::LeadershipLost
        };
        self.end_waiting(&refusal);
        self.keys_end(&RequestRejection::Closed);
        self.serve_on_if_seeded(&outcome);
        outcome
    }

    fn run_loop(&mut self) -> Result<(), EngineError> {
        let mut next_tick = Instant::now() + TICK;
        loop {
            let idle = self.idle_ticks();
            let wait = if self.has_more_to_apply {
                Duration::ZERO
            } else {
                (next_tick + TICK * idle).saturating_duration_since(Instant::now())
            };
            let input = self.inbox.recv_timeout(wait);
            let now = Instant::now();
            for _ in 0..idle {
                if now >= next_tick {
                    self.node.tick();
                    next_tick += TICK;
                }
            }
            match input {
                Ok(input) => {
                    self.take(input)?;
                    for _ in 1..GROUP {
                        let Ok(input) = self.inbox.try_recv() else {
                            break;
                        };
                        self.take(input)?;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            let mut ticks = 0;
            while Instant::now() >= next_tick {
                if ticks == MAX_CATCH_UP_TICKS {
                    next_tick = Instant::now() + TICK;
                    break;
                }
                self.node.tick();
                next_tick += TICK;
                ticks += 1;
            }
            self.settle()?;
        }
    }

    /// Returns the number of upcoming ticks that would do nothing but advance counters. The thread can sleep through
    /// these ticks. Returns 0 if anything else is waiting on a timer.
    fn idle_ticks(&self) -> u32 {
        let waits = self.first_campaign.is_some()
            || self.transfer.is_some()
            || self.rewrite.is_some()
            || !self.backlog.is_empty()
            || self.keys.has_waiting()
            || self.seeded.holds_messages();
        if waits {
            return 0;
        }
        let raft = &self.node.raft;
        let election = |timeout: usize| timeout.saturating_sub(raft.election_elapsed);
        let next = if self.is_leader() {
            // A leader also checks its quorum once per election timeout.
            (raft.heartbeat_timeout() - raft.heartbeat_elapsed())
                .min(election(raft.election_timeout()))
        } else {
            // Sleep for at most one heartbeat interval. A process that is paused during the sleep then has time to hear
            // from its peers after it resumes, before it starts an election.
            election(raft.randomized_election_timeout()).min(HEARTBEAT_TICKS)
        };
        next.saturating_sub(1) as u32
    }

    /// Performs all work triggered by the most recent inputs.
    fn settle(&mut self) -> Result<(), EngineError> {
        let now = Instant::now();
        self.campaign_first(now)?;
        loop {
            self.follow_leadership()?;
            self.request_read_index();
            if !self.node.has_ready() {
                break;
            }
            self.handle_ready()?;
            self.reads.release(self.applied);
        }
        if !self.backlog.is_empty() {
            self.apply_backlog()?;
            self.report_applied();
            self.reads.release(self.applied);
        }
        self.register_self()?;
        self.settle_keys(now)?;
        if self.node.has_ready() {
            self.handle_ready()?;
            self.reads.release(self.applied);
        }
        self.seeded.flush(now, &*self.outbox);
        self.seeded.note_leader(&self.node);
        self.finish_transfer(now);
        self.continue_rewrite(now)?;
        self.snapshot_if_due()?;
        self.publish();
        Ok(())
    }

    fn take(&mut self, input: Input) -> Result<(), EngineError> {
        match input {
            Input::Step(message) => self.step(message),
            Input::Snapshot(message, origin) => {
                let index = message.get_snapshot().get_metadata().index;
                // Installing a snapshot must not block on the KMS, so drop the message. The leader will resend the
                // snapshot.
                if !self.fsm.snapshot_waits_for_kms(index) {
                    self.incoming = Some((index, origin));
                    self.step(message);
                }
            }
            Input::Propose(command, responder) => self.take_command(command, responder)?,
            Input::Keys(entry, responder) => self.take_keys(entry, responder),
            Input::RegisterSelf => self.keys.registers = true,
            Input::Rewrite(responder) => self.start_rewrite(responder),
            Input::Wake => {}
            Input::Read(responder) => {
                if self.is_leader() {
                    self.reads.push(responder);
                } else {
                    let _ = responder.send(Err(RequestRejection::NotLeader));
                }
            }
            Input::Change(change, responder) => self.propose_change(change, responder),
            Input::Transfer(request, responder) => self.start_transfer(&request, responder),
            Input::Unreachable(peer) => self.node.report_unreachable(peer),
            Input::SnapshotSent(peer, well) => {
                let status = if well {
                    SnapshotStatus::Finish
                } else {
                    SnapshotStatus::Failure
                };
                self.node.report_snapshot(peer, status);
            }
            Input::SnapshotWritten(outcome) => self.snapshot_written(outcome)?,
        }
        Ok(())
    }

    fn step(&mut self, message: Message) {
        if message.to != self.node.raft.id || self.seeded.drops(&message) {
            return;
        }
        if message.from == self.node.raft.leader_id {
            self.last_contact = Some(Instant::now());
        }
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            self.seeded.heartbeat(message.commit);
        }
        // raft-rs rejects messages from non-members. These errors need no handling.
        if let Err(error) = self.node.step(message) {
            tracing::debug!("raft message refused: {error}");
        }
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    fn propose(
        &mut self,
        mut command: Command,
        responder: Responder<Applied>,
    ) -> Result<(), EngineError> {
        command.time_ms = clock::now_ms();
        let last = self.node.raft.raft_log.last_index();
        let foreseen = self
            .seeded
            .dry_run(&command, &self.fsm, self.applied, last)?;
        let id = self.proposals.next_id();
        let data = entry::frame(id, &self.payload(&command)?);
        if self.node.propose(Vec::new(), data).is_err() {
            let _ = responder.send(Err(self.not_proposed()));
            return Ok(());
        }
        let index = self.node.raft.raft_log.last_index();
        if index.is_multiple_of(100) && bugs::acts(Bug::RefusedYetApplied) {
            let _ = responder.send(Err(RequestRejection::Refused("invalid request".to_owned())));
            return Ok(());
        }
        match foreseen {
            Some(reply) => self.seeded.respond_early(index, reply, responder),
            None => self.proposals.wait(id, index, Waiter::Command(responder)),
        }
        Ok(())
    }

    /// Returns the reason why raft-rs dropped a proposal.
    fn not_proposed(&self) -> RequestRejection {
        if self.node.raft.lead_transferee.is_some() {
            RequestRejection::TransferInProgress
        } else {
            RequestRejection::NotLeader
        }
    }

    /// Handles leadership changes. Fails all pending requests if this node is no longer the leader of the term in
    /// which they arrived.
    fn follow_leadership(&mut self) -> Result<(), EngineError> {
        let leads = self.is_leader().then_some(self.node.raft.term);
        if leads == self.leads {
            return Ok(());
        }
        if self.leads.is_some() {
            // Respond to committed proposals with their actual result before failing the other pending requests.
            if self.node.has_ready() {
                self.handle_ready()?;
            }
            self.end_waiting(&RequestRejection::LeadershipLost);
            self.keys_end(&RequestRejection::NotLeader);
            self.seeded
                .lost_leadership(self.node.raft.raft_log.committed);
        }
        self.leads = leads;
        if leads.is_some() {
            self.fsm.elected(self.node.raft.raft_log.last_index());
            self.keys_elected();
            self.propose_again()?;
        }
        Ok(())
    }

    /// For `double-apply`: proposes the commands at the tail of the log a second time.
    fn propose_again(&mut self) -> Result<(), EngineError> {
        for entry in self.seeded.elected(&self.node)? {
            if entry.get_entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
                continue;
            }
            if let Ok((_, Payload::Command(command))) = self.open(&self.fsm.keys(), &entry)
                && super::seeded::carries_append(&command)
            {
                let data = entry::frame(self.proposals.next_id(), &self.payload(&command)?);
                self.node.propose(Vec::new(), data)?;
            }
        }
        Ok(())
    }

    /// For `halted-serves`: parks the thread after a halt, which keeps the process alive.
    fn serve_on_if_seeded(&mut self, outcome: &Result<(), EngineError>) {
        if matches!(outcome, Err(EngineError::Halt { .. })) && bugs::acts(Bug::HaltedServes) {
            tracing::error!("halted");
            self.halted = true;
            self.publish();
            loop {
                std::thread::park();
            }
        }
    }

    fn end_waiting(&mut self, refusal: &RequestRejection) {
        self.proposals.fail_all(refusal);
        self.reads.fail_all(refusal);
        self.seeded.fail_all(refusal);
    }

    /// Requests a read index for the pending reads, but only once an entry of the current term is committed. Until
    /// then, a new leader does not know which writes earlier leaders acknowledged.
    fn request_read_index(&mut self) {
        if self.is_leader()
            && self.node.raft.commit_to_current_term()
            && let Some(context) = self.reads.next()
        {
            self.node.read_index(context);
        }
    }

    /// Campaigns immediately in a new cluster instead of waiting for an election timeout.
    fn campaign_first(&mut self, now: Instant) -> Result<(), EngineError> {
        if let Some(at) = self.first_campaign
            && now >= at
        {
            let raft = &self.node.raft;
            if raft.term > 1 || raft.leader_id != 0 {
                self.first_campaign = None;
            } else {
                self.first_campaign = Some(now + FIRST_CAMPAIGN);
                self.node.campaign()?;
            }
        }
        Ok(())
    }

    fn publish(&self) {
        let raft = &self.node.raft;
        let next = Status {
            id: raft.id,
            role: match raft.state {
                StateRole::Leader => Role::Leader,
                StateRole::Follower => Role::Follower,
                StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            },
            leader: raft.leader_id,
            term: raft.term,
            commit: raft.raft_log.committed,
            applied: self.applied,
            last_index: raft.raft_log.last_index(),
            snapshot_index: self.node.store().snapshot_index(),
            pending_change: raft.has_pending_conf(),
            membership: self.membership.clone(),
            last_contact: self.last_contact,
            halted: self.halted,
        };
        // Do not wake tasks if only a log index has changed. No task waits for that, and waking all of them would cost
        // more than processing the entry.
        self.status.send_if_modified(|status| {
            let should_wake = next.wakes(status);
            *status = Arc::new(next);
            should_wake
        });
    }
}

#[cfg(test)]
mod tests;
