//! A model of a file system journal, which orders changes and commits a prefix of them at a time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::file_system::FileSystem;
use crate::lock::lock;

/// The granularity of modification times at 100 Hz, the lowest tick rate that Linux supports.
const TICK: Duration = Duration::from_millis(10);

/// Numbers the changes, starting at 1, and tracks how many of them are committed.
#[derive(Debug, Default)]
pub struct Journal {
    latest: AtomicU64,
    written: Mutex<Written>,
}

/// Tracks how far the journal is guaranteed to be committed, either by syncs or because enough time has passed.
#[derive(Debug, Default)]
struct Written {
    by_syncs: u64,
    /// Indexed like [`FileSystem::ALL`].
    by_time: [Commits; FileSystem::ALL.len()],
    /// The time of the latest change.
    changed: Option<Instant>,
}

/// The periodic commits of one file system.
#[derive(Debug, Default)]
struct Commits {
    until: u64,
    /// The sequence number of a past change, and a time by which it had been made.
    earlier: Option<(u64, Instant)>,
}

impl Journal {
    /// Adds a change and returns its sequence number.
    pub fn add(&self) -> u64 {
        let mut written = lock(&self.written);
        self.write_old(&mut written);
        written.changed = Some(Instant::now());
        self.latest.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub fn latest(&self) -> u64 {
        self.latest.load(Ordering::SeqCst)
    }

    /// Records a sync that commits all changes up to `until`.
    pub fn write(&self, until: u64) {
        let mut written = lock(&self.written);
        written.by_syncs = written.by_syncs.max(until);
    }

    /// Returns the latest change that is guaranteed to be committed.
    pub fn written(&self, file_system: FileSystem) -> u64 {
        let mut written = lock(&self.written);
        self.write_old(&mut written);
        let by_syncs = if file_system.syncs_journal() {
            written.by_syncs
        } else {
            0
        };
        written.by_time[file_system as usize].until.max(by_syncs)
    }

    /// Returns the latest change that is old enough to be committed without a sync, on every file system.
    pub fn written_by_time(&self) -> u64 {
        let mut written = lock(&self.written);
        self.write_old(&mut written);
        written
            .by_time
            .iter()
            .map(|commits| commits.until)
            .min()
            .unwrap_or_default()
    }

    fn write_old(&self, written: &mut Written) {
        let (latest, now) = (self.latest(), Instant::now());
        for (commits, file_system) in written.by_time.iter_mut().zip(FileSystem::ALL) {
            let is_old =
                |at: Instant| now.saturating_duration_since(at) > file_system.commits_within();
            if written.changed.is_some_and(is_old) {
                commits.until = latest;
            }
            if let Some((change, _)) = commits.earlier.take_if(|(_, at)| is_old(*at)) {
                commits.until = commits.until.max(change);
            }
            commits.earlier.get_or_insert((latest, now));
        }
    }
}

/// The sequence numbers of the latest changes to one file or directory. Syncing it commits the journal up to these
/// changes.
#[derive(Debug, Default)]
pub struct LatestChanges {
    /// The latest change of any kind.
    any: u64,
    /// The latest change to the file's size or block allocation. `fdatasync` commits the journal only up to this
    /// change.
    data: u64,
    /// When the modification time was last updated.
    noted: Option<Instant>,
    has_new_names: bool,
}

impl LatestChanges {
    /// Records a change of attributes.
    pub fn attributes(&mut self, journal: &Journal) {
        self.any = journal.latest();
    }

    /// Records a change to directory entries, such as a rename.
    pub fn names(&mut self, journal: &Journal) {
        self.attributes(journal);
        self.has_new_names = true;
    }

    /// Records a change of size or block allocation.
    pub fn data(&mut self, journal: &Journal) {
        self.attributes(journal);
        self.data = self.any;
    }

    /// Records a write, which updates the file's modification time at most once per [`TICK`].
    pub fn written(&mut self, journal: &Journal) {
        let now = Instant::now();
        if self.noted.is_none_or(|noted| now - noted > TICK) {
            self.noted = Some(now);
            self.attributes(journal);
        }
    }

    /// Returns the change up to which a sync commits the journal. `fdatasync` commits fewer changes than `fsync`.
    pub fn needed(&self, data_only: bool) -> u64 {
        if data_only { self.data } else { self.any }
    }

    /// Records a sync. Returns whether [`Self::names`] has recorded a change to directory entries since the previous
    /// sync.
    pub fn synced(&mut self) -> bool {
        std::mem::take(&mut self.has_new_names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_system_commits_at_its_own_interval() {
        for (age_s, expected) in [(1, [0, 0, 0]), (15, [1, 0, 0]), (32, [1, 1, 1])] {
            let journal = Journal::default();
            journal.add();
            lock(&journal.written).changed = Instant::now().checked_sub(Duration::from_secs(age_s));
            assert_eq!(FileSystem::ALL.map(|one| journal.written(one)), expected);
        }
    }
}
