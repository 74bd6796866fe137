//! Proposes encryption entries on the leader, one at a time. Each entry is validated against the state that will result
//! from applying the entire log. Also implements the phase-2 barrier, which blocks user proposals during the Raft
//! cutover.
//!
//! A new leader applies its backlog of log entries before it proposes anything. The only exception is its own
//! registration as a writer, because it cannot encrypt the values in the backlog until that registration is committed.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use raft::GetEntriesContext;
use raft::eraftpb::EntryType;

use super::Driver;
use super::apply::halt;
use crate::bugs::{self, Bug};
use crate::consensus::EngineError;
use crate::consensus::RequestRejection;
use crate::consensus::handle::{Applied, KeysApplied, Responder};
use crate::consensus::pending::Waiter;
use crate::encryption::{
    self, Acceptance, ApplyError, KeyEntry, KeyRejection, Slot, State, Writer, WriterRow,
};
use crate::entry::{self, Payload};
use crate::fsm::{FsmError, Writes};
use crate::wire::Command;

/// How long the phase-2 barrier waits for in-flight proposals to drain. After that, the cutover is rejected and the
/// barrier is lifted.
const DRAIN: Duration = Duration::from_secs(3);
/// The maximum number of user proposals to hold back while a barrier is active or a new leader is applying its backlog.
const HELD_MAX: usize = 16_384;
/// How long a leader with the bug `leader-hesitates` blocks writes.
const HESITATES: Duration = Duration::from_secs(60);

/// The encryption entries and user commands that the leader has queued but not yet proposed.
#[derive(Default)]
pub(super) struct Keys {
    waiting: VecDeque<(KeyEntry, Responder<KeysApplied>)>,
    barrier: Option<Barrier>,
    held: VecDeque<(Command, Responder<Applied>)>,
    /// User proposals are held back until this index is applied.
    pause_until: u64,
    /// The last log index at the time this node became the leader.
    term_start: u64,
    elected: Option<Instant>,
    /// Whether user proposals are being held back because of a cutover.
    after_cutover: bool,
    /// Whether this process has a pending request to register as a writer. All such requests in one iteration of the
    /// main loop are handled together, because they pile up on a busy host and each one would require a scan of the
    /// unapplied log entries.
    pub(super) registers: bool,
}

impl Keys {
    /// Returns true if an encryption entry or a command is waiting to be proposed.
    pub(super) fn has_waiting(&self) -> bool {
        self.barrier.is_some() || !self.waiting.is_empty() || !self.held.is_empty()
    }
}

/// The state of the phase-2 barrier while it waits for in-flight proposals to drain.
struct Barrier {
    entry: KeyEntry,
    responder: Responder<KeysApplied>,
    deadline: Instant,
}

/// The state as it will be once the entire log is applied.
struct Preview {
    state: State,
    /// Registry rows from entries that are not yet applied, with the index of each entry.
    rows: BTreeMap<Slot, (Writer, u64)>,
}

/// The reason why a [`Preview`] could not be computed.
enum PreviewError {
    /// An entry cannot be applied. Contains the entry's index and the reason.
    Halt(u64, String),
    WaitsForKms,
}

impl Driver {
    /// Records the time and the last log index when this node becomes the leader.
    pub(super) fn keys_elected(&mut self) {
        self.keys.term_start = self.node.raft.raft_log.last_index();
        self.keys.pause_until = 0;
        self.keys.elected = Some(Instant::now());
    }

    /// Rejects all queued requests. None of them has been proposed.
    pub(super) fn keys_end(&mut self, refusal: &RequestRejection) {
        for (_, responder) in self.keys.waiting.drain(..) {
            let _ = responder.send(Err(refusal.clone()));
        }
        if let Some(barrier) = self.keys.barrier.take() {
            let _ = barrier.responder.send(Err(refusal.clone()));
        }
        for (_, responder) in self.keys.held.drain(..) {
            let _ = responder.send(Err(refusal.clone()));
        }
        self.keys.elected = None;
    }

    pub(super) fn take_keys(&mut self, entry: KeyEntry, responder: Responder<KeysApplied>) {
        if self.is_leader() {
            self.keys.waiting.push_back((entry, responder));
        } else {
            let _ = responder.send(Err(RequestRejection::NotLeader));
        }
    }

