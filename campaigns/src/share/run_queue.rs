//! The queue of run archives that are waiting to be uploaded. An archive that the share rejects never blocks the
//! others.

use std::collections::VecDeque;

use keyquake_trials::TrialRecord;

use super::archive::RunPart;

/// The number of failed uploads after which an archive is no longer retried. An outage of the shared results location
/// uses up only one attempt, because archives are not retried until the shard's status can be uploaded again.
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

    /// Removes and returns the next archive. Archives that have not failed yet come first, and small result archives
    /// come before large data archives.
    pub fn pop(&mut self) -> Option<PendingArchive> {
        let (position, _) = (self.pending.iter().enumerate())
            .min_by_key(|(_, one)| (one.failures, one.part == RunPart::Data))?;
        self.pending.remove(position)
    }

    /// Requeues an archive whose upload failed, or marks it as rejected after `FAILURES` failures.
    pub fn failed(&mut self, mut archive: PendingArchive) {
        archive.failures += 1;
        if archive.failures < FAILURES {
            self.pending.push_back(archive);
        } else {
            self.rejected.push(archive);
        }
    }

    /// Gives each rejected archive one more attempt.
    pub fn retry_rejected(&mut self) {
        self.pending.extend(self.rejected.drain(..));
    }

    /// Returns the number of runs that are not completely uploaded yet, excluding rejected archives.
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
