//! Open handles. File handles track the sync errors that they have reported, and directory handles cache their
//! entries.

use std::collections::HashMap;
use std::ffi::OsString;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use fuser::FileType;

use crate::lock::lock;

pub type Listed = (u64, FileType, OsString);

/// The open files and directories, by FUSE handle.
#[derive(Debug, Default)]
pub struct Open {
    latest: AtomicU64,
    /// For each file handle, the number of its file's failed syncs when the handle was opened or last reported an
    /// error.
    files: Mutex<HashMap<u64, u64>>,
    dirs: Mutex<HashMap<u64, Arc<Vec<Listed>>>>,
}

impl Open {
    fn number(&self) -> u64 {
        self.latest.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns a new handle for a file that has had `failures` failed syncs so far.
    pub fn file(&self, failures: u64) -> u64 {
        let number = self.number();
        lock(&self.files).insert(number, failures);
        number
    }

    /// Returns whether there are failed syncs that the handle has not reported yet, and marks them as reported.
    pub fn take_sync_error(&self, number: u64, failures: u64) -> bool {
        let mut files = lock(&self.files);
        let seen_failures = files.get_mut(&number);
        seen_failures
            .is_some_and(|seen_failures| std::mem::replace(seen_failures, failures) < failures)
    }

    pub fn close_file(&self, number: u64) {
        lock(&self.files).remove(&number);
    }

    pub fn folder(&self) -> u64 {
        self.number()
    }

    /// Returns the entries that were cached when the directory was last read from the start.
    pub fn entries(&self, number: u64) -> Option<Arc<Vec<Listed>>> {
        lock(&self.dirs).get(&number).cloned()
    }

    pub fn set_entries(&self, number: u64, entries: Vec<Listed>) -> Arc<Vec<Listed>> {
        let entries = Arc::new(entries);
        lock(&self.dirs).insert(number, entries.clone());
        entries
    }

    pub fn close_directory(&self, number: u64) {
        lock(&self.dirs).remove(&number);
    }

    pub fn clear(&self) {
        lock(&self.files).clear();
        lock(&self.dirs).clear();
    }
}
