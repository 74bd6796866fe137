//! Tells a watcher about each operation on the disk, before and after it, and lets it inject
//! faults.

use std::path::{Path, PathBuf};

use crate::node::Node;

/// An operation of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Makes a file, folder or link.
    Make,
    /// Renames an entry. The path is the old one before, and the new one after.
    Rename,
    /// Removes an entry.
    Remove,
    /// Reads so many bytes.
    Read(u32),
    /// Writes so many bytes.
    Write(u32),
    /// Changes a file's size, or makes a hole.
    Resize,
    /// Reserves space for a part of a file.
    Reserve,
    Sync,
    SyncFolder,
}

impl Action {
    /// Whether the operation changes what a loss of power leaves.
    pub fn is_durable_step(self) -> bool {
        !matches!(self, Action::Read(_))
    }
}

/// The file of an operation.
pub struct Place<'a> {
    pub(crate) node: &'a Node,
    pub(crate) name: Option<&'a std::ffi::OsStr>,
    /// Begin and length of the affected part.
    pub(crate) part: Option<(u64, u64)>,
}

impl<'a> Place<'a> {
    pub(crate) fn of(node: &'a Node) -> Self {
        let (name, part) = (None, None);
        Self { node, name, part }
    }

    /// The path below the disk's root. It takes a while, so ask for it only if it matters.
    pub fn path(&self) -> PathBuf {
        let path = self.node.path();
        self.name.map_or(path.clone(), |name| path.join(name))
    }

    /// Whether a write there takes space that the file does not have.
    pub fn needs_space(&self) -> bool {
        let needs = |(at, length)| self.node.needs_space(at, length).unwrap_or(true);
        self.part.is_some_and(needs)
    }

    pub fn ends_with(&self, end: &Path) -> bool {
        self.path().ends_with(end)
    }
}

/// What the disk does with an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskAnswer {
    /// Carries it out.
    Do,
    /// Fails with this error number. A failed sync's data is lost for good, unless it is written
    /// again.
    Fail(i32),
    /// Writes only so many bytes, and tells the program so.
    Shorten(u32),
    /// Reports a successful sync that did not happen.
    Lie,
    /// Flips one bit of the bytes that are read or written.
    FlipBit(u64),
}

/// Hears of all operations. Both calls may take their time: the program waits.
pub trait Watcher: Send + Sync {
    /// Called before the operation.
    fn before(&self, _action: Action, _place: &Place<'_>) -> DiskAnswer {
        DiskAnswer::Do
    }

    /// Called after the operation, before the program gets its result.
    fn after(&self, _action: Action, _place: &Place<'_>) {}
}

pub struct Faultless;

impl Watcher for Faultless {}
