//! Intercepts a node's `sync` and `syncfs` calls. Linux does not forward them to FUSE file systems, so the node's
//! processes get a seccomp filter that hands both calls to keyquake.

use std::fs;
use std::io;
use std::mem::{size_of, zeroed};
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::{Arc, Weak};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socketpair};

use super::power::Power;
use crate::descriptors;

/// The audit architecture to which the filter's system call numbers apply.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: u32 = 0xC000_003E;
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: u32 = 0xC000_00B7;
/// On other architectures the filter matches no call.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
const ARCHITECTURE: u32 = 0;

/// The offset of the system call number in `seccomp_data`. The architecture follows it.
const CALL_AT: u32 = 0;
const ARCHITECTURE_AT: u32 = 4;

/// Builds a filter that notifies keyquake of `sync` and `syncfs` calls and allows all other system calls.
fn filter() -> [libc::sock_filter; 7] {
    let step = |code: u32, k: u32, jt, jf| libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |at| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at, 0, 0);
    let is = |value, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, yes, no);
    let end = |action| step(libc::BPF_RET | libc::BPF_K, action, 0, 0);
    [
        load(ARCHITECTURE_AT),
        is(ARCHITECTURE, 0, 3),
        load(CALL_AT),
        is(libc::SYS_sync as u32, 2, 0),
        is(libc::SYS_syncfs as u32, 1, 0),
        end(libc::SECCOMP_RET_ALLOW),
        end(libc::SECCOMP_RET_USER_NOTIF),
    ]
}

/// Handles the intercepted calls of one node.
#[derive(Clone)]
pub struct SyncCalls {
    power: Weak<Power>,
}

/// The socket on which a child process sends its seccomp notification descriptor.
pub struct FilterInbox(OwnedFd);

impl FilterInbox {
    /// Returns the descriptor, or `None` if the kernel rejected the filter. The child must have been started.
    pub fn listener(self) -> io::Result<Option<OwnedFd>> {
        match descriptors::receive(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            received => Ok(received?.1.pop()),
        }
    }
}

impl SyncCalls {
    pub(super) fn of(power: &Arc<Power>) -> Self {
        let power = Arc::downgrade(power);
        Self { power }
    }

    /// Returns the filter as an array of `struct sock_filter`, for a process that is not a child of this one.
    pub fn filter_bytes() -> Vec<u8> {
        let bytes = |step: libc::sock_filter| {
            [
                &step.code.to_ne_bytes()[..],
                &[step.jt, step.jf],
                &step.k.to_ne_bytes(),
            ]
            .concat()
        };
        filter().map(bytes).concat()
    }

    /// Makes the command install the filter before it executes.
    pub fn install(command: &mut Command) -> io::Result<FilterInbox> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let (inbox, outbox) = socketpair(AddressFamily::Unix, SockType::Datagram, None, flags)?;
        let mut filter = filter();
        let install = move || {
            let program = libc::sock_fprog {
                len: filter.len() as u16,
                filter: filter.as_mut_ptr(),
            };
            // SAFETY: the filter outlives the call.
            let calls = unsafe {
                libc::syscall(
                    libc::SYS_seccomp,
                    libc::SECCOMP_SET_MODE_FILTER,
                    libc::SECCOMP_FILTER_FLAG_NEW_LISTENER,
                    &raw const program,
                )
            };
            // If the kernel rejects the filter, the node runs without it.
            if calls >= 0 {
                send(outbox.as_raw_fd(), calls as RawFd)?;
            }
            Ok(())
        };
        // SAFETY: the closure only makes system calls. It does not allocate or take locks.
        unsafe { command.pre_exec(install) };
        Ok(FilterInbox(inbox))
    }

    /// Spawns a thread that handles the calls from a filter's `listener` until its last process exits. Without a
    /// listener, this passes `note` a line for the node's log.
    pub fn respond(self, listener: Option<OwnedFd>, note: impl FnOnce(&str)) -> io::Result<()> {
        let Some(calls) = listener else {
            note(
                "the kernel rejected the seccomp filter, so `sync` and `syncfs` will not make data durable",
            );
            return Ok(());
        };
        let thread = std::thread::Builder::new().name("sync-calls".into());
        thread.spawn(move || while handle_next_call(&calls, &self.power).is_ok() {})?;
        Ok(())
    }
}

