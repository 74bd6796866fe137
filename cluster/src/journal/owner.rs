//! Identifies the process that owns a journal, and checks whether it is still running.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::proc;

/// The identity of a process. The start time distinguishes it from a later process with the same PID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub pid: u32,
    /// The start time in clock ticks since boot.
    pub started: u64,
    /// The host's boot ID. Start times from different boots are not comparable.
    pub boot: String,
    /// The inode of the PID namespace. PIDs from different namespaces are not comparable.
    pub pid_namespace: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerState {
    Alive,
    Dead,
    /// The owner is in another PID namespace, such as a container, so its state is unknown.
    OtherNamespace,
}

impl Owner {
    pub fn this_process() -> io::Result<Self> {
        let pid = std::process::id();
        Ok(Self {
            pid,
            started: proc::stat(pid)?.starttime,
            boot: fs::read_to_string("/proc/sys/kernel/random/boot_id")?
                .trim()
                .to_owned(),
            pid_namespace: fs::metadata("/proc/self/ns/pid")?.ino(),
        })
    }

    /// Returns whether the process is known to have exited.
    pub fn is_dead(&self) -> bool {
        Owner::this_process().is_ok_and(|here| self.state(&here) == OwnerState::Dead)
    }

    pub(crate) fn state(&self, here: &Owner) -> OwnerState {
        if self.boot != here.boot {
            return OwnerState::Dead;
        }
        if self.pid_namespace != here.pid_namespace {
            return OwnerState::OtherNamespace;
        }
        match proc::stat(self.pid) {
            Ok(stat) if stat.starttime == self.started && !matches!(stat.state, 'Z' | 'X') => {
                OwnerState::Alive
            }
            Ok(_) => OwnerState::Dead,
            // `/proc` may hide other users' processes, but `EPERM` shows that the PID exists.
            Err(_) if kill(Pid::from_raw(self.pid as i32), None) == Err(Errno::EPERM) => {
                OwnerState::Alive
            }
            Err(_) => OwnerState::Dead,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_identity_includes_start_boot_and_namespace() {
        let here = Owner::this_process().unwrap();
        assert_eq!(here.state(&here), OwnerState::Alive);
        let reborn = Owner {
            started: here.started + 1,
            ..here.clone()
        };
        assert_eq!(reborn.state(&here), OwnerState::Dead);
        let last_boot = Owner {
            boot: "another".into(),
            ..here.clone()
        };
        assert_eq!(last_boot.state(&here), OwnerState::Dead);
        let contained = Owner {
            pid_namespace: 1,
            ..here.clone()
        };
        assert_eq!(contained.state(&here), OwnerState::OtherNamespace);
    }
}
