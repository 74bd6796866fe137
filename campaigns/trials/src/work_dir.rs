//! Where the folders of running trials are: below the results, locked for one command at a time.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use keyquake_results::{RunFolder, Runs};
use keyquake_runner::with_causes;
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::progress::{note, warn};

/// The ledger in a work folder.
const LEDGER: &str = "ledger.redb";

/// A locked work folder.
pub struct WorkDir {
    root: PathBuf,
    _lock: Flock<File>,
}

impl WorkDir {
    /// Locks the folder `name` below the results for `command`, and clears away what a killed process left.
    pub fn open(results: &Path, name: &str, command: &str) -> anyhow::Result<WorkDir> {
        let root = results.join(name);
        let failed = || format!("failed to make {}", root.display());
        fs::create_dir_all(&root).with_context(failed)?;
        let root = root.canonicalize().with_context(failed)?;
        let file = File::create(root.join("lock")).with_context(failed)?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        let lock = lock.map_err(|(_, error)| match error {
            Errno::EWOULDBLOCK => anyhow!(
                "another {command} is under way in {}; wait for it, or give another --results",
                root.display()
            ),
            error => anyhow!("failed to lock {}: {error}", root.display()),
        })?;
        let work_dir = WorkDir { root, _lock: lock };
        work_dir.clear()?;
        Ok(work_dir)
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn ledger(&self) -> PathBuf {
        self.root.join(LEDGER)
    }

    /// The results folder of running trials.
    pub fn results(&self) -> PathBuf {
        self.root.join("now")
    }

    /// Clears away at the end. The next call does it again, so what can't be removed costs no result.
    pub fn end(&self) {
        if let Err(error) = self.clear() {
            warn(with_causes(&error));
        }
    }

    /// Undoes and removes the leftovers of running trials.
    fn clear(&self) -> anyhow::Result<()> {
        let results = self.results();
        heal_dead_runs(&results)?;
        remove(&results)?;
        fs::create_dir(&results).with_context(|| format!("failed to make {}", results.display()))
    }
}

/// The ledger in the work folder `name`, which may be in use or missing.
pub fn ledger_below(results: &Path, name: &str) -> PathBuf {
    results.join(name).join(LEDGER)
}

/// Moves a run that has ended to the results, and gives its new folder.
pub fn keep(run: &Path, results: &Path) -> anyhow::Result<RunFolder> {
    let stored = Runs::at(results).take(run);
    stored.with_context(|| format!("failed to store a run in {}", results.display()))
}

/// Undoes what dead runs with these results left, and prints it.
pub fn heal_dead_runs(results: &Path) -> anyhow::Result<()> {
    let report = keyquake_runner::heal(results)?;
    if !report.is_empty() {
        note(report.to_string().trim_end());
    }
    Ok(())
}

/// Removes a folder, if there is one.
pub fn remove(folder: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("failed to remove {}", folder.display()))
        }
        _ => Ok(()),
    }
}
