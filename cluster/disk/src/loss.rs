//! The kinds of power loss: only durable data is left by the standard, or some of the rest, as on
//! real file systems.

use crate::file_system::FileSystem;

#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// All unsynced data is lost: file data until a sync of the file, entries until a sync of their
    /// folder.
    Unsynced,
    /// Some unsynced data is lost, drawn by this seed, as this file system may lose it.
    Like(FileSystem, u64),
}

/// Counts of what the loss took back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// Files with unsynced data.
    pub files: usize,
    /// The names of these files, sorted.
    pub names: Vec<String>,
    /// Entries that were made, renamed or removed in a folder that was not synced.
    pub entries: usize,
}
