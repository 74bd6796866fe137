//! Notifies a watcher before and after each disk operation, and lets it inject faults.

use std::path::{Path, PathBuf};

use crate::lock::lock;
use crate::node::Node;

/// A file system operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates a file, directory or link.
    Make,
    /// Renames an entry. [`Watcher::before`] receives the old path and [`Watcher::after`] the new one.
    Rename,
    /// Removes an entry.
    Remove,
    /// Reads this number of bytes.
    Read(u32),
    /// Writes this number of bytes.
    Write(u32),
    /// Changes the size of a file or punches a hole.
    Resize,
    /// Reserves space for a range of a file.
    Reserve,
    Sync,
    SyncFolder,
}

impl Action {
    /// Returns whether the operation can affect what is on disk after a power loss.
    pub fn is_durable_step(self) -> bool {
        !matches!(self, Action::Read(_))
    }
}

/// The file that an operation applies to.
pub struct Place<'a> {
    pub(crate) node: &'a Node,
    pub(crate) name: Option<&'a std::ffi::OsStr>,
    /// The offset and length of the affected range.
    pub(crate) part: Option<(u64, u64)>,
}

impl<'a> Place<'a> {
    pub(crate) fn of(node: &'a Node) -> Self {
        let (name, part) = (None, None);
        Self { node, name, part }
    }

    /// Returns the path relative to the root of the disk. This is relatively slow, so call it only when needed.
    pub fn path(&self) -> PathBuf {
        let path = self.node.path();
        self.name.map_or(path.clone(), |name| path.join(name))
    }

    /// Returns whether a write to the affected range needs space that is not allocated yet.
    pub fn needs_space(&self) -> bool {
        let needs = |(at, length)| self.node.needs_space(at, length).unwrap_or(true);
        self.part.is_some_and(needs)
    }

    /// Returns whether the file has an unsynced write that spans several pages. If so, a power loss before the next sync
    /// keeps all but the last of those pages.
    pub fn prepare_tear(&self) -> bool {
        lock(&self.node.unsynced).prepare_tear()
    }

    pub fn ends_with(&self, end: &Path) -> bool {
        self.path().ends_with(end)
    }
}

/// How the disk handles an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskResponse {
    /// Performs the operation normally.
    Do,
    /// Fails with this errno. The data of a failed sync is lost permanently unless it is rewritten.
    Fail(i32),
    /// Writes only this number of bytes and reports a short write.
    Shorten(u32),
    /// Reports a successful sync without syncing.
    Lie,
    /// Flips one bit of the bytes that are read or written.
    FlipBit(u64),
}

/// Observes all operations. Both methods may block, which blocks the calling process too.
pub trait Watcher: Send + Sync {
    /// Called before the operation.
    fn before(&self, _action: Action, _location: &Place<'_>) -> DiskResponse {
        DiskResponse::Do
    }

    /// Called after the operation, before the calling process gets the result.
    fn after(&self, _action: Action, _location: &Place<'_>) {}
}

pub struct Faultless;

impl Watcher for Faultless {}
