//! The process that a journal belongs to, and whether it still runs.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::proc;

/// A process. The start time tells it from a later process of the same id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub pid: u32,
    /// In clock ticks since the machine started.
    pub started: u64,
    /// The machine's boot: ticks of another one mean nothing.
    pub boot: String,
    /// The inode of its process id namespace: ids of another one mean nothing.
    pub pid_namespace: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerState {
    Alive,
    Dead,
    /// The owner runs in another process id namespace (a container), which can't be seen from here.
    Elsewhere,
}

impl Owner {
    pub fn this_process() -> io::Result<Self> {
        let pid = std::process::id();
        Ok(Self {
            pid,
            started: proc::stat(&format!("/proc/{pid}/stat"))?.started,
            boot: fs::read_to_string("/proc/sys/kernel/random/boot_id")?
                .trim()
                .to_owned(),
            pid_namespace: fs::metadata("/proc/self/ns/pid")?.ino(),
        })
    }

    pub(crate) fn state(&self, here: &Owner) -> OwnerState {
        if self.boot != here.boot {
            return OwnerState::Dead;
        }
        if self.pid_namespace != here.pid_namespace {
            return OwnerState::Elsewhere;
        }
        match proc::stat(&format!("/proc/{}/stat", self.pid)) {
            Ok(stat) if stat.started == self.started && !matches!(stat.state, 'Z' | 'X') => {
                OwnerState::Alive
            }
            Ok(_) => OwnerState::Dead,
            // Where `/proc` hides the processes of other users, the kernel still tells that there is one.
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
    fn an_owner_is_more_than_its_process_id() {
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
        assert_eq!(contained.state(&here), OwnerState::Elsewhere);
    }
}
