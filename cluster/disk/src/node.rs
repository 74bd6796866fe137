//! The inodes that the kernel references. Each is held open on the backing file system.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use nix::fcntl::{AT_FDCWD, AtFlags, PosixFadviseAdvice, posix_fadvise, readlinkat};
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::linkat;

use crate::journal::LatestChanges;
use crate::lock::lock;
use crate::page::{PAGE, is_all_data};
use crate::unsynced::Unsynced;

pub const ROOT: u64 = 1;

/// A file, directory or link. The open handle keeps the backing file system from reusing its inode number.
#[derive(Debug)]
pub struct Node {
    /// The inode number on the backing file system.
    pub id: u64,
    handle: File,
    /// A handle for reading and writing, opened on first use.
    file: OnceLock<File>,
    /// The known directory entries of this inode as (parent directory, name), newest last. A file with hard links has
    /// several.
    names: Mutex<Vec<(Arc<Node>, OsString)>>,
    /// The changes to the file that a power loss would revert.
    pub unsynced: Mutex<Unsynced>,
    /// The file's latest changes. Syncing the file commits the journal up to them.
    pub latest: Mutex<LatestChanges>,
    pub failed_syncs: AtomicU64,
    /// The number of links in the holding directory, which keep a removed file so that a power loss can restore it.
    pub holders: AtomicU32,
    /// The FUSE lookup count, which `lookup` requests increment and `forget` requests decrement.
    known: AtomicU64,
}

impl Node {
    fn open(path: &Path) -> io::Result<Self> {
        let handle = OpenOptions::new()
            .read(true)
            .custom_flags(libc::O_PATH | libc::O_NOFOLLOW)
            .open(path)?;
        Ok(Self {
            id: handle.metadata()?.ino(),
            handle,
            file: OnceLock::new(),
            names: Mutex::default(),
            unsynced: Mutex::default(),
            latest: Mutex::default(),
            failed_syncs: AtomicU64::new(0),
            holders: AtomicU32::new(0),
            known: AtomicU64::new(0),
        })
    }

    pub fn root(dir: &Path) -> io::Result<Arc<Self>> {
        Self::open(dir).map(Arc::new)
    }

    /// Returns a path to the file that is independent of its current name.
    pub fn own_path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.handle.as_raw_fd()))
    }

    pub fn entry(&self, name: &OsStr) -> PathBuf {
        self.own_path().join(name)
    }

    /// Returns the last known path relative to the root, for messages and pattern matching.
    pub fn path(&self) -> PathBuf {
        let name = lock(&self.names).last().cloned();
        name.map_or_else(PathBuf::new, |(dir, name)| dir.path().join(name))
    }

    /// Records that the entry `name` in `dir` now refers to this inode.
    pub fn named(&self, dir: &Arc<Node>, name: &OsStr) {
        let mut names = lock(&self.names);
        names.retain(|(other, known)| other.id != dir.id || known != name);
        names.push((dir.clone(), name.to_owned()));
    }

    /// Records that the entry `name` in `dir` was removed. The inode's last remaining name is kept for use in messages.
    pub fn lost_name(&self, dir: &Node, name: &OsStr) {
        let mut names = lock(&self.names);
        if names.len() > 1 {
            names.retain(|(other, known)| other.id != dir.id || known != name);
        }
    }

    /// Creates a hard link to the file on the backing file system.
    pub fn link(&self, to: &Path) -> io::Result<()> {
        // Following the `/proc` link yields the file itself, even if that file is a symbolic link.
        linkat(
            AT_FDCWD,
            &self.own_path(),
            AT_FDCWD,
            to,
            AtFlags::AT_SYMLINK_FOLLOW,
        )?;
        Ok(())
    }

    /// Returns the target of a symbolic link.
    pub fn target(&self) -> io::Result<OsString> {
        Ok(readlinkat(&self.handle, "")?)
    }

    /// Sets the access and modification times. `None` leaves a time unchanged.
    pub fn set_times(&self, times: [Option<SystemTime>; 2]) -> io::Result<()> {
        let [accessed, modified] = times.map(|time| match time {
            None => TimeSpec::UTIME_OMIT,
            Some(time) => {
                TimeSpec::from_duration(time.duration_since(UNIX_EPOCH).unwrap_or_default())
            }
        });
        utimensat(
            AT_FDCWD,
            &self.own_path(),
            &accessed,
            &modified,
            UtimensatFlags::FollowSymlink,
        )?;
        Ok(())
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        self.handle.metadata()
    }

    fn has_name(&self) -> bool {
        self.metadata().is_ok_and(|metadata| metadata.nlink() > 0)
    }

    /// Returns whether a write to this range needs space that is not allocated yet.
    pub fn needs_space(&self, at: u64, length: u64) -> io::Result<bool> {
        const BLOCK: u64 = 512;
        let metadata = self.metadata()?;
        let (end, has) = (at + length, metadata.blocks() * BLOCK);
        let is_without_holes = has >= metadata.len();
        if is_without_holes && end.next_multiple_of(PAGE) <= has {
            return Ok(false);
        }
        Ok(!is_all_data(self.file()?, at, end)?)
    }

    /// Returns the file, opened for reading and, if its mode allows, for writing.
    pub fn file(&self) -> io::Result<&File> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let path = self.own_path();
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => File::open(&path)?,
            other => other?,
        };
        // Readahead would cache preallocated blocks, which then count as data and are saved before a truncation.
        let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM);
        Ok(self.file.get_or_init(|| file))
    }
}

