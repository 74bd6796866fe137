//! The kinds of power loss. [`Loss::Unsynced`] keeps only the data that POSIX guarantees to be durable. [`Loss::Like`]
//! also keeps some unsynced data, as real file systems do.

use std::path::PathBuf;

use crate::file_system::FileSystem;

#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// All unsynced changes are lost. File data survives only if the file was synced, and an entry only if its
    /// directory was synced.
    Unsynced,
    /// Some unsynced data is lost, in a way that is possible on the given file system. The seed determines which data.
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
    /// The files in which only part of a write survived, sorted. The paths are relative to the root of the disk.
    pub torn: Vec<PathBuf>,
}
