//! Identifies one version of a file, so that what is computed from a large binary can be cached.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileVersion {
    inode: (u64, u64),
    size: u64,
    /// The ctime, which users cannot set.
    changed: Duration,
}

impl FileVersion {
    pub fn of(data: &Metadata) -> FileVersion {
        FileVersion {
            inode: (data.dev(), data.ino()),
            size: data.size(),
            changed: Duration::new(data.ctime().unsigned_abs(), data.ctime_nsec() as u32),
        }
    }

    /// Returns whether this version may be cached. Timestamps are coarse, so a new file could be modified again without
    /// its ctime changing.
    pub fn is_settled(&self) -> bool {
        let age = (UNIX_EPOCH + self.changed).elapsed();
        age.is_ok_and(|age| age > Duration::from_secs(1))
    }
}
