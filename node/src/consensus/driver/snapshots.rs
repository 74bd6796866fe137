//! Writes snapshots of the local state on a background thread and then compacts the log.

use std::sync::mpsc::SyncSender;
use std::thread;

use raft::eraftpb::SnapshotMetadata;

use super::Driver;
use crate::bugs::{self, Bug};
use crate::consensus::EngineError;
use crate::consensus::handle::Input;
use crate::fsm::FsmError;

/// Tracks when a snapshot is due and whether one is being written.
pub(super) struct Snapshots {
    every: u64,
    reports: SyncSender<Input>,
    writing: bool,
    /// Whether to take a snapshot even if none is due. Set when a member is added, because the new member can only
    /// start from a snapshot that lists it as a member.
    pub(super) forced: bool,
}

impl Snapshots {
    pub(super) fn new(every: u64, reports: SyncSender<Input>) -> Self {
        Self {
            every,
            reports,
            writing: false,
            forced: false,
        }
    }
}

impl Driver {
    pub(super) fn snapshot_if_due(&mut self) -> Result<(), EngineError> {
        let snapshot_index = self.node.store().snapshot_index();
        if self.node.store().take_wanted() {
            self.snapshots.forced = true;
        }
        let since_snapshot = self.applied - snapshot_index;
        let due = since_snapshot >= self.snapshots.every || self.snapshots.forced;
        if !due || since_snapshot == 0 || !self.can_take_snapshot() {
            return Ok(());
        }
        let metadata = self.snapshot_metadata()?;
        self.snapshots.forced = false;
        self.snapshots.writing = true;
        self.seeded.snapshot_started();
        let (fsm, snapshot) = (self.fsm.clone(), self.fsm.snapshot());
        let reports = self.snapshots.reports.clone();
        thread::spawn(move || {
            // Sync the state too, because after a restart it must be at least as recent as the snapshot.
            let outcome = fsm
                .write_snapshot(&snapshot, metadata.index)
                .and_then(|()| {
                    if bugs::acts(Bug::SnapshotNotSynced) {
                        Ok(())
                    } else {
                        fsm.sync()
                    }
                })
                .map(|()| metadata);
            // A closed inbox means that the node is shutting down. The leftover file is harmless.
            let _ = reports.send(Input::SnapshotWritten(outcome));
        });
        Ok(())
    }

    /// Returns false while another snapshot is being written, or while the stored membership is ahead of the applied
    /// index, as it may be after a restart.
    pub(super) fn can_take_snapshot(&self) -> bool {
        !self.snapshots.writing && self.membership.index <= self.applied
    }

    /// Returns the metadata of a snapshot at the applied index.
    pub(super) fn snapshot_metadata(&self) -> Result<SnapshotMetadata, EngineError> {
        let mut metadata = SnapshotMetadata {
            index: self.applied,
            term: self.node.raft.raft_log.term(self.applied)?,
            ..SnapshotMetadata::default()
        };
        metadata.set_conf_state(self.membership.state.clone());
        Ok(metadata)
    }

    pub(super) fn snapshot_written(
        &mut self,
        outcome: Result<SnapshotMetadata, FsmError>,
    ) -> Result<(), EngineError> {
        self.snapshots.writing = false;
        let metadata = outcome?;
        let index = metadata.index;
        self.node.mut_store().compact(metadata)?;
        let needed = self.node.store().snapshot_index();
        self.fsm.files().prune(needed).map_err(FsmError::from)?;
        tracing::debug!(index, "snapshot written, log cut");
        Ok(())
    }
}
