//! Simulates power loss on a node's disk, which discards unsynced data.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use forgetful_disk::{Disk, Loss, Lost, Mounted};

use super::mounts::{MountCall, Mounter};
use super::steps::DiskSteps;

/// The subdirectory of a node's disk that holds the backing files.
pub(super) const FILES: &str = "files";
/// The subdirectory that holds removed files until their removal is durable.
const HELD: &str = "held";
/// The subdirectory on which the FUSE file system is mounted.
const SEEN: &str = "seen";

pub(super) struct Power {
    disk: Disk,
    name: String,
    root: PathBuf,
    mounter: Arc<dyn Mounter>,
    pub(super) steps: Arc<DiskSteps>,
    /// The FUSE mount, or `None` while the power is off.
    mounted: Mutex<Option<Mounted>>,
}

impl Power {
    /// Creates and mounts a disk under `root` that contains the directories `dirs`.
    pub(super) fn turn_on(
        mounter: Arc<dyn Mounter>,
        name: &str,
        root: &Path,
        dirs: &[&str],
    ) -> io::Result<Self> {
        for dir in dirs {
            fs::create_dir_all(root.join(FILES).join(dir))?;
        }
        fs::create_dir_all(root.join(SEEN))?;
        let steps = Arc::<DiskSteps>::default();
        let disk = Disk::open(&root.join(FILES), root.join(HELD), steps.clone())?;
        let mut power = Self {
            disk,
            name: name.to_owned(),
            root: root.to_owned(),
            mounter,
            steps,
            mounted: Mutex::default(),
        };
        power.mounted = Mutex::new(Some(power.mount()?));
        Ok(power)
    }

    fn mount(&self) -> io::Result<Mounted> {
        let (mounter, at) = (self.mounter.clone(), self.root.join(SEEN));
        let source = self.name.clone();
        let device = mounter.call(MountCall::Fuse { source }, &at)?;
        let device = device.ok_or_else(|| io::Error::other("the FUSE device was not returned"))?;
        let unmount = move || mounter.call(MountCall::Abort, &at).map(drop);
        self.disk.serve(device, unmount)
    }

    /// Returns the path of a directory on the mounted disk.
    pub(super) fn seen(&self, dir: &str) -> PathBuf {
        self.root.join(SEEN).join(dir)
    }

    /// Cuts and restores the power. No process may be using the disk.
    pub(super) fn cut(&self, loss: Loss) -> io::Result<Lost> {
        let mut mounted = self.mounted.lock().unwrap_or_else(PoisonError::into_inner);
        let taken_away = mounted.take().map_or(Ok(()), Mounted::unmount);
        let lost = taken_away.and_then(|()| self.disk.lose_power(loss));
        // Remount even after an error. Otherwise the node would appear to have lost all its files.
        *mounted = Some(self.mount()?);
        lost
    }

    /// Makes all data on the disk durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        // Flush the dirty pages of memory-mapped files first, since only the kernel has them.
        nix::unistd::syncfs(fs::File::open(self.seen(""))?)?;
        self.disk.sync()
    }

    /// Drops the page cache, so that the next reads reach the disk.
    pub(super) fn forget_pages(&self) {
        let mounted = self.mounted.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(mounted) = &*mounted {
            mounted.forget_pages();
        }
    }

    /// Unmounts the disk cleanly, without losing data.
    pub(super) fn turn_off(&self) {
        let mut mounted = self.mounted.lock().unwrap_or_else(PoisonError::into_inner);
        *mounted = None;
    }
}
