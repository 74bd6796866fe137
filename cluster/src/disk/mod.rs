//! Dedicated disks for nodes. A disk is either a fixed-size tmpfs that can be filled up, a file system that loses
//! unsynced data when its power is cut, or such a file system on top of a tmpfs.
//!
//! A node's data directory and key sidecar directory are both mounted from the same disk. At the end of a run, all
//! files are copied from the disk back into the underlying directories.

mod ballast;
mod failure;
mod mounts;
mod pattern;
mod power;
mod recover;
mod steps;
mod sync_calls;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

pub use ballast::{Disk, DiskFill};
pub use failure::{DiskFailure, FailureKind};
pub use forgetful_disk::{FileSystem, Loss, Lost};
pub use mounts::{MountCall, Mounter, OwnMounts, mounts_of_run};
pub use pattern::ends_with as path_ends_with;
pub use recover::recover_disks;
pub use steps::{DiskStep, FileEvent, HeldStep, StepPattern};
pub use sync_calls::SyncCalls;

use self::ballast::refused;
use self::power::Power;
use crate::journal::{Journal, JournalError, Undo, UndoId};
use crate::spec::node_name;

/// The subdirectory of the run directory that holds the mounts.
const DISKS: &str = "disks";

#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error("failed to mount a node's disk at {}: {source}; {remedy}", path.display())]
    Mount {
        path: PathBuf,
        source: io::Error,
        remedy: &'static str,
    },
    #[error("failed to {what} {}: {source}", path.display())]
    Io {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(
        "the disk of {0} does not support power loss or I/O errors, because no fault in the plan requires them"
    )]
    NoPower(String),
    #[error(
        "the file {}, which keyquake wrote to fill the disk, has shrunk to {there} bytes from {laid} bytes",
        path.display()
    )]
    BallastGone {
        path: PathBuf,
        there: u64,
        laid: u64,
    },
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// The kind of disk to give each node.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskKind {
    /// The size of an in-memory disk, or `None` to store the files in the run directory.
    pub bytes: Option<u64>,
    /// Whether the disk can simulate power loss.
    pub has_power: bool,
}

impl DiskKind {
    /// Returns whether the nodes get dedicated disks at all.
    pub fn is_mounted(self) -> bool {
        self.bytes.is_some() || self.has_power
    }
}

/// The directories of a node that are stored on its disk.
#[derive(Clone, Debug)]
pub struct NodeDirs {
    /// The ID of the node.
    pub node: String,
    pub data: PathBuf,
    /// The directory that holds the node's sidecar.
    pub keys: PathBuf,
}

impl NodeDirs {
    /// Returns the directories of a node of the run in `run_dir`.
    pub fn in_run(run_dir: &Path, node: &str) -> NodeDirs {
        let data = run_dir.join("nodes").join(node);
        NodeDirs {
            node: node.to_owned(),
            keys: data.with_extension("keys"),
            data,
        }
    }

    /// Returns the name and mount point of each directory on the node's disk.
    pub fn parts(&self) -> [(&'static str, &Path); 2] {
        [("data", &self.data), ("keys", &self.keys)]
    }
}

/// The disks of a run, one per node, in node order.
pub struct Disks {
    run_dir: PathBuf,
    mounter: Arc<dyn Mounter>,
    marker: String,
    nodes: Vec<(NodeDirs, Disk, Option<Arc<Power>>)>,
    /// The disks' entry in the heal journal, or `None` once they have been removed.
    undo: Mutex<Option<UndoId>>,
}

impl Disks {
    /// Mounts a disk for each of the first `nodes` nodes of the run in `run_dir`. The undo entry is written first, and
    /// all disks are removed again on error. Blocks on disk I/O.
    pub fn make(
        journal: &Journal,
        mounter: Arc<dyn Mounter>,
        run_dir: &Path,
        nodes: u16,
        kind: DiskKind,
    ) -> Result<Disks, DiskError> {
        let undo = journal.record(Undo::Disks {
            folder: run_dir.join(DISKS),
        })?;
        let mut disks = Disks {
            run_dir: run_dir.to_owned(),
            mounter,
            marker: journal.marker().to_owned(),
            nodes: Vec::new(),
            undo: Mutex::new(Some(undo)),
        };
        if let Err(error) = (0..nodes).try_for_each(|node| disks.add(&node_name(node), kind)) {
            // If the cleanup fails too, the undo entry stays in the journal.
            let _ = disks.clear(journal);
            return Err(error);
        }
        Ok(disks)
    }

