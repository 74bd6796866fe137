//! The work directory of running trials. It is inside the results directory, and only one command can lock it at a
//! time.

use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use keyquake_cluster::HealReport;
use keyquake_results::{RunDir, Runs};
use keyquake_runner::with_causes;
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::progress::{note, warn};

/// The file name of the ledger in a work directory.
const LEDGER: &str = "ledger.redb";
/// The subdirectory of a work directory that holds the running trials.
const RUNNING: &str = "now";

/// The error if another process has locked a work directory.
#[derive(Debug)]
pub struct DirInUse(String);

impl fmt::Display for DirInUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// A locked work directory.
pub struct WorkDir {
    root: PathBuf,
    _lock: Flock<File>,
}

impl WorkDir {
    /// Locks the directory `name` within `results` for `command`, and cleans up after any killed process.
    pub fn open(results: &Path, name: &str, command: &str) -> anyhow::Result<WorkDir> {
        let root = results.join(name);
        let failed = || format!("failed to create {}", root.display());
        fs::create_dir_all(&root).with_context(failed)?;
        let root = root.canonicalize().with_context(failed)?;
        let file = File::create(root.join("lock")).with_context(failed)?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        let lock = lock.map_err(|(_, error)| match error {
            Errno::EWOULDBLOCK => anyhow!(DirInUse(format!(
                "another {command} is running in {}; wait for it to finish, or use a different --results",
                root.display()
            ))),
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

    /// Returns the directory in which trials are stored while they run.
    pub fn results(&self) -> PathBuf {
        self.root.join(RUNNING)
    }

    /// Cleans up at the end of a command. A failure is only a warning, because the next invocation cleans up again.
    pub fn end(&self) {
        if let Err(error) = self.clear() {
            warn(with_causes(&error));
        }
    }

    /// Heals the faults of leftover trials, and deletes their files.
    fn clear(&self) -> anyhow::Result<()> {
        let results = self.results();
        heal_dead_runs(&results)?;
        remove(&results)?;
        fs::create_dir(&results).with_context(|| format!("failed to create {}", results.display()))
    }
}

/// Returns the path of the ledger in the work directory `name`. The ledger may be in use or missing.
pub fn ledger_below(results: &Path, name: &str) -> PathBuf {
    results.join(name).join(LEDGER)
}

/// Moves a finished run to the results directory, and returns its new location.
pub fn keep(run: &Path, results: &Path) -> anyhow::Result<RunDir> {
    let stored = Runs::at(results).take(run);
    stored.with_context(|| format!("failed to store a run in {}", results.display()))
}

/// Cleans up after the dead runs in this results directory, including the trials of killed campaigns, gates and other
/// commands.
pub fn heal(results: &Path) -> anyhow::Result<HealReport> {
    let mut report = keyquake_runner::heal(results)?;
    let entries = fs::read_dir(results).into_iter().flatten().flatten();
    for work_dir in entries.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b".")) {
        let running = work_dir.path().join(RUNNING);
        if running.is_dir() {
            let HealReport {
                dead,
                live,
                left_alone,
            } = keyquake_runner::heal(&running)?;
            report.dead.extend(dead);
            report.live.extend(live);
            report.left_alone.extend(left_alone);
        }
    }
    Ok(report)
}

/// Calls [`heal`], and prints its report unless there was nothing to do.
pub fn heal_dead_runs(results: &Path) -> anyhow::Result<()> {
    let report = heal(results)?;
    if !report.is_empty() {
        note(report.to_string().trim_end());
    }
    Ok(())
}

/// Deletes a directory that is no longer needed. A failure is only a warning, because it affects no result.
pub fn discard(dir: &Path) {
    if let Err(error) = remove(dir) {
        warn(with_causes(&error));
    }
}

/// Deletes a directory if it exists.
pub fn remove(dir: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(error).with_context(|| format!("failed to remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}
