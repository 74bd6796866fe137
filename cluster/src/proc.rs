//! Reads process and thread information from `/proc`.

use std::fmt;
use std::fs;
use std::io;
use std::path::PathBuf;

use nix::unistd::{Pid, getpgid};
use serde::{Deserialize, Serialize};

/// The fields of `/proc/<pid>/stat` that keyquake needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stat {
    /// The state code, such as `R`, `S`, `D`, `T` or `Z`.
    pub(crate) state: char,
    pub(crate) group: i32,
    /// The start time in clock ticks since boot.
    pub(crate) started: u64,
}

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

pub(crate) fn stat(path: &str) -> io::Result<Stat> {
    let text = fs::read_to_string(path)?;
    parse_stat(&text).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{path}: unexpected content {text:?}"),
        )
    })
}

/// Parses `/proc/<pid>/stat`. The command name can contain any character, so fields are counted from the last `)`.
fn parse_stat(text: &str) -> Option<Stat> {
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    Some(Stat {
        state: fields.next()?.chars().next()?,
        group: fields.nth(1)?.parse().ok()?,
        started: fields.nth(16)?.parse().ok()?,
    })
}

/// Returns whether a process has exited, even if it has not been reaped yet.
pub(crate) fn has_exited(pid: u32) -> bool {
    stat(&format!("/proc/{pid}/stat")).map_or(true, |stat| matches!(stat.state, 'Z' | 'X'))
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
            let Ok(stat) = stat(&format!("{}/stat", dir.display())) else {
                continue;
            };
            if matches!(stat.state, 'Z' | 'X') {
                continue;
            }
            census.threads += 1;
            census.stopped += u32::from(matches!(stat.state, 'T' | 't'));
            census.switches +=
                fs::read_to_string(dir.join("status")).map_or(0, |text| switches(&text));
        }
    }
    Ok(census)
}

fn switches(status: &str) -> u64 {
    status
        .lines()
        .rev()
        .filter_map(|line| line.split_once(':'))
        .filter(|(name, _)| name.ends_with("voluntary_ctxt_switches"))
        .take(2)
        .filter_map(|(_, value)| value.trim().parse::<u64>().ok())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_in_name() {
        let text = "7 (a) b (c) T 1 42 42 0 -1 4 0 0 0 0 0 0 0 0 20 0 1 0 9876 0 0";
        assert_eq!(
            parse_stat(text),
            Some(Stat {
                state: 'T',
                group: 42,
                started: 9876
            })
        );
        assert_eq!(parse_stat("7 no bracket"), None);
    }

    #[test]
    fn counts_voluntary_and_involuntary_switches() {
        assert_eq!(
            switches("Name:\tx\nvoluntary_ctxt_switches:\t40\nnonvoluntary_ctxt_switches:\t2\n"),
            42
        );
    }

    #[test]
    fn census_includes_own_process() {
        let group = stat("/proc/self/stat").unwrap().group;
        let census = census(group).unwrap();
        assert!(census.threads > 0);
        assert!(!census.is_all_stopped());
    }
}
