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
mod steps;
mod sync_calls;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

pub use ballast::{Disk, DiskFill};
pub use failure::{DiskFailure, FailureKind};
pub use forgetful_disk::{FileSystem, Loss, Lost};
pub use pattern::ends_with as path_ends_with;
pub use steps::{DiskStep, FileEvent, HeldStep, StepPattern};
pub use sync_calls::SyncCalls;

use self::ballast::refused;
use self::power::Power;
use crate::journal::{Journal, JournalError, Undo, UndoId};

/// The subdirectory of the run directory that holds the mounts.
const DISKS: &str = "disks";

#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    #[error(
        "failed to mount a node's disk at {}: {source}; mounting requires root (or unprivileged user namespaces, if \
         nodes run as processes), and the power-loss fault and `file` triggers also require /dev/fuse; to run without \
         mounts, remove power-loss, `file` triggers, `disk` and full-disk from the plan",
        path.display()
    )]
    Mount { path: PathBuf, source: io::Error },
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

/// The directories of a node that are stored on its disk.
#[derive(Clone, Debug)]
pub struct NodeDirs {
    /// The ID of the node.
    pub node: String,
    pub data: PathBuf,
    /// The directory that holds the node's sidecar.
    pub keys: PathBuf,
}

/// The disks of a run, one per node, in node order.
pub struct Disks {
    folder: PathBuf,
    marker: String,
    nodes: Vec<(NodeDirs, Disk, Option<Arc<Power>>)>,
    /// The disks' entry in the heal journal, or `None` once they have been removed.
    undo: Mutex<Option<UndoId>>,
}

impl Disks {
    /// Mounts a disk for each node under the run directory `dir`. The undo entry is written first, and all disks
    /// are removed again on error. Blocks on disk I/O.
    pub fn make(
        journal: &Journal,
        dir: &Path,
        nodes: Vec<NodeDirs>,
        kind: DiskKind,
    ) -> Result<Disks, DiskError> {
        let dir = dir.join(DISKS);
        let undo = journal.record(Undo::Disks {
            folder: dir.clone(),
        })?;
        let disk = |node: NodeDirs| {
            let disk = Disk {
                root: dir.join(&node.node),
                data: node.data.clone(),
            };
            (node, disk, None)
        };
        let mut disks = Disks {
            nodes: nodes.into_iter().map(disk).collect(),
            marker: journal.marker().to_owned(),
            undo: Mutex::new(Some(undo)),
            folder: dir,
        };
        let marker = &disks.marker;
        let mounted = disks.nodes.iter_mut().try_for_each(|(node, disk, power)| {
            let mounting = mount_one(marker, node, disk, kind);
            let mounted = mounting.map_err(|(path, source)| DiskError::Mount { path, source })?;
            *power = mounted.map(Arc::new);
            Ok(())
        });
        match mounted {
            Ok(()) => Ok(disks),
            Err(error) => {
                // If the cleanup fails too, the undo entry stays in the journal.
                if remove(&disks.folder, &disks.marker).is_ok() {
                    journal.done(undo)?;
                    *disks.undo() = None;
                }
                Err(error)
            }
        }
    }

    pub fn of(&self, node: u16) -> Option<&Disk> {
        let found = self.nodes.get(usize::from(node));
        found.map(|(_, disk, _)| disk)
    }