    fn add(&mut self, node: &str, kind: DiskKind) -> Result<(), DiskError> {
        let dirs = NodeDirs::in_run(&self.run_dir, node);
        let root = self.run_dir.join(DISKS).join(node);
        let failed = |path: &Path| {
            let (path, remedy) = (path.to_owned(), self.mounter.remedy());
            move |source| DiskError::Mount {
                path,
                source,
                remedy,
            }
        };
        fs::create_dir_all(&root).map_err(refused("create", &root))?;
        let source = mounts::source(&self.marker);
        if let Some(bytes) = kind.bytes {
            let source = source.clone();
            let mounted = self
                .mounter
                .call(MountCall::Memory { source, bytes }, &root);
            mounted.map_err(failed(&root))?;
        }
        let names = dirs.parts().map(|(name, _)| name);
        let turn_on = || Power::turn_on(self.mounter.clone(), &source, &root, &names).map(Arc::new);
        let power = kind.has_power.then(turn_on).transpose();
        let power = power.map_err(failed(&root))?;
        for (name, seen) in dirs.parts() {
            let from = match &power {
                Some(power) => power.seen(name),
                None => root.join(name),
            };
            let created = fs::create_dir_all(seen)
                .and_then(|()| fs::create_dir_all(&from))
                .and_then(|()| fs::set_permissions(&from, fs::metadata(seen)?.permissions()));
            created.map_err(refused("create", seen))?;
            let mounted = self.mounter.call(MountCall::Bind { from }, seen);
            mounted.map_err(failed(seen))?;
        }
        let data = dirs.data.clone();
        self.nodes.push((dirs, Disk { root, data }, power));
        Ok(())
    }

    pub fn of(&self, node: u16) -> Option<&Disk> {
        let found = self.nodes.get(usize::from(node));
        found.map(|(_, disk, _)| disk)
    }

    /// Returns the directory behind a node's data directory, which stays in place during a power loss. Returns `None`
    /// if the disk has no such directory.
    pub fn backing_data_dir(&self, node: u16) -> Option<PathBuf> {
        let (_, disk, power) = self.nodes.get(usize::from(node))?;
        power.as_ref()?;
        Some(disk.root.join(power::FILES).join("data"))
    }

    /// Cuts and restores the power of a node's disk, which discards unsynced data. The node must have exited. On
    /// error, the disk is left as it was. Blocks on disk I/O.
    pub fn cut_power(&self, node: u16, loss: Loss) -> Result<Lost, DiskError> {
        let power = self.power(node)?;
        let (dirs, disk, _) = &self.nodes[usize::from(node)];
        let failed = refused("cut the power of", &disk.root);
        for (_, seen) in dirs.parts() {
            self.mounter
                .call(MountCall::Detach, seen)
                .map_err(&failed)?;
        }
        let lost = power.cut(loss);
        for (name, seen) in dirs.parts() {
            let from = power.seen(name);
            let mounted = self.mounter.call(MountCall::Bind { from }, seen);
            mounted.map_err(&failed)?;
        }
        lost.map_err(failed)
    }