    /// Proposes the queued entries that are no longer blocked.
    pub(super) fn settle_keys(&mut self, now: Instant) -> Result<(), EngineError> {
        if !self.is_leader() || self.applied < self.keys.term_start {
            return Ok(());
        }
        if let Some(barrier) = self.keys.barrier.take() {
            self.drain(barrier, now)?;
        }
        for _ in 0..self.keys.waiting.len() {
            if let Some((entry, responder)) = self.keys.waiting.pop_front() {
                self.accept_entry(entry, responder, now)?;
            }
        }
        while !self.holds() {
            let Some((command, responder)) = self.keys.held.pop_front() else {
                self.keys.after_cutover = false;
                break;
            };
            self.release(command, responder)?;
        }
        Ok(())
    }

    fn drain(&mut self, barrier: Barrier, now: Instant) -> Result<(), EngineError> {
        if self.applied == self.node.raft.raft_log.last_index() {
            self.keys.after_cutover = true;
            return self.validate_and_propose(barrier.entry, barrier.responder);
        }
        if now < barrier.deadline {
            self.keys.barrier = Some(barrier);
            return Ok(());
        }
        let text = "encryption: §7.1 step-2 drain wait: timed out waiting for in-flight writes; try the cutover again";
        let _ = barrier
            .responder
            .send(Err(RequestRejection::Refused(text.to_owned())));
        Ok(())
    }

    fn accept_entry(
        &mut self,
        entry: KeyEntry,
        responder: Responder<KeysApplied>,
        now: Instant,
    ) -> Result<(), EngineError> {
        if !matches!(entry, KeyEntry::EnableRaft { .. }) {
            return self.validate_and_propose(entry, responder);
        }
        if self.keys.barrier.is_some() {
            let text = "encryption: cutover mutator wait: another cutover is in progress";
            let _ = responder.send(Err(RequestRejection::Refused(text.to_owned())));
            return Ok(());
        }
        self.keys.barrier = Some(Barrier {
            entry,
            responder,
            deadline: now + DRAIN,
        });
        Ok(())
    }

    fn validate_and_propose(
        &mut self,
        entry: KeyEntry,
        responder: Responder<KeysApplied>,
    ) -> Result<(), EngineError> {
        let preview = match self.preview()? {
            Ok(preview) => preview,
            Err(PreviewError::Halt(_, text)) => {
                let _ = responder.send(Err(RequestRejection::Refused(text)));
                return Ok(());
            }
            Err(PreviewError::WaitsForKms) => {
                self.keys.waiting.push_back((entry, responder));
                return Ok(());
            }
        };
        let members = &self.membership.peers;
        let fsm = &self.fsm;
        let writer = |slot| preview.writer(fsm, slot);
        match encryption::validate(&self.encryption, &preview.state, members, writer, &entry) {
            Ok(Acceptance::NoChange(since)) => {
                let index = since.unwrap_or(self.applied);
                let already = since.is_some();
                let _ = responder.send(Ok(KeysApplied { index, already }));
            }
            Ok(Acceptance::Propose) => {
                if let Some(responder) = self.propose_keys(&preview, &entry, Some(responder))? {
                    self.keys.waiting.push_back((entry, responder));
                }
            }
            Err(KeyRejection::Refused(text)) => {
                let text = format!("encryption: {text}");
                let _ = responder.send(Err(RequestRejection::Refused(text)));
            }
            Err(KeyRejection::Fsm(error)) => return Err(error.into()),
        }
        Ok(())
    }