    /// Cuts and restores the power of a node's disk, which discards unsynced data. The node must have exited. On
    /// error, the disk is left as it was. Blocks on disk I/O.
    pub fn cut_power(&self, node: u16, loss: Loss) -> Result<Lost, DiskError> {
        let power = self.power(node)?;
        let (dirs, disk, _) = &self.nodes[usize::from(node)];
        let failed = refused("cut the power of", &disk.root);
        for (_, seen) in parts(dirs) {
            mounts::unmount(seen).map_err(&failed)?;
        }
        let lost = power.cut(loss);
        for (name, seen) in parts(dirs) {
            mounts::bind(&power.seen(name), seen).map_err(&failed)?;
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

    /// Intercepts the `sync` and `syncfs` calls of a node, which Linux does not forward to FUSE. `command` is the
    /// command that is about to start the node. Returns `None` if the disk does not support power loss.
    pub fn sync_calls(&self, node: &str, command: &mut Command) -> io::Result<Option<SyncCalls>> {
        let mut nodes = self.nodes.iter();
        let power = nodes.find_map(|(dirs, _, power)| power.as_ref().filter(|_| dirs.node == node));
        power.map(|power| SyncCalls::of(command, power)).transpose()
    }

    fn power(&self, node: u16) -> Result<&Power, DiskError> {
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
        for (node, disk, power) in &self.nodes {
            for (_, seen) in parts(node) {
                match mounts::unmount(seen) {
                    Err(error) if error.raw_os_error() != Some(libc::EINVAL) => {
                        return Err(refused("unmount", seen)(error));
                    }
                    // `EINVAL` means that the directory is not mounted.
                    _ => {}
                }
            }
            if let Some(power) = power {
                power.turn_off();
            }
            for (name, seen) in parts(node) {
                let kept = match power {
                    Some(power) => power.files(name),
                    None => disk.root.join(name),
                };
                // A rename is enough if both paths are on the same file system.
                if fs::rename(&kept, seen).is_err() {
                    copy(&kept, seen).map_err(refused("copy the files of a disk back to", seen))?;
                }
            }
            // A run without keys should have no key directory, so remove it if it is empty.
            let _ = fs::remove_dir(&node.keys);
        }
        remove(&self.folder, &self.marker).map_err(refused("remove", &self.folder))?;
        // Disks that are backed by the run directory rather than a tmpfs leave empty directories behind.
        let _ = fs::remove_dir_all(&self.folder);
        journal.done(id)?;
        *undo = None;
        Ok(())
    }
}

impl Drop for Disks {
    /// Unmounts the disks of a run that did not call [`Disks::clear`]. Their files are lost.
    fn drop(&mut self) {
        if self.undo().is_some() {
            let _ = remove(&self.folder, &self.marker);
        }
    }
}

/// Returns the name and mount point of each directory on a node's disk.
fn parts(node: &NodeDirs) -> [(&'static str, &Path); 2] {
    [("data", &node.data), ("keys", &node.keys)]
}

fn mount_one(
    marker: &str,
    node: &NodeDirs,
    disk: &Disk,
    kind: DiskKind,
) -> Result<Option<Power>, (PathBuf, io::Error)> {
    let at = |path: &Path| {
        let path = path.to_owned();
        move |error: io::Error| (path, error)
    };
    fs::create_dir_all(&disk.root).map_err(at(&disk.root))?;
    if let Some(bytes) = kind.bytes {
        mounts::in_memory(marker, &disk.root, bytes).map_err(at(&disk.root))?;
    }
    let names = parts(node).map(|(name, _)| name);
    let power = if kind.has_power {
        Some(Power::turn_on(&mounts::source(marker), &disk.root, &names))
    } else {
        None
    };
    let power = power.transpose().map_err(at(&disk.root))?;
    for (name, seen) in parts(node) {
        let inside = match &power {
            Some(power) => power.seen(name),
            None => disk.root.join(name),
        };
        let shown = || {
            fs::create_dir_all(seen)?;
            fs::create_dir_all(&inside)?;
            fs::set_permissions(&inside, fs::metadata(seen)?.permissions())?;
            mounts::bind(&inside, seen)
        };
        shown().map_err(at(seen))?;
    }
    Ok(power)
}

/// Recursively copies the contents of one directory into another.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(from) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let target = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            fs::create_dir_all(&target)?;
            fs::set_permissions(&target, entry.metadata()?.permissions())?;
            copy(&entry.path(), &target)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, &target)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), &target)?;
        }
    }
    Ok(())
}

/// Unmounts the disks of the run with this marker that are visible in this process's mount namespace. Then removes
/// their parent directory unless it contains other files. Returns the mount points that were unmounted.
pub(crate) fn remove(dir: &Path, marker: &str) -> io::Result<Vec<PathBuf>> {
    let mounted = mounts::of_run(marker)?;
    for point in &mounted {
        mounts::unmount(point)?;
    }
    if let Ok(entries) = fs::read_dir(dir) {
        for entry in entries.flatten() {
            let _ = fs::remove_dir(entry.path());
        }
        let _ = fs::remove_dir(dir);
    }
    Ok(mounted)
}
