//! Tests against a real FUSE mount of the disk.

mod databases;
mod faults;
mod files;
mod model;
mod real;
mod rules;

use std::cell::Cell;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use forgetful_disk::{Disk, Faultless, Loss, Mounted, Watcher};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

thread_local! {
    static HAS_OWN_MOUNTS: Cell<bool> = const { Cell::new(false) };
}

/// Moves this thread into its own mount namespace. Its mounts and their loop devices disappear when it exits.
fn own_mounts() -> nix::Result<()> {
    if !HAS_OWN_MOUNTS.get() {
        unshare(CloneFlags::CLONE_NEWNS)?;
        let none = None::<&str>;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
        HAS_OWN_MOUNTS.set(true);
    }
    Ok(())
}

struct Bench {
    _work: tempfile::TempDir,
    disk: Disk,
    mounted: Option<Mounted>,
    files: PathBuf,
    at: PathBuf,
}

impl Bench {
    fn new() -> Self {
        Self::watched(Arc::new(Faultless))
    }

    /// Mounts a disk with this watcher.
    fn watched(watcher: Arc<dyn Watcher>) -> Self {
        Self::on(&std::env::temp_dir(), watcher)
    }

    fn on(dir: &Path, watcher: Arc<dyn Watcher>) -> Self {
        // Creating a mount namespace requires privileges. Without one, a killed test leaves a stale mount.
        let _ = own_mounts();
        let work = tempfile::tempdir_in(dir).unwrap();
        let (files, at) = (work.path().join("files"), work.path().join("at"));
        fs::create_dir(&at).unwrap();
        let disk = Disk::open(&files, work.path().join("held"), watcher).unwrap();
        let mounted = Some(disk.mount("test", &at).unwrap());
        Self {
            _work: work,
            disk,
            mounted,
            files,
            at,
        }
    }

    /// Cuts and restores the power.
    fn lose_power(&mut self, loss: Loss) {
        self.unmount();
        self.disk.lose_power(loss).unwrap();
        self.mounted = Some(self.disk.mount("test", &self.at).unwrap());
    }

    fn unmount(&mut self) {
        if let Some(mounted) = self.mounted.take() {
            mounted.unmount().unwrap();
        }
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        // Unmount even if the test has failed.
        self.mounted = None;
    }
}