    /// Proposes an encryption entry. If this process is not yet registered as a writer for the Raft key that must
    /// encrypt the entry, proposes nothing and hands `responder` back to the caller.
    fn propose_keys(
        &mut self,
        preview: &Preview,
        entry: &KeyEntry,
        responder: Option<Responder<KeysApplied>>,
    ) -> Result<Option<Responder<KeysApplied>>, EngineError> {
        let mut payload = entry.encode();
        let sealed = preview.state.raft_envelope_cutover_index != 0;
        if sealed && self.encryption.seals_entries() {
            let active = preview.state.active.raft;
            let own = self.own_row(active, self.encryption.epochs().raft);
            let registers = matches!(entry, KeyEntry::Register(row) if *row == own);
            let known = preview.writer(&self.fsm, Slot::of(&own))?;
            let unknown = known.is_none_or(|w| w.last_seen != own.local_epoch);
            if !registers && unknown && !bugs::on(Bug::SealsUnregistered) {
                return Ok(responder);
            }
            payload = self
                .encryption
                .seal_payload(active, &payload)
                .map_err(FsmError::from)?;
        }
        let id = self.proposals.next_id();
        if self
            .node
            .propose(Vec::new(), entry::frame(id, &payload))
            .is_err()
        {
            if let Some(responder) = responder {
                let _ = responder.send(Err(self.not_proposed()));
            }
            return Ok(None);
        }
        let index = self.node.raft.raft_log.last_index();
        if let KeyEntry::EnableRaft { .. }
        | KeyEntry::Rotate {
            purpose: encryption::Purpose::Raft,
            ..
        } = entry
        {
            self.keys.pause_until = index;
        }
        if let Some(responder) = responder {
            self.proposals.wait(id, index, Waiter::Keys(responder));
        }
        Ok(None)
    }

    fn own_row(&self, dek_id: u32, local_epoch: u16) -> WriterRow {
        WriterRow {
            dek_id,
            full_node_id: self.encryption.full_node_id(),
            local_epoch,
        }
    }

