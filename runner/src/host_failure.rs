//! Detects the failures of the host that would otherwise be blamed on the store. The run then ends without a verdict.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::statvfs::statvfs;
use tokio::sync::SetOnce;

/// Below this much free space, a write of the store may fail. etcd's Raft library allocates files of 64 MB.
pub const FREE_BYTES_MIN: u64 = 64 << 20;
const FREE_INODES_MIN: u64 = 100;
const FREE_DESCRIPTORS_MIN: u64 = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A failure of the host or of keyquake's own services.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct HostFailure(pub(crate) String);

/// The first failure of a run.
pub(crate) type FailureSlot = Arc<SetOnce<HostFailure>>;

/// Returns the space that this user has on the file system of a directory, or `None` if it has no known limit.
pub fn free_bytes(dir: &Path) -> Option<u64> {
    let disk = statvfs(dir).ok().filter(|disk| disk.blocks() > 0)?;
    Some(disk.blocks_available().saturating_mul(disk.fragment_size()))
}

fn free_inodes(dir: &Path) -> Option<u64> {
    let disk = statvfs(dir).ok().filter(|disk| disk.files() > 0)?;
    Some(disk.files_available())
}

/// Fails if the file system of a directory is too full for a run.
pub fn check_space(dir: &Path) -> Result<(), HostFailure> {
    let lack = if let Some(bytes @ ..FREE_BYTES_MIN) = free_bytes(dir) {
        format!("{} MiB", bytes >> 20)
    } else if let Some(inodes @ ..FREE_INODES_MIN) = free_inodes(dir) {
        format!("{inodes} inodes")
    } else {
        return Ok(());
    };
    Err(HostFailure(format!(
        "the disk of the results directory is full ({lack} free), which is not a bug in the store; free some space, \
         or pass another --results"
    )))
}

/// Raises the limit on open files as far as the user may. This process opens every file on the disks that it serves, so
/// a few concurrent runs exceed the usual soft limit of 1,024.
pub(crate) fn raise_file_limit() {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        // If this fails, `check_descriptors` reports the consequence.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
}

/// Fails if this process can open few more files. A node would see that as an error of its disk.
fn check_descriptors() -> Result<(), HostFailure> {
    let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
    // A new descriptor has the lowest free number.
    let used = File::open("/dev/null").map_or(limit, |file| file.as_raw_fd().unsigned_abs().into());
    if limit.saturating_sub(used) >= FREE_DESCRIPTORS_MIN {
        return Ok(());
    }
    Err(HostFailure(format!(
        "keyquake has reached its limit of {limit} open files, which is not a bug in the store; raise the hard limit \
         (ulimit -Hn), or run fewer trials in parallel"
    )))
}

/// Watches the disk that holds a run directory, and the files that keyquake has created in it.
pub(crate) struct HostWatch {
    dir: PathBuf,
    modes: Vec<(PathBuf, u32)>,
    slot: FailureSlot,
}

impl HostWatch {
    /// Only the host changes the permissions of `files`. Those that do not exist are ignored.
    pub fn new(dir: &Path, files: impl IntoIterator<Item = PathBuf>, slot: FailureSlot) -> Self {
        let modes = files.into_iter().filter_map(|file| {
            let mode = mode(&file)?;
            Some((file, mode))
        });
        HostWatch {
            dir: dir.to_owned(),
            modes: modes.collect(),
            slot,
        }
    }

    /// Checks the host now, and returns the first failure so far.
    pub fn failure(&self) -> Option<HostFailure> {
        let checked = check_space(&self.dir).and_then(|()| check_descriptors());
        if let Err(failure) = checked.and_then(|()| self.check_modes()) {
            let _ = self.slot.set(failure);
        }
        self.slot.get().cloned()
    }

    pub async fn wait(&self) -> HostFailure {
        loop {
            if let Some(failure) = self.failure() {
                return failure;
            }
            let _ = tokio::time::timeout(POLL_INTERVAL, self.slot.wait()).await;
        }
    }

    fn check_modes(&self) -> Result<(), HostFailure> {
        match self
            .modes
            .iter()
            .find(|(file, old)| mode(file) != Some(*old))
        {
            None => Ok(()),
            Some((file, _)) => Err(HostFailure(format!(
                "another program removed {} or changed its permissions, which is not a bug in the store; leave the \
                 directory of a run alone until it has finished",
                file.display()
            ))),
        }
    }
}

fn mode(file: &Path) -> Option<u32> {
    Some(fs::metadata(file).ok()?.mode())
}