/// Sends a descriptor over a socket without allocating, which makes it safe to call between `fork` and `exec`.
fn send(socket: RawFd, descriptor: RawFd) -> io::Result<()> {
    const SIZE: u32 = size_of::<RawFd>() as u32;
    let (mut byte, mut control) = (0_u8, [0_u64; 8]);
    let mut part = libc::iovec {
        iov_base: (&raw mut byte).cast(),
        iov_len: 1,
    };
    // SAFETY: all pointers refer to locals that outlive the call, and the buffer is large enough for one descriptor.
    let sent = unsafe {
        let mut message: libc::msghdr = zeroed();
        message.msg_iov = &raw mut part;
        message.msg_iovlen = 1;
        message.msg_control = control.as_mut_ptr().cast();
        message.msg_controllen = libc::CMSG_SPACE(SIZE) as _;
        let header = libc::CMSG_FIRSTHDR(&raw const message);
        (*header).cmsg_level = libc::SOL_SOCKET;
        (*header).cmsg_type = libc::SCM_RIGHTS;
        (*header).cmsg_len = libc::CMSG_LEN(SIZE) as _;
        libc::CMSG_DATA(header)
            .cast::<RawFd>()
            .write_unaligned(descriptor);
        libc::sendmsg(socket, &raw const message, 0)
    };
    match sent {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// Waits for the next call and handles it. An error means that the last process has exited.
fn handle_next_call(calls: &OwnedFd, power: &Weak<Power>) -> io::Result<()> {
    let mut ready = [PollFd::new(
        std::os::fd::AsFd::as_fd(calls),
        PollFlags::POLLIN,
    )];
    if poll(&mut ready, PollTimeout::NONE) == Err(nix::errno::Errno::EINTR) {
        return Ok(());
    }
    if !ready[0]
        .revents()
        .is_some_and(|events| events.contains(PollFlags::POLLIN))
    {
        return Err(io::ErrorKind::BrokenPipe.into());
    }
    // SAFETY: all zeros is a valid value, and the kernel requires a zeroed buffer.
    let mut call: libc::seccomp_notif = unsafe { zeroed() };
    // SAFETY: the kernel writes one value of this type.
    if unsafe {
        libc::ioctl(
            calls.as_raw_fd(),
            libc::SECCOMP_IOCTL_NOTIF_RECV,
            &raw mut call,
        )
    } < 0
    {
        // The calling process was killed in the meantime, which cancels its call.
        return Ok(());
    }
    let synced = match power.upgrade() {
        Some(power) if concerns(&call, &power) => power.sync(),
        _ => Ok(()),
    };
    // Let the kernel execute the call too, since it may cover other file systems.
    let mut response = libc::seccomp_notif_resp {
        id: call.id,
        val: 0,
        error: 0,
        flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
    };
    if let Err(error) = synced
        && i64::from(call.data.nr) == libc::SYS_syncfs
    {
        response.error = -error.raw_os_error().unwrap_or(libc::EIO);
        response.flags = 0;
    }
    // SAFETY: the kernel reads one value of this type. A failure means that the caller is no longer waiting.
    unsafe {
        libc::ioctl(
            calls.as_raw_fd(),
            libc::SECCOMP_IOCTL_NOTIF_SEND,
            &raw mut response,
        )
    };
    Ok(())
}

/// Returns whether a call syncs this disk. `sync` always does, and `syncfs` does if its file is on the disk.
///
/// From inside a user namespace, the files of a container's process are hidden. Its call then counts, because ignoring
/// it could blame a correct store for data loss.
fn concerns(call: &libc::seccomp_notif, power: &Power) -> bool {
    if i64::from(call.data.nr) != libc::SYS_syncfs {
        return true;
    }
    let named = format!("/proc/{}/fd/{}", call.pid, call.data.args[0] as i32);
    match fs::metadata(named) {
        Ok(file) => fs::metadata(power.seen("")).is_ok_and(|disk| disk.dev() == file.dev()),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    }
}
