//! What a results directory still has of a run.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use keyquake_results::RunDir;
use serde::{Deserialize, Serialize};

/// Ordered from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KeptFiles {
    All,
    /// Everything but the disks and their copies.
    History,
    /// The plan, the verdict and the report.
    Report,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct RunUsage {
    pub kept: KeptFiles,
    pub bytes: u64,
    /// The result of [`modified`] when the run was measured.
    pub modified: Option<i64>,
}

impl RunUsage {
    pub fn measure(run: &RunDir) -> RunUsage {
        RunUsage {
            modified: modified(run.path()),
            kept: match (run.has_data(), run.has_disks()) {
                (true, true) => KeptFiles::All,
                (true, false) => KeptFiles::History,
                (false, _) => KeptFiles::Report,
            },
            bytes: run.disk_bytes(),
        }
    }
}

/// Returns a directory's modification time in nanoseconds. A run's files are replaced by renaming, which updates it.
pub fn modified(dir: &Path) -> Option<i64> {
    let data = dir.metadata().ok()?;
    Some(
        data.mtime()
            .wrapping_mul(1_000_000_000)
            .wrapping_add(data.mtime_nsec()),
    )
}
