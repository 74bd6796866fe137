//! Mounting a disk and cutting its power.

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use fuser::{BackgroundSession, Config, INodeNo, Session, SessionACL};

use crate::file_system::FileSystem;
use crate::files::Files;
use crate::loss::{Loss, Lost};
use crate::mount::{DEVICE, force_unmount, mount_device};
use crate::server::Server;
use crate::watch::Watcher;

/// How long to wait for the kernel to stop sending requests during an unmount.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// A backing directory of real files, plus a record of what is durable.
pub struct Disk {
    files: Arc<Files>,
}

/// A mounted disk. Dropping it unmounts the disk.
pub struct Mounted {
    session: Option<BackgroundSession>,
    force_unmount: Box<dyn Fn() -> io::Result<()> + Send + Sync>,
    files: Arc<Files>,
}

impl Disk {
    /// Opens a disk that is backed by the directory `files`, whose contents are treated as durable.
    ///
    /// Removed files stay in `held` until their removal is durable, so `held` must be on the same file system.
    /// `watcher` can inject faults.
    pub fn open(files: &Path, held: PathBuf, watcher: Arc<dyn Watcher>) -> io::Result<Self> {
        fs::create_dir_all(files)?;
        fs::create_dir_all(&held)?;
        Ok(Self {
            files: Arc::new(Files::open(files, held, watcher)?),
        })
    }

    /// Mounts the disk at `at`, with `name` as its source in the mount table. The caller must be root or be in its
    /// own user and mount namespaces.
    pub fn mount(&self, name: &str, at: &Path) -> io::Result<Mounted> {
        let at = at.canonicalize()?;
        let device = File::options().read(true).write(true).open(DEVICE)?;
        mount_device(&device, name, &at)?;
        self.serve(device.into(), move || force_unmount(&at))
    }

    /// Serves the disk on a `device` that was passed to [`mount_device`], possibly by another process. This needs no
    /// privileges. `unmount` must have the effect of [`force_unmount`] on that mount.
    pub fn serve(
        &self,
        device: OwnedFd,
        unmount: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> io::Result<Mounted> {
        keep_buffers_apart();
        let mut config = Config::default();
        // The threads share the descriptor, because cloning it requires access to the device file.
        config.n_threads = Some(4);
        let session = Session::from_fd(Server(self.files.clone()), device, SessionACL::All, config);
        let session = session.and_then(Session::spawn).inspect_err(|_| {
            let _ = unmount();
        })?;
        Ok(Mounted {
            session: Some(session),
            force_unmount: Box::new(unmount),
            files: self.files.clone(),
        })
    }

    /// Reverts all changes that are not durable. The disk must be unmounted, because the kernel may otherwise still
    /// have its pages cached.
    pub fn lose_power(&self, loss: Loss) -> io::Result<Lost> {
        self.files.lose(loss)
    }

    /// Makes all files and directories durable, like `sync` and `syncfs`. The kernel does not forward those calls to
    /// FUSE.
    pub fn sync(&self) -> io::Result<()> {
        self.files.sync_all()
    }

    /// Checks whether a power loss on `file_system` can leave exactly the directory tree at `found`. If not, the inner
    /// error describes the mismatch for each point up to which the journal may have been committed.
    ///
    /// The check reverts changes, so the disk cannot be used afterwards.
    pub fn may_leave(
        &self,
        file_system: FileSystem,
        found: &Path,
    ) -> io::Result<Result<(), String>> {
        self.files.may_leave(file_system, found)
    }
}

impl Mounted {
    /// Unmounts the disk. Processes that still use it get errors. The kernel may allow only root to unmount a disk
    /// that is in use.
    pub fn unmount(mut self) -> io::Result<()> {
        (self.force_unmount)()?;
        if let Some(session) = self.session.take() {
            // `join` has no timeout.
            let (sender, ended) = mpsc::channel();
            thread::spawn(move || sender.send(session.join()));
            let ended = ended.recv_timeout(UNMOUNT_TIMEOUT);
            match ended.map_err(|_| io::Error::from_raw_os_error(libc::EBUSY))? {
                // The kernel closed the connection while it was delivering a request, such as the release of a file.
                Err(error) if error.raw_os_error() == Some(libc::ECONNABORTED) => {}
                result => result?,
            }
        }
        self.files.unmounted();
        Ok(())
    }

    /// Invalidates the kernel's page cache for this disk, so that the next reads go to the backing files.
    pub fn forget_pages(&self) {
        let Some(session) = &self.session else { return };
        let notifier = session.notifier();
        for node in self.files.nodes.all() {
            // This fails if the kernel has already evicted the inode.
            let _ = notifier.inval_inode(INodeNo(node.id), 0, 0);
        }
    }
}

/// Makes glibc allocate FUSE buffers with `mmap`.
///
/// Each FUSE thread has a 16 MB buffer and touches only a few pages of it. After such buffers have been freed once,
/// glibc serves them from the heap and has to zero them. The resulting gigabytes of resident memory slow down every
/// new process.
fn keep_buffers_apart() {
    #[cfg(target_env = "gnu")]
    {
        const BYTES: libc::c_int = 8 << 20;
        // SAFETY: the call only sets the size from which allocations use `mmap`.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, BYTES) };
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if self.session.is_some() {
            // Unmount even if a process still uses the disk, so that no mount is leaked.
            let _ = (self.force_unmount)();
        }
    }
}
