//! The system calls that mount and unmount a disk. They are the only part of this crate that needs privileges.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

/// The path of the FUSE device.
pub const DEVICE: &str = "/dev/fuse";

/// Mounts a newly opened [`DEVICE`] at `at`, with `name` as its source in the mount table. Every access to the mount
/// blocks until the device is [served](crate::Disk::serve).
pub fn mount_device(device: &File, name: &str, at: &Path) -> io::Result<()> {
    let point = fs::metadata(at)?;
    let options = format!(
        "fd={},rootmode={:o},user_id={},group_id={},default_permissions,allow_other",
        device.as_raw_fd(),
        libc::S_IFDIR,
        point.uid(),
        point.gid()
    );
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOATIME;
    Ok(mount(Some(name), at, Some("fuse"), flags, Some(&*options))?)
}

/// Unmounts `at` even if it is in use, and aborts the requests that are in flight. Otherwise a thread of the serving
/// process that waits for such a request would block forever.
pub fn force_unmount(at: &Path) -> io::Result<()> {
    let lazy = MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW;
    match umount2(at, lazy | MntFlags::MNT_FORCE) {
        // Older kernels do not allow aborting in a user namespace.
        Err(Errno::EPERM) => Ok(umount2(at, lazy)?),
        unmounted => Ok(unmounted?),
    }
}