/// All inodes that the kernel references, by inode number.
#[derive(Debug)]
pub struct Nodes {
    pub root: Arc<Node>,
    known: Mutex<HashMap<u64, Arc<Node>>>,
}

impl Nodes {
    pub fn new(root: Arc<Node>) -> Self {
        Self {
            root,
            known: Mutex::default(),
        }
    }

    /// Returns the node with this ID. The kernel only uses IDs that it has looked up before.
    pub fn get(&self, id: u64) -> io::Result<Arc<Node>> {
        if id == ROOT {
            return Ok(self.root.clone());
        }
        let found = lock(&self.known).get(&id).cloned();
        found.ok_or_else(|| io::Error::from_raw_os_error(libc::ESTALE))
    }

    /// Looks up a directory entry for the kernel and increments the lookup count of its node.
    pub fn look_up(&self, dir: &Arc<Node>, name: &OsStr) -> io::Result<Arc<Node>> {
        let found = Node::open(&dir.entry(name))?;
        let mut known = lock(&self.known);
        let node = known
            .entry(found.id)
            .or_insert_with(|| Arc::new(found))
            .clone();
        node.known.fetch_add(1, Ordering::Relaxed);
        drop(known);
        node.named(dir, name);
        Ok(node)
    }

    /// Returns the node of a directory entry if the kernel references it.
    pub fn known(&self, dir: &Node, name: &OsStr) -> Option<Arc<Node>> {
        let metadata = std::fs::symlink_metadata(dir.entry(name)).ok()?;
        lock(&self.known).get(&metadata.ino()).cloned()
    }

    /// Decrements the lookup count of a node by `times`.
    pub fn forget(&self, id: u64, times: u64) {
        let node = lock(&self.known).get(&id).cloned();
        if let Some(node) = node {
            node.known.fetch_sub(times, Ordering::Relaxed);
            self.release_node(&node);
        }
    }

    /// Closes a node unless the kernel references it or it is needed to simulate a power loss. Closing frees the space
    /// of an unlinked file.
    pub fn release_node(&self, node: &Node) {
        let mut known = lock(&self.known);
        let is_needed = node.known.load(Ordering::Relaxed) > 0
            || node.holders.load(Ordering::Relaxed) > 0
            || (!lock(&node.unsynced).is_empty() && node.has_name());
        if !is_needed {
            known.remove(&node.id);
        }
    }

    pub fn forget_all(&self) {
        for node in self.all() {
            node.known.store(0, Ordering::Relaxed);
            self.release_node(&node);
        }
    }

    pub fn all(&self) -> Vec<Arc<Node>> {
        lock(&self.known).values().cloned().collect()
    }
}
