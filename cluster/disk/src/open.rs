//! Open files with the errors that they have reported, and open folders with their entries.

use std::collections::HashMap;
use std::ffi::OsString;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use fuser::FileType;

use crate::lock::lock;

pub type Listed = (u64, FileType, OsString);

/// Open files and folders, by the numbers that the kernel has for them.
#[derive(Debug, Default)]
pub struct Open {
    latest: AtomicU64,
    /// For each open file, how many failed syncs it has reported.
    files: Mutex<HashMap<u64, u64>>,
    folders: Mutex<HashMap<u64, Arc<Vec<Listed>>>>,
}

impl Open {
    fn number(&self) -> u64 {
        self.latest.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Opens a file after so many failed syncs; returns the number of the open file.
    pub fn file(&self, failures: u64) -> u64 {
        let number = self.number();
        lock(&self.files).insert(number, failures);
        number
    }

    /// Whether there were failed syncs that the open file has not reported. It has then.
    pub fn hears(&self, number: u64, failures: u64) -> bool {
        let mut files = lock(&self.files);
        let heard = files.get_mut(&number);
        heard.is_some_and(|heard| std::mem::replace(heard, failures) < failures)
    }

    pub fn close_file(&self, number: u64) {
        lock(&self.files).remove(&number);
    }

    pub fn folder(&self) -> u64 {
        self.number()
    }

    /// The entries of a folder since it was read from the beginning.
    pub fn entries(&self, number: u64) -> Option<Arc<Vec<Listed>>> {
        lock(&self.folders).get(&number).cloned()
    }

    pub fn set_entries(&self, number: u64, entries: Vec<Listed>) -> Arc<Vec<Listed>> {
        let entries = Arc::new(entries);
        lock(&self.folders).insert(number, entries.clone());
        entries
    }

    pub fn close_folder(&self, number: u64) {
        lock(&self.folders).remove(&number);
    }

    pub fn clear(&self) {
        lock(&self.files).clear();
        lock(&self.folders).clear();
    }
}
