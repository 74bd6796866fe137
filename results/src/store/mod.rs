//! Stores each run in its own directory under a common root.

mod certificates;
mod command;
mod dir;
mod disk_steps;
mod error;
mod files;
mod find;
mod id;
mod moved;
mod usage;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

pub use certificates::StoredCertificate;
pub use command::{repeat_command, shell_quote};
pub use dir::{DATA, ListedRun, RunDir, SCRATCH, VERDICT_FORMAT};
pub use disk_steps::{DISK_STEPS_FORMAT, DiskSteps, RecordedStep};
pub use error::StoreError;
pub use files::{cache_digest, digest, digest_file, write_atomically};
pub use usage::{RunInUse, disk_bytes, size};

/// The runs stored under one root directory, by default `results/runs`.
#[derive(Clone, Debug)]
pub struct Runs {
    root: PathBuf,
}

impl Runs {
    /// Returns a handle to the runs under `root`, without accessing the file system.
    pub fn at(root: impl Into<PathBuf>) -> Self {
        Runs { root: root.into() }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates the directory of a new run, including `logs/` and `nodes/`. `mark` is appended to the ID, because
    /// hosts that share their results need globally unique IDs.
    ///
    /// Fails if the directory cannot be created.
    pub fn create(
        &self,
        seed: u64,
        now: Timestamp,
        mark: Option<&str>,
    ) -> Result<RunDir, StoreError> {
        fs::create_dir_all(&self.root)
            .map_err(StoreError::io("create the results directory", &self.root))?;
        let base = id::of(seed, now, mark);
        // If two runs start in the same millisecond with the same seed, append a counter. An existing directory is
        // never reused.
        for attempt in 1..=1000 {
            let id = match attempt {
                1 => base.clone(),
                n => format!("{base}-{n}"),
            };
            let path = self.root.join(&id);
            match fs::create_dir(&path) {
                Ok(()) => return RunDir::new(path, id).with_subdirs(),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                Err(error) => return Err(StoreError::io("create the run directory", &path)(error)),
            }
        }
        Err(StoreError::Crowded {
            id: base,
            root: self.root.clone(),
        })
    }

    /// Moves the run at this path into the root directory, and updates the repeat command in its files. See
    /// [`RunDir::move_into`].
    pub fn take(&self, run: &Path) -> Result<RunDir, StoreError> {
        let id = run.file_name().unwrap_or_default().to_string_lossy();
        RunDir::new(run.to_owned(), id.into_owned()).move_into(&self.root)
    }

    /// Finds a run by its ID, a unique prefix of its ID, the path of its directory, or `latest`.
    pub fn find(&self, name: &str) -> Result<RunDir, StoreError> {
        find::find(&self.root, name)
    }

    /// Returns the directories of all runs, newest first.
    pub fn dirs(&self) -> Result<Vec<RunDir>, StoreError> {
        find::dirs(&self.root)
    }

    /// Lists all runs, newest first. This reads each run's `run.json` and verdict, but never a history. A root that
    /// does not exist yet is treated as empty.
    pub fn list(&self) -> Result<Vec<ListedRun>, StoreError> {
        Ok(self.dirs()?.iter().map(RunDir::listed).collect())
    }
}
