//! Measures the disk usage of runs, and deletes them.

use std::collections::HashSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::Path;

use elle_rs::history::file::MAGIC;
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt;

use super::{RunDir, StoreError};

/// A lock that marks a run as in progress until it is dropped or its process exits.
pub struct RunInUse {
    _dir: Option<File>,
}

/// Returns the disk usage of a file or directory as `du` does: hard links count once, and holes don't count. Unreadable
/// files are skipped.
pub fn disk_bytes(path: &Path) -> u64 {
    let mut linked = HashSet::new();
    let entries = WalkDir::new(path).follow_root_links(false).into_iter();
    entries
        .filter_map(|entry| entry.ok()?.metadata().ok())
        .filter(|data| data.nlink() == 1 || linked.insert((data.dev(), data.ino())))
        .map(|data| data.blocks() * 512)
        .sum()
}

/// Formats a size: `850 kB`, `12 MB`, `1.3 GB`.
pub fn size(bytes: u64) -> String {
    let bytes = bytes as f64;
    match bytes {
        _ if bytes < 999.5e3 => format!("{:.0} kB", bytes / 1e3),
        _ if bytes < 999.5e6 => format!("{:.0} MB", bytes / 1e6),
        _ => format!("{:.1} GB", bytes / 1e9),
    }
}

impl RunDir {
    pub fn disk_bytes(&self) -> u64 {
        disk_bytes(self.path())
    }

    /// Marks the run as in progress, if the file system supports locks.
    pub fn mark_in_use(&self) -> RunInUse {
        let dir = File::open(self.path()).ok();
        RunInUse {
            _dir: dir.filter(|dir| dir.try_lock().is_ok()),
        }
    }

    /// Returns whether a process is currently running or checking this run.
    pub fn is_in_use(&self) -> bool {
        let dir = File::open(self.path());
        dir.is_ok_and(|dir| matches!(dir.try_lock(), Err(TryLockError::WouldBlock)))
    }

    /// Deletes the run. `run.json` is removed last, so that a partially deleted directory is still recognized as a run
    /// and the deletion can be retried.
    pub fn delete(&self) -> Result<(), StoreError> {
        self.require_own_files()?;
        let removed = || -> io::Result<()> {
            for entry in fs::read_dir(self.path())? {
                let entry = entry?;
                match entry.file_type()?.is_dir() {
                    _ if entry.path() == self.run_json() => {}
                    true => fs::remove_dir_all(entry.path())?,
                    false => fs::remove_file(entry.path())?,
                }
            }
            fs::remove_dir_all(self.path())
        };
        removed().map_err(StoreError::io("delete", self.path()))
    }

    /// Fails if the directory does not belong to keyquake and merely contains a file named `run.json` or
    /// `history.kqh`.
    pub fn require_own_files(&self) -> Result<(), StoreError> {
        let mut start = Vec::new();
        let history = File::open(self.history());
        let read = history.and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut start));
        match self.stored_run() {
            Err(error) if read.is_err() || start != MAGIC => Err(error),
            _ => Ok(()),
        }
    }
}
