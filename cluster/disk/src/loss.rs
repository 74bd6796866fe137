//! The kinds of power loss. Either only the data that the standard guarantees survives, or some unsynced data
//! survives too, as on real file systems.

use crate::file_system::FileSystem;

#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// Everything unsynced is lost. File data needs a sync of the file, and entries need a sync of their directory.
    Unsynced,
    /// Some unsynced data is lost, as it could be on this file system. The seed determines which.
    Like(FileSystem, u64),
}

/// A summary of what a power loss reverted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// The number of files with unsynced data.
    pub files: usize,
    /// The names of these files, sorted.
    pub names: Vec<String>,
    /// The number of entries that were created, renamed or removed without a sync of their directory.
    pub entries: usize,
}
