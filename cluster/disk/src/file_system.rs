//! Models of what real file systems preserve after a power loss.

use std::fmt;
use std::time::Duration;

/// The sector size. Disks write each sector atomically.
pub const SECTOR: usize = 512;

/// The crash behavior of a real file system with default options.
///
/// Each file system has a journal that is committed up to some change. Later changes to directories, file sizes and
/// block allocations are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// A sync commits the journal up to the latest change of the synced file or directory. Block allocations and the
    /// new file size can be committed before the data is written, in which case the data reads as zeros. An overwritten
    /// page has its old content, its new content or a torn mix of both.
    Ext4,
    /// Like ext4, but a file grows only once the data at its end has been written.
    Xfs,
    /// A sync persists only the synced file or directory and the entries that refer to it, without committing the
    /// journal. Data is never overwritten in place, so a page has either its old or its new content.
    Btrfs,
}

impl FileSystem {
    /// All modeled file systems. A plan selects one of them with its `like` key.
    pub const ALL: [Self; 3] = [Self::Ext4, Self::Xfs, Self::Btrfs];

    /// Returns whether this file system allocates blocks for a file's unsynced data when the file is renamed over
    /// another file.
    pub(crate) fn flushes(self) -> bool {
        self == Self::Ext4
    }

    /// Returns the longest time that a change stays uncommitted: the default interval, which the kernel rounds up.
    pub(crate) fn commits_within(self) -> Duration {
        Duration::from_secs(if self == Self::Ext4 { 6 } else { 31 })
    }

    pub(crate) fn writes_in_place(self) -> bool {
        self != Self::Btrfs
    }

    /// Returns whether a page can start with the bytes `found` after a power loss. `contents` holds the versions of the
    /// page, oldest first, and `has_old` indicates whether the page was already on disk.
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

    /// Returns whether a sync commits the journal, rather than just the synced file.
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
            format!("unknown file system `{name}`; expected one of {all}")
        })
    }
}
