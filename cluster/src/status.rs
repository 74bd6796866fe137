//! The run state and exit status of a node.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use nix::sys::signal::Signal;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// Never started by this runtime.
    NeverStarted,
    Running {
        pid: u32,
    },
    /// Stopped by a signal.
    Paused {
        pid: u32,
    },
    Exited(Ending),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The process exited by itself with this code.
    Code(i32),
    Signal(i32),
    /// The kernel killed the process for exceeding its memory limit.
    OutOfMemory,
    /// The exit status was lost.
    Unknown,
}

/// The exit of one process of a node. It keeps referring to that process after the node has restarted.
#[derive(Clone, Debug)]
pub struct ProcessExit {
    ending: watch::Receiver<Option<Ending>>,
    /// The PID, if [`Cluster::subscribe`](crate::Cluster::subscribe) sent this value while the process was running.
    pub pid: Option<u32>,
}

impl ProcessExit {
    /// Subscribes to the channel on which a runtime publishes the exit status of a process.
    pub fn of(exited: &watch::Sender<Option<Ending>>) -> Self {
        Self {
            ending: exited.subscribe(),
            pid: None,
        }
    }

    /// Waits for the process to exit. Returns immediately if it already has.
    pub async fn wait(mut self) -> Ending {
        let exited = self.ending.wait_for(Option::is_some).await;
        exited
            .ok()
            .and_then(|ended| *ended)
            .unwrap_or(Ending::Unknown)
    }
}

impl NodeStatus {
    /// Returns whether the node has a process, either running or paused.
    pub fn is_up(self) -> bool {
        self.pid().is_some()
    }

    pub fn exit_status(self) -> Option<Ending> {
        match self {
            NodeStatus::Exited(exit_status) => Some(exit_status),
            _ => None,
        }
    }

    pub fn pid(self) -> Option<u32> {
        match self {
            NodeStatus::Running { pid } | NodeStatus::Paused { pid } => Some(pid),
            NodeStatus::NeverStarted | NodeStatus::Exited(_) => None,
        }
    }
}

impl From<ExitStatus> for Ending {
    fn from(status: ExitStatus) -> Self {
        match status.signal() {
            Some(signal) => Ending::Signal(signal),
            None => status.code().map_or(Ending::Unknown, Ending::Code),
        }
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ending::Code(code) => write!(f, "exited with code {code}"),
            Ending::Signal(number) => match Signal::try_from(*number) {
                Ok(signal) => write!(f, "ended by signal {number} ({signal})"),
                Err(_) => write!(f, "ended by signal {number}"),
            },
            Ending::OutOfMemory => write!(f, "ended by signal 9 (SIGKILL): out of memory"),
            Ending::Unknown => write!(f, "ended, and its exit status was lost"),
        }
    }
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeStatus::NeverStarted => write!(f, "never started"),
            NodeStatus::Running { pid } => write!(f, "running (pid {pid})"),
            NodeStatus::Paused { pid } => write!(f, "paused (pid {pid})"),
            NodeStatus::Exited(exit_status) => write!(f, "{exit_status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displays_exit_statuses() {
        assert_eq!(
            Ending::from(ExitStatus::from_raw(9)).to_string(),
            "ended by signal 9 (SIGKILL)"
        );
        assert_eq!(
            Ending::Unknown.to_string(),
            "ended, and its exit status was lost"
        );
        assert_eq!(
            Ending::from(ExitStatus::from_raw(0x0300)).to_string(),
            "exited with code 3"
        );
    }
}