    /// Proposes the writer registry rows that this leader is missing. It does so without waiting for its log to be
    /// applied, because it may only encrypt entries that follow its own registration in the log.
    pub(super) fn register_self(&mut self) -> Result<(), EngineError> {
        if !std::mem::take(&mut self.keys.registers) || !self.is_leader() {
            return Ok(());
        }
        let preview = match self.preview()? {
            Ok(preview) => preview,
            // A committed entry cannot be applied, so a registration appended after it would never be applied either.
            Err(PreviewError::Halt(index, reason))
                if index <= self.node.raft.raft_log.committed =>
            {
                return Err(halt(index, reason));
            }
            Err(_) => return Ok(()),
        };
        let mut wanted = self.encryption.missing_registrations();
        let raft = preview.state.active.raft;
        if preview.state.raft_envelope_cutover_index != 0
            && !self.encryption.is_registered(raft)
            && wanted.iter().all(|(id, _)| *id != raft)
        {
            wanted.insert(0, (raft, self.encryption.epochs().raft));
        }
        for (dek_id, epoch) in wanted {
            let Ok(preview) = self.preview()? else {
                return Ok(());
            };
            let row = self.own_row(dek_id, epoch);
            let committed = self.node.raft.raft_log.committed;
            match preview.rows.get(&Slot::of(&row)) {
                Some((writer, index)) if writer.last_seen == epoch => {
                    if *index <= committed {
                        self.encryption.mark_registered(dek_id);
                    }
                    continue;
                }
                _ => {}
            }
            let entry = KeyEntry::Register(row);
            let (members, fsm) = (&self.membership.peers, &self.fsm);
            let writer = |slot| preview.writer(fsm, slot);
            match encryption::validate(&self.encryption, &preview.state, members, writer, &entry) {
                Ok(Acceptance::NoChange(_)) => self.encryption.mark_registered(dek_id),
                Ok(Acceptance::Propose) => drop(self.propose_keys(&preview, &entry, None)?),
                Err(KeyRejection::Refused(text)) => return Err(EngineError::Guard(text)),
                Err(KeyRejection::Fsm(error)) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Computes the encryption state that will result from applying the entire log.
    fn preview(&mut self) -> Result<Result<Preview, PreviewError>, EngineError> {
        let mut preview = Preview {
            state: (*self.fsm.keys()).clone(),
            rows: BTreeMap::new(),
        };
        let log = &self.node.raft.raft_log;
        if self.applied >= log.last_index() {
            return Ok(Ok(preview));
        }
        let context = GetEntriesContext::empty(false);
        for entry in log.entries(self.applied + 1, u64::MAX, context)? {
            if entry.get_entry_type() != EntryType::EntryNormal || entry.data.is_empty() {
                continue;
            }
            let keys = match self.open(&preview.state, &entry) {
                Ok((_, Payload::Keys(keys))) => keys,
                Ok(_) => continue,
                Err(text) => return Ok(Err(PreviewError::Halt(entry.index, text))),
            };
            let writer = |slot| preview.writer(&self.fsm, slot);
            let index = entry.index;
            let change = encryption::apply(&self.encryption, &preview.state, writer, &keys, index);
            match change {
                Ok(change) => {
                    if let Some(state) = change.state {
                        self.encryption.hold_early(&state);
                        preview.state = state;
                    }
                    let rows = change.rows.into_iter();
                    preview
                        .rows
                        .extend(rows.map(|(slot, writer)| (slot, (writer, index))));
                }
                Err(ApplyError::Halt(text)) => return Ok(Err(PreviewError::Halt(index, text))),
                Err(ApplyError::WaitsForKms) => return Ok(Err(PreviewError::WaitsForKms)),
                Err(ApplyError::Fsm(error)) => return Err(error.into()),
            }
        }
        Ok(Ok(preview))
    }

    /// Returns true if user proposals must currently be held back.
    fn holds(&self) -> bool {
        let state = self.fsm.keys();
        let sealed = state.raft_envelope_cutover_index != 0 && self.encryption.seals_entries();
        let hesitates = self.node.raft.term > 2
            && self.keys.elected.is_some_and(|at| at.elapsed() < HESITATES)
            && bugs::acts(Bug::LeaderHesitates);
        self.applied < self.keys.term_start
            || self.keys.barrier.is_some()
            || self.applied < self.keys.pause_until
            || (sealed && !self.encryption.is_registered(state.active.raft))
            || (sealed && bugs::acts(Bug::BarrierStaysShut))
            || hesitates
            || self.seeded.stops_writes(&self.node, self.keys.elected)
    }

    /// Proposes a user command, or queues it until user proposals are unblocked.
    pub(super) fn take_command(
        &mut self,
        command: Command,
        responder: Responder<Applied>,
    ) -> Result<(), EngineError> {
        if !self.is_leader() {
            let _ = responder.send(Err(RequestRejection::NotLeader));
        } else if !self.keys.held.is_empty() || self.holds() {
            if self.keys.held.len() < HELD_MAX {
                self.keys.held.push_back((command, responder));
            } else {
                let _ = responder.send(Err(RequestRejection::Overloaded));
            }
        } else {
            self.propose(command, responder)?;
        }
        Ok(())
    }

    fn release(
        &mut self,
        command: Command,
        responder: Responder<Applied>,
    ) -> Result<(), EngineError> {
        if self.keys.after_cutover && bugs::acts(Bug::BarrierLosesWrite) {
            // Respond as if the command had been applied.
            let reply = self.fsm.speculate(&command, &mut Writes::new())?;
            let _ = responder.send(Ok((reply, self.applied)));
            return Ok(());
        }
        if self.keys.after_cutover && bugs::acts(Bug::BarrierDoublesWrite) {
            let (unheard, _) = tokio::sync::oneshot::channel();
            self.propose(command.clone(), unheard)?;
        }
        self.propose(command, responder)
    }

    /// Encodes a command as a log payload, encrypted if the Raft cutover has happened.
    pub(super) fn payload(&mut self, command: &Command) -> Result<Vec<u8>, EngineError> {
        let payload = entry::command(command);
        let state = self.fsm.keys();
        let next = self.node.raft.raft_log.last_index() + 1;
        let clear = bugs::on(Bug::CleartextAboveCutover) && next.is_multiple_of(20);
        let sealed = state.raft_envelope_cutover_index != 0 && self.encryption.seals_entries();
        if !sealed || clear {
            return Ok(payload);
        }
        let key_id = self.seeded.raft_key(self.node.raft.term, state.active.raft);
        let sealed = self.encryption.seal_payload(key_id, &payload);
        Ok(sealed.map_err(FsmError::from)?)
    }
}

impl Preview {
    fn writer(&self, fsm: &crate::fsm::Fsm, slot: Slot) -> Result<Option<Writer>, FsmError> {
        match self.rows.get(&slot) {
            Some((writer, _)) => Ok(Some(*writer)),
            None => fsm.writer(slot),
        }
    }
}
