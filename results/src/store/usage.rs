//! Measures the disk usage of runs, and deletes them.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use elle_rs::history::file::MAGIC;

use super::{RunDir, StoreError};

/// A lock that marks a run as in progress until it is dropped or its process exits.
pub struct RunInUse {
    _dir: Option<File>,
}

impl RunDir {
    /// Returns the disk usage of the run in bytes, skipping unreadable files.
    pub fn disk_bytes(&self) -> u64 {
        let mut bytes = 0;
        let mut dirs: Vec<PathBuf> = vec![self.path().to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                match entry.metadata() {
                    Ok(data) if data.is_dir() => dirs.push(entry.path()),
                    // Count blocks, because a sparse file uses less space than its length.
                    Ok(data) => bytes += data.blocks() * 512,
                    Err(_) => {}
                }
            }
        }
        bytes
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
