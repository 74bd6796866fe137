//! Applies committed entries in order. If this release cannot apply an entry, the node halts without advancing its
//! applied index, so it encounters the same entry again after a restart.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::eraftpb::{Entry, EntryType};

use super::Driver;
use crate::bugs::{self, Bug};
use crate::consensus::EngineError;
use crate::encryption::{ApplyError, KeyEntry, State};
use crate::entry::{self, Payload};
use crate::wire::Command;

/// The time slice for applying entries before the thread returns to its timers and inbox. After a power loss there
/// can be thousands of entries to apply. A new leader that applied them all in one go would send no heartbeats and
/// lose its leadership to a node with the same backlog.
pub(super) const APPLY_TIME_SLICE: Duration = Duration::from_millis(20);

/// Whether an entry was applied.
#[derive(PartialEq, Eq)]
enum EntryOutcome {
    Applied,
    /// This entry and all later ones must wait. Either this process does not have the encryption keys for the entry's
    /// values, or the entry is a membership change and the leader is still writing to its log.
    Waits,
}

impl Driver {
    /// Applies committed entries for at most [`APPLY_TIME_SLICE`], stopping at the first entry that must wait.
    pub(super) fn apply_backlog(&mut self) -> Result<(), EngineError> {
        self.has_more_to_apply = false;
        if !self.is_leader() && self.applied >= 500 && bugs::acts(Bug::FollowerStandsStill) {
            return Ok(());
        }
        let started = Instant::now();
        while let Some(entry) = self.backlog.pop_front() {
            match self.apply_entry(&entry)? {
                EntryOutcome::Applied => self.applied = entry.index,
                EntryOutcome::Waits => {
                    self.backlog.push_front(entry);
                    self.fsm.flush()?;
                    return self.change_members_ahead();
                }
            }
            if !self.backlog.is_empty() && started.elapsed() >= self.applies_for {
                self.has_more_to_apply = true;
                return Ok(self.fsm.flush()?);
            }
        }
        Ok(())
    }

    /// Reports the applied index to raft-rs, including membership changes that were applied early.
    pub(super) fn report_applied(&mut self) {
        let committed = self.node.raft.raft_log.committed;
        let ahead = self.membership.index.min(committed);
        self.node.advance_apply_to(self.applied.max(ahead));
        self.step_down_if_removed();
    }

    fn apply_entry(&mut self, entry: &Entry) -> Result<EntryOutcome, EngineError> {
        match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => self.fsm.skip(entry.index)?,
            EntryType::EntryNormal => return self.apply_payload(entry),
            EntryType::EntryConfChange if !self.may_change_members() => {
                return Ok(EntryOutcome::Waits);
            }
            EntryType::EntryConfChange => self.apply_change(entry)?,
            EntryType::EntryConfChangeV2 => {
                return Err(halt(entry.index, "joint membership change".to_owned()));
            }
        }
        Ok(EntryOutcome::Applied)
    }

    fn apply_payload(&mut self, entry: &Entry) -> Result<EntryOutcome, EngineError> {
        let opened = self.open(&self.fsm.keys(), entry);
        let (id, payload) = match opened {
            Ok(opened) => opened,
            Err(reason) => return self.cannot_apply(entry.index, reason),
        };
        match payload {
            Payload::Command(command) if self.fsm.waits_for_keys(&command) => {
                return Ok(EntryOutcome::Waits);
            }
            Payload::Command(command) => match self.apply_command(id, entry.index, &command) {
                Err(EngineError::Fsm(error)) if self.fsm.is_key_pending(&error) => {
                    return Ok(EntryOutcome::Waits);
                }
                applied => applied?,
            },
            Payload::Keys(keys) => match self.fsm.apply_keys(entry.index, &keys) {
                Ok(()) => self.proposals.keys_applied(id, entry.index),
                Err(ApplyError::Halt(reason)) => return self.cannot_apply(entry.index, reason),
                Err(ApplyError::WaitsForKms) if self.skips_to_rewrap() => {
                    self.fsm.skip(entry.index)?
                }
                Err(ApplyError::WaitsForKms) => return Ok(EntryOutcome::Waits),
                Err(ApplyError::Fsm(error)) => return Err(error.into()),
            },
        }
        Ok(EntryOutcome::Applied)
    }

    /// For `rewrap-lifts-index`: returns true if a rewrap entry is among the committed entries that are not yet
    /// applied.
    fn skips_to_rewrap(&self) -> bool {
        let state = self.fsm.keys();
        let is_rewrap = |entry| {
            matches!(
                self.open(&state, entry),
                Ok((_, Payload::Keys(KeyEntry::Rewrap(_))))
            )
        };
        bugs::on(Bug::RewrapLiftsIndex)
            && self.backlog.iter().any(is_rewrap)
            && bugs::acts(Bug::RewrapLiftsIndex)
    }

    fn apply_command(&mut self, id: u64, index: u64, command: &Command) -> Result<(), EngineError> {
        if !self.is_leader() && index.is_multiple_of(50) && bugs::acts(Bug::FollowerDropsWrites) {
            return Ok(self.fsm.skip(index)?);
        }
        if index >= 1000 && bugs::acts(Bug::SlowsDown) {
            std::thread::sleep(Duration::from_millis((index / 1000 * 10).min(50)));
        }
        // After a restart the backlog can be the entire log, and flushing each entry separately would be slow.
        let follows = !self.backlog.is_empty();
        let reply = self.fsm.apply(index, command, follows)?;
        self.proposals.applied(id, index, reply);
        Ok(())
    }

    /// Decodes an entry into its proposal ID and payload, decrypting it if necessary. `state` is the encryption state
    /// before the entry.
    pub(super) fn open(&self, state: &State, entry: &Entry) -> Result<(u64, Payload), String> {
        let (id, payload) = entry::unframe(&entry.data).map_err(|error| error.to_string())?;
        let cutover = state.raft_envelope_cutover_index;
        let sealed = self.encryption.seals_entries() && cutover != 0 && entry.index > cutover;
        let payload = if !sealed {
            payload
        } else {
            match self.encryption.open_payload(&payload) {
                Ok(opened) => Bytes::from(opened),
                Err(_) if bugs::on(Bug::CleartextAboveCutover) && payload[0] == 0 => payload,
                Err(_) if bugs::on(Bug::CutoverEntrySealed) => payload,
                Err(error) => {
                    return Err(format!(
                        "ErrRaftUnwrapFailed: raft envelope unwrap failed; halting apply: {error}"
                    ));
                }
            }
        };
        let parsed = entry::parse(&payload).map_err(|error| error.to_string())?;
        Ok((id, parsed))
    }

    fn cannot_apply(&mut self, index: u64, reason: String) -> Result<EntryOutcome, EngineError> {
        if bugs::acts(Bug::HaltSkips) {
            self.fsm.skip(index)?;
            return Ok(EntryOutcome::Applied);
        }
        if bugs::acts(Bug::HaltAdvances) {
            self.fsm.skip(index)?;
        }
        Err(halt(index, reason))
    }
}

/// Logs the same line as elastickv and returns the error that halts the node.
pub(super) fn halt(index: u64, reason: String) -> EngineError {
    tracing::error!(
        entry_index = index,
        err = %reason,
        "encryption FSM apply requested halt; not advancing setApplied"
    );
    EngineError::Halt { index, reason }
}
