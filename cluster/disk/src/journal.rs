//! The journal of a file system: it holds changes in their order, and is written in parts.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::file_system::FileSystem;
use crate::lock::lock;

/// ext4 writes its journal 5 s after the first change that is missing there (`commit=5`), and
/// rounds that up.
const WRITTEN_WITHIN: Duration = Duration::from_secs(6);
/// The interval at which a file system updates the time of the last write: with 100 ticks a second,
/// the fewest that Linux has.
const TICK: Duration = Duration::from_millis(10);

/// The numbers of the changes in the journal, from 1, and how far it is written.
#[derive(Debug, Default)]
pub struct Journal {
    latest: AtomicU64,
    written: Mutex<Written>,
}

/// The last changes that are certainly on the disk.
#[derive(Debug, Default)]
struct Written {
    by_syncs: u64,
    by_time: u64,
    /// A change that was the latest one at that time.
    earlier: Option<(u64, Instant)>,
    /// The time of the latest change.
    changed: Option<Instant>,
}

fn is_old(at: Instant) -> bool {
    at.elapsed() > WRITTEN_WITHIN
}

impl Journal {
    /// Adds a change; returns its number.
    pub fn add(&self) -> u64 {
        let mut written = lock(&self.written);
        self.write_old(&mut written);
        written.changed = Some(Instant::now());
        self.latest.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub fn latest(&self) -> u64 {
        self.latest.load(Ordering::SeqCst)
    }

    /// Notes a sync that writes all changes until this one.
    pub fn write(&self, until: u64) {
        let mut written = lock(&self.written);
        written.by_syncs = written.by_syncs.max(until);
    }

    /// The last change that is certainly on the disk.
    pub fn written(&self, file_system: FileSystem) -> u64 {
        let by_time = self.written_by_time();
        match file_system.syncs_journal() {
            true => by_time.max(lock(&self.written).by_syncs),
            false => by_time,
        }
    }

    /// The last change that is on the disk without any sync.
    pub fn written_by_time(&self) -> u64 {
        let mut written = lock(&self.written);
        self.write_old(&mut written);
        written.by_time
    }

    fn write_old(&self, written: &mut Written) {
        let latest = self.latest();
        if written.changed.is_some_and(is_old) {
            written.by_time = latest;
        }
        match written.earlier {
            Some((_, at)) if !is_old(at) => return,
            Some((change, _)) => written.by_time = written.by_time.max(change),
            None => {}
        }
        written.earlier = Some((latest, Instant::now()));
    }
}

/// The numbers of the latest changes of one file or folder in the journal. A sync writes the
/// journal until there.
#[derive(Debug, Default)]
pub struct LatestChanges {
    /// The latest change of any kind.
    any: u64,
    /// The latest change that the file's data needs.
    data: u64,
    /// When the time of a write was last updated.
    noted: Option<Instant>,
    has_new_names: bool,
}

impl LatestChanges {
    /// Call after a change of attributes.
    pub fn attributes(&mut self, journal: &Journal) {
        self.any = journal.latest();
    }

    /// Call after a change of names.
    pub fn names(&mut self, journal: &Journal) {
        self.attributes(journal);
        self.has_new_names = true;
    }

    /// Call after a change of size or blocks.
    pub fn data(&mut self, journal: &Journal) {
        self.attributes(journal);
        self.data = self.any;
    }

    /// Call after each write.
    pub fn written(&mut self, journal: &Journal) {
        let now = Instant::now();
        if self.noted.is_none_or(|noted| now - noted > TICK) {
            self.noted = Some(now);
            self.attributes(journal);
        }
    }

    /// The change until which a sync writes the journal. A sync of the data alone leaves more out.
    pub fn needed(&self, data_only: bool) -> u64 {
        if data_only { self.data } else { self.any }
    }

    /// Call after a sync. Returns whether names have changed since the sync before.
    pub fn synced(&mut self) -> bool {
        std::mem::take(&mut self.has_new_names)
    }
}
