//! The process in the helper container. It has a single thread, which lets it change its mount namespace.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keyquake_cluster::{
    FUSE_DEVICE, MountCall, OwnMounts, descriptors, mounts_of_run, recover_disks,
    switch_device_for_clients,
};
use nix::NixPath;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat};
use nix::sched::{CloneFlags, setns};
use nix::sys::stat::Mode;
use nix::unistd::{setfsgid, setfsuid};

use super::{Greeting, Request, Response};

/// How often to check that keyquake is alive. A killed keyquake keeps its connection open for as long as one of its
/// threads waits for its own file system.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long the nodes may take to die with keyquake.
const NODES_EXIT: Duration = Duration::from_millis(300);

struct Server {
    run: Greeting,
    /// The root directory of the container, through which its `/dev` and `/proc` stay reachable.
    root: File,
    /// The container's mount namespace. Without a reference, the kernel would unmount it once this process leaves.
    own_namespace: File,
    /// keyquake's mount namespace.
    namespace: OwnedFd,
    /// keyquake's `/proc/PID/stat`.
    stat: File,
}

/// Serves keyquake until it disconnects or dies, and then recovers the disks that are still mounted.
pub(crate) fn serve(socket: &str) -> io::Result<()> {
    let stream = UnixStream::connect(socket)?;
    let (message, received) = descriptors::receive(&stream)?;
    let Ok([namespace, stat]) = <[OwnedFd; 2]>::try_from(received) else {
        return Err(io::Error::other("keyquake did not send its namespace"));
    };
    let server = Server {
        run: serde_json::from_slice(&message)?,
        root: File::open("/")?,
        own_namespace: File::open("/proc/self/ns/mnt")?,
        namespace,
        stat: stat.into(),
    };
    stream.set_read_timeout(Some(LIVENESS_INTERVAL))?;
    let mut result = Ok(None);
    while respond(&stream, result).is_ok() {
        let Some((request, sent)) = server.next_request(&stream) else {
            break;
        };
        result = server.execute(request, sent);
    }
    server.recover()
}

fn respond(stream: &UnixStream, result: io::Result<Option<OwnedFd>>) -> io::Result<()> {
    let (response, descriptor) = match result {
        Ok(descriptor) => (Response::Done, descriptor),
        Err(error) => {
            let errno = error.raw_os_error().map(Response::Errno);
            (
                errno.unwrap_or_else(|| Response::Refused(error.to_string())),
                None,
            )
        }
    };
    let sent = Vec::from_iter(descriptor.iter().map(AsFd::as_fd));
    descriptors::send(stream, &serde_json::to_vec(&response)?, &sent)
}

impl Server {
    fn next_request(&self, stream: &UnixStream) -> Option<(Request, Option<OwnedFd>)> {
        loop {
            match descriptors::receive(stream) {
                Ok((message, mut sent)) => {
                    return Some((serde_json::from_slice(&message).ok()?, sent.pop()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock && self.is_alive() => {}
                Err(_) => return None,
            }
        }
    }

    fn is_alive(&self) -> bool {
        let mut text = [0; 128];
        let length = self.stat.read_at(&mut text, 0).unwrap_or(0);
        // The state follows the name of the command, which is in parentheses.
        let fields = text[..length].rsplit(|&byte| byte == b')').next();
        matches!(fields, Some([b' ', state, ..]) if !b"ZX".contains(state))
    }

    fn execute(&self, request: Request, sent: Option<OwnedFd>) -> io::Result<Option<OwnedFd>> {
        match request {
            Request::Mount(call, at) => {
                enter(&self.namespace)?;
                match &call {
                    MountCall::Detach | MountCall::Abort => check_path(at.parent().unwrap_or(&at))?,
                    MountCall::Bind { from } => check_path(from).and(check_path(&at))?,
                    MountCall::Memory { .. } | MountCall::Fuse { .. } => check_path(&at)?,
                }
                call.execute(&at, || self.open_own(FUSE_DEVICE, OFlag::O_RDWR))
            }
            Request::Attach(dirs) => {
                let target = sent.ok_or_else(|| io::Error::other("no namespace was sent"))?;
                dirs.iter()
                    .try_for_each(|dir| attach(self.namespace.as_fd(), target.as_fd(), dir))?;
                Ok(None)
            }
            Request::Device { own, nodes } => {
                // The device file is in the container. A helper that may not change its namespace has never left it.
                let _ = enter(&self.own_namespace);
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()?;
                let device = runtime.block_on(switch_device_for_clients(own, &nodes));
                device.map(Some).map_err(io::Error::other)
            }
        }
    }

    /// Opens a file of the container.
    fn open_own(&self, path: &str, flags: OFlag) -> io::Result<File> {
        let (path, flags) = (path.trim_start_matches('/'), flags | OFlag::O_CLOEXEC);
        Ok(openat(&self.root, path, flags, Mode::empty())?.into())
    }

    fn mounted(&self) -> io::Result<Vec<PathBuf>> {
        let mountinfo =
            io::read_to_string(self.open_own("/proc/self/mountinfo", OFlag::O_RDONLY)?)?;
        Ok(mounts_of_run(&mountinfo, &self.run.marker))
    }

    fn recover(&self) -> io::Result<()> {
        // A helper that may not enter the namespace has mounted nothing.
        if enter(&self.namespace).is_err() || self.mounted()?.is_empty() {
            return Ok(());
        }
        std::thread::sleep(NODES_EXIT);
        let mounted = self.mounted()?;
        // The files must belong to the user. The capability to unmount does not depend on these IDs.
        setfsgid(self.run.gid.into());
        setfsuid(self.run.uid.into());
        let recovered = recover_disks(&self.run.run_dir, &mounted, &OwnMounts);
        recovered.map(drop).map_err(io::Error::other)
    }
}

fn enter(namespace: impl AsFd) -> io::Result<()> {
    Ok(setns(namespace, CloneFlags::CLONE_NEWNS)?)
}

/// Rejects a path with a symbolic link. Nodes can write to the run directory, and must not redirect a mount.
fn check_path(path: &Path) -> io::Result<()> {
    if fs::canonicalize(path)? == path {
        return Ok(());
    }
    let text = format!("{} contains a symbolic link", path.display());
    Err(io::Error::other(text))
}

/// Clones the mount at `dir` from one mount namespace into another.
pub(super) fn attach(from: BorrowedFd<'_>, to: BorrowedFd<'_>, dir: &Path) -> io::Result<()> {
    enter(from)?;
    check_path(dir)?;
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC;
    // SAFETY: the path is a C string that outlives the call.
    let clone = dir.with_nix_path(|dir| unsafe {
        libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, dir.as_ptr(), flags)
    })?;
    // SAFETY: the kernel has just created the descriptor for this process.
    let clone = unsafe { OwnedFd::from_raw_fd(Errno::result(clone)? as i32) };
    enter(to)?;
    // SAFETY: both paths are C strings that outlive the call.
    let moved = dir.with_nix_path(|dir| unsafe {
        let (source, flags) = (clone.as_raw_fd(), libc::MOVE_MOUNT_F_EMPTY_PATH);
        libc::syscall(
            libc::SYS_move_mount,
            source,
            c"".as_ptr(),
            libc::AT_FDCWD,
            dir.as_ptr(),
            flags,
        )
    })?;
    Errno::result(moved)?;
    Ok(())
}
