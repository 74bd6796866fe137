//! A watchdog process that kills the nodes when keyquake dies.
//!
//! `PR_SET_PDEATHSIG` kills a node when its parent dies, but not if the node's binary has file capabilities or a
//! set-user-ID bit. The guard is a fork of keyquake that reads from a pipe. Only keyquake keeps the write end open, so
//! the pipe closes when keyquake exits for any reason. Each node writes its PID to the pipe before `exec`.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill, killpg, sigprocmask};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid, fork, getpid, pipe2, read, setsid, write};

/// The maximum number of nodes that can be watched at the same time. Clusters are far smaller.
const NODES_MAX: usize = 64;

/// A handle to the guard process. Dropping it kills the guard.
pub(super) struct Guard {
    process: Pid,
    pipe: OwnedFd,
}

impl Guard {
    pub(super) fn start() -> io::Result<Self> {
        let (inbox, pipe) = pipe2(OFlag::O_CLOEXEC)?;
        // SAFETY: the child only makes system calls, does not allocate and never returns.
        match unsafe { fork() }? {
            ForkResult::Child => {
                drop(pipe);
                run(&inbox)
            }
            ForkResult::Parent { child } => Ok(Self {
                process: child,
                pipe,
            }),
        }
    }

    /// Makes a command register with the guard before `exec`. The spawned process must be a process group leader.
    pub(super) fn watch(&self, command: &mut Command) -> io::Result<()> {
        let pipe = self.pipe.try_clone()?;
        let report = move || {
            // Ignore errors. Even if the guard is dead, the kernel may still kill the node when keyquake exits.
            let _ = write(&pipe, &getpid().as_raw().to_ne_bytes());
            Ok(())
        };
        // SAFETY: the closure makes two system calls. It does not allocate or take locks.
        unsafe { command.pre_exec(report) };
        Ok(())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = kill(self.process, Signal::SIGKILL);
        while waitpid(self.process, None) == Err(Errno::EINTR) {}
    }
}

/// A node's process group, and a pidfd for the group leader. The pidfd is immune to PID reuse.
struct WatchedNode {
    group: Pid,
    leader: OwnedFd,
}

/// The guard's main function, in its own process.
fn run(inbox: &OwnedFd) -> ! {
    // Signals sent to keyquake's process group or terminal must not kill this process.
    let _ = setsid();
    close_others(inbox);
    let _ = sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::all()), None);
    let _ = nix::sys::prctl::set_name(c"node-guard");
    let mut nodes: [Option<WatchedNode>; NODES_MAX] = [const { None }; NODES_MAX];
    let mut message = [0; size_of::<i32>()];
    loop {
        match read(inbox, &mut message) {
            Ok(length) if length == message.len() => {
                let group = Pid::from_raw(i32::from_ne_bytes(message));
                // Reuse the slot of a node that has exited.
                let free = nodes
                    .iter_mut()
                    .find(|slot| slot.as_ref().is_none_or(|node| !is_there(&node.leader)));
                if let (Some(slot), Some(leader)) = (free, open(group)) {
                    *slot = Some(WatchedNode { group, leader });
                }
            }
            Err(Errno::EINTR) => {}
            _ => break,
        }
    }
    for node in nodes.iter().flatten().filter(|node| is_there(&node.leader)) {
        let _ = killpg(node.group, Signal::SIGKILL);
    }
    // SAFETY: `_exit` terminates this process without running keyquake's exit handlers.
    unsafe { libc::_exit(0) }
}

/// Closes the descriptors inherited from keyquake, which would keep the pipes and ports of its other runs open.
fn close_others(kept: &OwnedFd) {
    const STDERR: RawFd = 2;
    let kept = kept.as_raw_fd();
    for (first, last) in [(STDERR + 1, kept - 1), (kept + 1, RawFd::MAX)] {
        // SAFETY: this process uses no other descriptor. The kernel rejects an empty range, which is harmless.
        unsafe { libc::syscall(libc::SYS_close_range, first, last, 0) };
    }
}

fn open(process: Pid) -> Option<OwnedFd> {
    // SAFETY: the system call takes no pointers, and the returned descriptor has no other owner.
    unsafe {
        let descriptor = libc::syscall(libc::SYS_pidfd_open, process.as_raw(), 0);
        (descriptor >= 0).then(|| OwnedFd::from_raw_fd(descriptor as RawFd))
    }
}

/// Returns whether a process still exists, even as a zombie. Its PID cannot be reused until it is gone.
fn is_there(process: &OwnedFd) -> bool {
    let no_info = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: the descriptor is open, the info pointer may be null, and signal 0 is never delivered.
    let sent = unsafe {
        libc::syscall(
            libc::SYS_pidfd_send_signal,
            process.as_raw_fd(),
            0,
            no_info,
            0,
        )
    };
    sent == 0 || Errno::last() != Errno::ESRCH
}
