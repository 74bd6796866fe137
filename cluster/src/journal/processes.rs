//! Finds and kills the processes of a run.
//!
//! Each process is pinned with a pidfd before it is inspected, so a process that reuses a PID is never killed by
//! mistake. A node is identified by the marker in its environment. If the environment is unreadable because the binary
//! has file capabilities, the node is identified by its initial process instead.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::{NODE_VARIABLE, RUN_VARIABLE};
use crate::proc;

/// How long a killed process may take to exit.
const EXIT_TIMEOUT_MS: u16 = 5_000;
/// How long a process with an empty environment is assumed to be in the middle of an `exec`.
const EXEC_WITHIN: Duration = Duration::from_millis(500);
/// The maximum number of scans. Processes may fork while they are being killed, so one scan is not enough.
const SWEEPS_MAX: usize = 10;

/// Maps a process group ID to the node that leads the group.
pub(crate) type Leaders = BTreeMap<i32, String>;

/// The result of [`kill_marked`], with one line for each process.
#[derive(Default)]
pub(crate) struct Kills {
    pub(crate) killed: Vec<String>,
    pub(crate) failed: Vec<String>,
}

/// Kills every process that has the marker and belongs to a `wanted` node. Repeats until a scan finds none.
pub(crate) fn kill_marked(
    marker: &str,
    leaders: &Leaders,
    wanted: impl Fn(&str) -> bool,
) -> io::Result<Kills> {
    let mut kills = Kills::default();
    let deadline = Instant::now() + EXEC_WITHIN;
    for _ in 0..SWEEPS_MAX {
        let mut found = false;
        for pid in proc::pids()?
            .into_iter()
            .filter(|&pid| pid != std::process::id())
        {
            let Some((process, node)) =
                marked(pid, marker, leaders, deadline).filter(|(_, node)| wanted(node))
            else {
                continue;
            };
            let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            let line = format!("process {pid} ({}) of {node}", name.trim());
            match kill(&process) {
                Ok(()) => {
                    found = true;
                    kills.killed.push(line);
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    kills
                        .failed
                        .push(format!("{line}: {error}; run `keyquake heal` as root"));
                }
                Err(error) => {
                    kills.failed.push(format!("{line}: {error}"));
                }
            }
        }
        if !found || !kills.failed.is_empty() {
            return Ok(kills);
        }
    }
    kills.failed.push(format!(
        "new processes of the run {marker} keep appearing; search /proc/*/environ for {RUN_VARIABLE}"
    ));
    Ok(kills)
}

/// Returns a pidfd and the node name if the process belongs to the run with this marker.
fn marked(
    pid: u32,
    marker: &str,
    leaders: &Leaders,
    deadline: Instant,
) -> Option<(OwnedFd, String)> {
    let process = pidfd_open(pid).ok()?;
    let environment = match environment(pid, deadline) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let stat = proc::stat(pid).ok()?;
            // Skip zombies, whose environment is also unreadable.
            let lives = !matches!(stat.state, 'Z' | 'X');
            let node = leaders.get(&stat.pgrp).filter(|_| lives)?;
            return Some((process, node.clone()));
        }
        environment => environment.ok()?,
    };
    let value = |name: &str| {
        environment
            .split(|&byte| byte == 0)
            .find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
    };
    (value(RUN_VARIABLE)? == marker.as_bytes()).then(|| {
        (
            process,
            String::from_utf8_lossy(value(NODE_VARIABLE).unwrap_or_default()).into_owned(),
        )
    })
}

/// Reads the environment of a process. Retries while the environment is empty, which happens briefly during an `exec`.
fn environment(pid: u32, deadline: Instant) -> io::Result<Vec<u8>> {
    loop {
        let environment = fs::read(format!("/proc/{pid}/environ"))?;
        // Kernel threads and zombies have neither an environment nor an executable.
        let has_exe = || fs::read_link(format!("/proc/{pid}/exe")).is_ok();
        if !environment.is_empty() || Instant::now() > deadline || !has_exe() {
            return Ok(environment);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

fn pidfd_open(pid: u32) -> io::Result<OwnedFd> {
    // SAFETY: the system call takes no pointers, and the returned descriptor has no other owner.
    unsafe {
        let descriptor = libc::syscall(libc::SYS_pidfd_open, pid as libc::pid_t, 0);
        if descriptor < 0 {
            Err(io::Error::last_os_error())
        } else {
            Ok(OwnedFd::from_raw_fd(descriptor as i32))
        }
    }
}

/// Sends SIGKILL and waits for the process to exit.
fn kill(process: &OwnedFd) -> io::Result<()> {
    let no_info = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: the descriptor is open, and the info pointer may be null.
    let sent = unsafe {
        libc::syscall(
            libc::SYS_pidfd_send_signal,
            process.as_raw_fd(),
            libc::SIGKILL,
            no_info,
            0,
        )
    };
    if sent < 0 {
        let error = io::Error::last_os_error();
        return if error.raw_os_error() == Some(libc::ESRCH) {
            Ok(())
        } else {
            Err(error)
        };
    }
    let mut exited = [PollFd::new(process.as_fd(), PollFlags::POLLIN)];
    match poll(&mut exited, PollTimeout::from(EXIT_TIMEOUT_MS))? {
        0 => Err(io::Error::other(format!(
            "still running {EXIT_TIMEOUT_MS} ms after SIGKILL"
        ))),
        _ => Ok(()),
    }
}
