//! Reads processes, threads and mounts from `/proc`.

use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;

use nix::unistd::{Pid, getpgid};
use procfs::FromRead;
use procfs::process::{MountInfo, Stat, Status};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThreadCensus {
    pub threads: u32,
    /// The number of threads that are stopped by a signal.
    pub stopped: u32,
    /// The total number of context switches across all threads. If this number has not grown, no thread has run.
    pub switches: u64,
}

impl ThreadCensus {
    /// Returns whether there is at least one thread and all threads are stopped.
    pub fn is_all_stopped(&self) -> bool {
        self.threads > 0 && self.stopped == self.threads
    }
}

impl fmt::Display for ThreadCensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} threads stopped, {} context switches",
            self.stopped, self.threads, self.switches
        )
    }
}

pub(crate) fn stat(pid: u32) -> io::Result<Stat> {
    Stat::from_file(format!("/proc/{pid}/stat")).map_err(io::Error::other)
}

/// Parses the text of a `mountinfo` file, and decodes the escapes in its paths.
pub fn mounts(mountinfo: &str) -> impl Iterator<Item = MountInfo> {
    let mounts = mountinfo.lines().flat_map(MountInfo::from_line);
    mounts.map(|mut mount| {
        mount.root = unescaped(&mount.root);
        mount.mount_point = unescaped(&mount.mount_point.to_string_lossy()).into();
        mount.mount_source = mount.mount_source.as_deref().map(unescaped);
        mount
    })
}

/// `procfs` leaves the kernel's octal escapes in place. The backslash is decoded last, so that it starts no escape.
fn unescaped(field: &str) -> String {
    " \t\n#\\".chars().fold(field.to_owned(), |field, ch| {
        field.replace(&format!("\\{:03o}", ch as u8), &ch.to_string())
    })
}

/// Returns whether a process has exited, even if it has not been reaped yet.
pub(crate) fn has_exited(pid: u32) -> bool {
    stat(pid).map_or(true, |stat| matches!(stat.state, 'Z' | 'X'))
}

pub(crate) fn pids() -> io::Result<Vec<u32>> {
    Ok(fs::read_dir("/proc")?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect())
}

/// Returns the ID and the `/proc` directory of each thread of a process, or nothing if the process has exited.
pub fn threads(pid: u32) -> impl Iterator<Item = (i32, PathBuf)> {
    let tasks = fs::read_dir(format!("/proc/{pid}/task"));
    tasks.into_iter().flatten().flatten().filter_map(|task| {
        let id = task.file_name().to_str()?.parse().ok()?;
        Some((id, task.path()))
    })
}

pub(crate) fn is_in_group(pid: u32, group: i32) -> bool {
    getpgid(Some(Pid::from_raw(pid as i32))).is_ok_and(|own| own.as_raw() == group)
}

/// Counts the threads of all processes in a process group, skipping processes that exit during the scan.
pub(crate) fn census(group: i32) -> io::Result<ThreadCensus> {
    census_of(|pid| is_in_group(pid, group))
}

/// Counts the threads of all visible processes except the caller. The Docker agent shares a PID namespace with its
/// node, so it uses this to count the node's threads.
pub fn census_of_others() -> io::Result<ThreadCensus> {
    census_of(|pid| pid != std::process::id())
}

fn census_of(counts: impl Fn(u32) -> bool) -> io::Result<ThreadCensus> {
    let mut census = ThreadCensus::default();
    for pid in pids()? {
        if !counts(pid) {
            continue;
        }
        for (_, dir) in threads(pid) {
            let Ok(stat) = Stat::from_file(dir.join("stat")) else {
                continue;
            };
            if matches!(stat.state, 'Z' | 'X') {
                continue;
            }
            census.threads += 1;
            census.stopped += u32::from(matches!(stat.state, 'T' | 't'));
            if let Ok(status) = Status::from_file(dir.join("status")) {
                census.switches += status.voluntary_ctxt_switches.unwrap_or_default()
                    + status.nonvoluntary_ctxt_switches.unwrap_or_default();
            }
        }
    }
    Ok(census)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn census_includes_own_process() {
        let group = stat(std::process::id()).unwrap().pgrp;
        std::thread::sleep(std::time::Duration::from_millis(1));
        let census = census(group).unwrap();
        assert!(census.threads > 0 && census.switches > 0);
        assert!(!census.is_all_stopped());
    }
}
