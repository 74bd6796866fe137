//! A disk, its mounts, and the loss of its power.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, io};

use fuser::{BackgroundSession, Config, INodeNo, MountOption, Session, SessionACL};

use crate::file_system::FileSystem;
use crate::files::Files;
use crate::loss::{Loss, Lost};
use crate::server::Server;
use crate::watch::Watcher;

/// How long the kernel may still send requests while the disk is unmounted.
const PATIENCE: Duration = Duration::from_secs(5);

/// A folder of real files, with a record of what is durable.
pub struct Disk {
    files: Arc<Files>,
}

/// A disk at its mount point. Dropping it unmounts the disk.
pub struct Mounted {
    session: Option<BackgroundSession>,
    at: CString,
    files: Arc<Files>,
}

impl Disk {
    /// A disk that keeps its files in `files`, all of them durable. Files with a removal that is
    /// not durable go to `held`, which must be on the same file system. The watcher may inject
    /// faults.
    pub fn open(files: &Path, held: PathBuf, watcher: Arc<dyn Watcher>) -> io::Result<Self> {
        fs::create_dir_all(files)?;
        fs::create_dir_all(&held)?;
        Ok(Self {
            files: Arc::new(Files::open(files, held, watcher)?),
        })
    }

    /// Mounts the disk. The list of mounts has it by this name. It takes the right to mount: of
    /// root, or in a user's own namespaces.
    pub fn mount(&self, name: &str, at: &Path) -> io::Result<Mounted> {
        keep_buffers_apart();
        let mut config = Config::default();
        config.mount_options = vec![
            MountOption::FSName(name.to_owned()),
            MountOption::DefaultPermissions,
            MountOption::NoAtime,
        ];
        config.acl = SessionACL::All;
        config.n_threads = Some(4);
        config.clone_fd = true;
        let session = Session::new(Server(self.files.clone()), at, &config)?;
        Ok(Mounted {
            session: Some(session.spawn()?),
            at: CString::new(at.canonicalize()?.as_os_str().as_bytes())?,
            files: self.files.clone(),
        })
    }

    /// Takes back what is not durable. The disk must not be mounted: the kernel may hold pages of
    /// it.
    pub fn lose_power(&self, loss: Loss) -> io::Result<Lost> {
        self.files.lose(loss)
    }

    /// Makes all files and folders durable, as `sync` and `syncfs` do. The kernel doesn't pass
    /// these on.
    pub fn sync(&self) -> io::Result<()> {
        self.files.sync_all()
    }

    /// Whether a loss of power on this file system may leave exactly the tree in `found`; else why
    /// not, for each state of the journal. Changes are taken back on the way, so this disk is of no
    /// more use.
    pub fn may_leave(
        &self,
        file_system: FileSystem,
        found: &Path,
    ) -> io::Result<Result<(), String>> {
        self.files.may_leave(file_system, found)
    }
}

impl Mounted {
    /// Unmounts the disk, also from under processes that still use it: they get errors. While a
    /// process uses it, the kernel may permit that to root only.
    pub fn unmount(mut self) -> io::Result<()> {
        self.take_away()?;
        if let Some(session) = self.session.take() {
            let deadline = Instant::now() + PATIENCE;
            while !session.guard.is_finished() {
                if Instant::now() > deadline {
                    return Err(io::Error::from_raw_os_error(libc::EBUSY));
                }
                std::thread::sleep(Duration::from_millis(1));
            }
            match session.join() {
                // The kernel was handing over a request, such as the release of a file, while it
                // ended the connection.
                Err(error) if error.raw_os_error() == Some(libc::ECONNABORTED) => {}
                ended => ended?,
            }
        }
        self.files.unmounted();
        Ok(())
    }

    /// Lets the kernel forget its cached pages, so that it reads the files again.
    pub fn forget_pages(&self) {
        let Some(session) = &self.session else { return };
        let notifier = session.notifier();
        for node in self.files.nodes.all() {
            // The kernel may have forgotten the whole file by itself.
            let _ = notifier.inval_inode(INodeNo(node.id), 0, 0);
        }
    }

    /// Unmounts the disk and ends requests under way with an error: a thread of this process may
    /// wait for one, and would for ever.
    fn take_away(&self) -> io::Result<()> {
        // SAFETY: the path ends with a zero.
        let unmount = |flags| match unsafe { libc::umount2(self.at.as_ptr(), flags) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        };
        match unmount(libc::MNT_FORCE | libc::MNT_DETACH) {
            Err(error) if error.raw_os_error() == Some(libc::EPERM) => unmount(libc::MNT_DETACH),
            taken_away => taken_away,
        }
    }
}

/// Each thread that answers the kernel has a buffer of 16 MB, and uses a few pages of it. Once such
/// buffers have come and gone, glibc takes them from its heap, and has to clear them: gigabytes
/// that each new process costs time for.
fn keep_buffers_apart() {
    #[cfg(target_env = "gnu")]
    {
        const BYTES: libc::c_int = 8 << 20;
        // SAFETY: it only sets from which size on memory is mapped by itself.
        unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, BYTES) };
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if self.session.is_some() {
            // Also from under a process that still uses it: no mount may be left.
            let _ = self.take_away();
        }
    }
}
