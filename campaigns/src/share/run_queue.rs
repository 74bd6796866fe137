//! The archives of runs that wait for their upload. An archive that the share rejects never blocks another one.

use std::collections::VecDeque;

use keyquake_trials::TrialRecord;

use super::archive::RunPart;

/// An archive is set aside after this many failures. The share accepts the session between any two of them.
const FAILURES: u32 = 3;

pub struct PendingArchive {
    pub trial: TrialRecord,
    pub part: RunPart,
    failures: u32,
}

#[derive(Default)]
pub struct RunQueue {
    pending: VecDeque<PendingArchive>,
    rejected: Vec<PendingArchive>,
}

impl RunQueue {
    pub fn push(&mut self, trial: TrialRecord, part: RunPart) {
        self.pending.push_back(PendingArchive {
            trial,
            part,
            failures: 0,
        });
    }

    /// Removes the next archive: one that has not failed yet, and small results before large data.
    pub fn pop(&mut self) -> Option<PendingArchive> {
        let (position, _) = (self.pending.iter().enumerate())
            .min_by_key(|(_, one)| (one.failures, one.part == RunPart::Data))?;
        self.pending.remove(position)
    }

    /// Returns an archive whose upload failed to the queue, or sets it aside.
    pub fn failed(&mut self, mut archive: PendingArchive) {
        archive.failures += 1;
        if archive.failures < FAILURES {
            self.pending.push_back(archive);
        } else {
            self.rejected.push(archive);
        }
    }

    /// Gives each archive that was set aside one more attempt.
    pub fn retry_rejected(&mut self) {
        self.pending.extend(self.rejected.drain(..));
    }

    /// Returns the number of runs that are not completely uploaded yet, without those that were set aside.
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn rejected(&self) -> &[PendingArchive] {
        &self.rejected
    }
}
