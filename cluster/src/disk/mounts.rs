//! Creates, finds and removes the mounts of a run.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use forgetful_disk::{DEVICE, force_unmount, mount_device};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serde::{Deserialize, Serialize};

use crate::proc;

/// The prefix of the source name of a run's mounts. It is followed by the run's marker.
const PREFIX: &str = "keyquake-";

/// A change to a mount point in keyquake's mount namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MountCall {
    /// Mounts a tmpfs of this size, which belongs to the owner of the mount point.
    Memory {
        source: String,
        bytes: u64,
    },
    /// Mounts a FUSE device, and returns it.
    Fuse {
        source: String,
    },
    Bind {
        from: PathBuf,
    },
    /// Unmounts lazily. Open files stay readable.
    Detach,
    /// Unmounts, and fails all further requests to a FUSE file system, also through its other mounts.
    Abort,
}

/// Changes the mounts that keyquake sees.
pub trait Mounter: Send + Sync {
    fn call(&self, call: MountCall, at: &Path) -> io::Result<Option<OwnedFd>>;

    /// Returns what a user can do if mounting fails.
    fn remedy(&self) -> &'static str;
}

/// Mounts with the privileges of this process.
pub struct OwnMounts;

impl Mounter for OwnMounts {
    fn call(&self, call: MountCall, at: &Path) -> io::Result<Option<OwnedFd>> {
        call.execute(at, || File::options().read(true).write(true).open(DEVICE))
    }

    fn remedy(&self) -> &'static str {
        "mounting requires root or unprivileged user namespaces, and power losses, disk faults and `file` triggers \
         also require /dev/fuse; --runtime docker needs neither"
    }
}

impl MountCall {
    /// Makes the system calls in the mount namespace of this process.
    pub fn execute(
        &self,
        at: &Path,
        open_fuse: impl FnOnce() -> io::Result<File>,
    ) -> io::Result<Option<OwnedFd>> {
        let none = None::<&str>;
        match self {
            Self::Memory { source, bytes } => {
                let point = nix::sys::stat::stat(at)?;
                let (uid, gid) = (point.st_uid, point.st_gid);
                let options = format!("size={bytes},mode=0755,uid={uid},gid={gid}");
                let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
                mount(Some(&**source), at, Some("tmpfs"), flags, Some(&*options))?;
            }
            Self::Fuse { source } => {
                let device = open_fuse()?;
                mount_device(&device, source, at)?;
                return Ok(Some(device.into()));
            }
            Self::Bind { from } => mount(Some(from), at, none, MsFlags::MS_BIND, none)?,
            Self::Detach => umount2(at, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW)?,
            Self::Abort => force_unmount(at)?,
        }
        Ok(None)
    }
}

/// Returns the mount points of a run's file systems that the text of a `mountinfo` file lists, newest first.
pub fn mounts_of_run(mountinfo: &str, marker: &str) -> Vec<PathBuf> {
    let own = proc::mounts(mountinfo).filter(|mount| {
        matches!(&*mount.fs_type, "tmpfs" | "fuse") && mount.mount_source == Some(source(marker))
    });
    let mut found = Vec::from_iter(own.map(|mount| mount.mount_point));
    found.reverse();
    found
}

pub(super) fn source(marker: &str) -> String {
    format!("{PREFIX}{marker}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_own_mounts() {
        let mounts = "\
36 25 0:30 / /runs/a\\040b/disks/n1 rw shared:9 - tmpfs keyquake-r@1-2 rw,size=1024k
37 25 0:30 /data /runs/a\\040b/nodes/n1 rw - tmpfs keyquake-r@1-2 rw,size=1024k
38 25 0:31 / /runs/other rw - tmpfs keyquake-r@1-23 rw
40 25 0:32 / /runs/\\134040 rw - fuse keyquake-r@1-2 rw
39 25 8:1 / /keyquake-r@1-2 rw - ext4 keyquake-r@1-2 rw
";
        let wanted = ["/runs/\\040", "/runs/a b/nodes/n1", "/runs/a b/disks/n1"].map(PathBuf::from);
        assert_eq!(mounts_of_run(mounts, "r@1-2"), wanted);
    }
}
