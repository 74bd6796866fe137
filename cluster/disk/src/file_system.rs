//! What real file systems leave after a loss of power.

use std::fmt;

/// Disks write whole sectors.
pub const SECTOR: usize = 512;

/// Rules of a real file system with its default options. Each has a journal, which is on the disk
/// up to some change; no later change of a folder, a size or the blocks of a file survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// A sync writes the journal until the latest change of that file or folder. New data may get
    /// its blocks and size before it is written, and reads as zeros then. An overwritten page is
    /// old, new, or a mix of both.
    Ext4,
    /// As ext4, but a file grows only when data is written at its end.
    Xfs,
    /// A sync writes that file or folder with its names, and not the journal. Data is never written
    /// over in place, so a page is old or new.
    Btrfs,
}

impl FileSystem {
    /// Every file system that `like` can name.
    pub const ALL: [Self; 3] = [Self::Ext4, Self::Xfs, Self::Btrfs];

    /// Whether the blocks of a file are allocated before it replaces another one.
    pub(crate) fn flushes(self) -> bool {
        self == Self::Ext4
    }

    pub(crate) fn writes_in_place(self) -> bool {
        self != Self::Btrfs
    }

    /// Whether a page may begin like this after a loss of power. `contents` are the page's former
    /// contents, the oldest first; `has_old` says whether it was on the disk before.
    pub(crate) fn may_have(self, contents: &[Vec<u8>], has_old: bool, found: &[u8]) -> bool {
        let old = &contents[0][..found.len()];
        let is_torn = |new: &[u8]| {
            let mut ends = (0..found.len()).step_by(SECTOR);
            ends.any(|end| found[..end] == new[..end] && found[end..] == old[end..])
        };
        let can_tear = has_old && self.writes_in_place();
        let mut contents = contents.iter();
        contents.any(|new| found == &new[..found.len()] || (can_tear && is_torn(new)))
    }

    /// Whether a sync writes the journal, and not only the synced file.
    pub(crate) fn syncs_journal(self) -> bool {
        self != Self::Btrfs
    }
}

impl fmt::Display for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
            Self::Btrfs => "btrfs",
        })
    }
}

impl std::str::FromStr for FileSystem {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|one| one.to_string() == name);
        found.ok_or_else(|| {
            let all = Self::ALL.map(|one| format!("`{one}`")).join(", ");
            format!("`{name}` is none of the file systems {all}")
        })
    }
}