    /// Blocks a node's process when it performs a file operation that matches `pattern`. `pid` returns the ID of that
    /// process. File operations can only be observed on disks that support power loss.
    pub fn hold_at(
        &self,
        node: u16,
        pattern: StepPattern,
        pid: impl Fn() -> Option<u32> + Send + 'static,
    ) -> Result<HeldStep, DiskError> {
        let power = self.power(node)?;
        Ok(HeldStep::new(power.steps.clone(), pattern, pid))
    }

    /// Injects a failure into a node's disk, or clears it with `None`. `pid` returns the ID of the node's process.
    /// Failures can only be injected into disks that support power loss.
    pub fn fail(
        &self,
        node: u16,
        failure: Option<DiskFailure>,
        pid: impl Fn() -> Option<u32> + Send + 'static,
    ) -> Result<(), DiskError> {
        let power = self.power(node)?;
        match failure {
            Some(failure) => {
                let is_terminating = move || steps::is_terminating(pid());
                power.steps.failures.activate(failure, is_terminating);
            }
            None => power.steps.failures.end(),
        }
        power.forget_pages();
        Ok(())
    }

    /// Returns how many operations the injected failure has affected, or `None` if no failure is active.
    pub fn failures_shown(&self, node: u16) -> Result<Option<u32>, DiskError> {
        Ok(self.power(node)?.steps.failures.shown())
    }

    /// Returns the file operations that a node has performed since the first call to [`Disks::hold_at`]. The list is
    /// empty if the disk does not support power loss.
    pub fn steps(&self, node: u16) -> Vec<(Instant, DiskStep)> {
        let power = self.power(node);
        power.map_or_else(|_| Vec::new(), |power| steps::done(&power.steps))
    }

    /// Returns the handler for the `sync` and `syncfs` calls of a node, which Linux does not forward to FUSE. Returns
    /// `None` if the disk does not support power loss.
    pub fn sync_calls(&self, node: u16) -> Option<SyncCalls> {
        self.power(node).ok().map(SyncCalls::of)
    }

    fn power(&self, node: u16) -> Result<&Arc<Power>, DiskError> {
        match self.nodes.get(usize::from(node)) {
            Some((_, _, Some(power))) => Ok(power),
            Some((dirs, _, None)) => Err(DiskError::NoPower(dirs.node.clone())),
            None => Err(DiskError::NoPower("this node".to_owned())),
        }
    }

    fn undo(&self) -> MutexGuard<'_, Option<UndoId>> {
        self.undo.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies the files from each disk into the directories that its mounts were covering, and removes the disks. The
    /// nodes must have exited.
    ///
    /// This is idempotent and blocks on disk I/O. On error, the undo entry stays in the journal.
    pub fn clear(&self, journal: &Journal) -> Result<(), DiskError> {
        let mut undo = self.undo();
        let Some(id) = *undo else {
            return Ok(());
        };
        self.recover()?;
        journal.done(id)?;
        *undo = None;
        Ok(())
    }

    fn recover(&self) -> Result<Vec<String>, DiskError> {
        for (dirs, _, power) in &self.nodes {
            for (_, seen) in dirs.parts() {
                // Unlike the aborting unmount of the recovery, this lets the kernel write back memory-mapped files.
                let _ = self.mounter.call(MountCall::Detach, seen);
            }
            power.iter().for_each(|power| power.turn_off());
        }
        recover(&self.run_dir, &self.marker, &*self.mounter)
    }
}

impl Drop for Disks {
    /// Removes the disks of a run that did not call [`Disks::clear`].
    fn drop(&mut self) {
        if self.undo().is_some() {
            let _ = self.recover();
        }
    }
}

/// Calls [`recover_disks`] with the mounts that this process sees.
pub(crate) fn recover(
    run_dir: &Path,
    marker: &str,
    mounter: &dyn Mounter,
) -> Result<Vec<String>, DiskError> {
    let path = Path::new("/proc/self/mountinfo");
    let mountinfo = fs::read_to_string(path).map_err(refused("read", path))?;
    recover_disks(run_dir, &mounts_of_run(&mountinfo, marker), mounter)
}
