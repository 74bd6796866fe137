//! The [`Runtime`] trait, which runs nodes as processes or, in another crate, as containers.

mod checks;
mod clocks;
mod companions;
mod guard;
mod log;
mod process;
mod spawner;
mod tail;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;

use crate::cgroup::NodeResources;
use crate::journal::Undo;
use crate::proc::ThreadCensus;
use crate::spec::NodeSpec;
use crate::status::{Ending, NodeStatus, ProcessExit};
pub use checks::{check_directory, find_on_path};
pub use clocks::{ClockCommand, ClockState, control_clocks_of_others};
pub use log::{LINE_BYTES_MAX, NodeLog};
pub use process::ProcessRuntime;
pub use tail::LogTail;

/// How long to wait for a signal to take effect. A thread that is blocked on disk I/O only stops once the I/O
/// completes.
pub const EFFECT_SECONDS: u64 = 10;
/// How long to wait for all threads of a node to stop before the attempt to pause it is repeated.
const STOPS_WITHIN: Duration = Duration::from_millis(200);
/// The kernel shows a thread as stopped just before its last context switch, which must not count as running.
const SWITCHES_OUT_WITHIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Starts, stops and disrupts nodes, which are identified by their ID.
#[async_trait]
pub trait Runtime: Send + Sync {
    /// Returns the undo entry that must be in the heal journal before this node is started, or `None` if the entry
    /// was written when the runtime was created.
    fn undo(&self, spec: &NodeSpec) -> Option<Undo>;

    /// Starts a node that is down and returns its PID.
    async fn start(&self, spec: &NodeSpec) -> Result<u32, RuntimeError>;

    /// Sends a signal to a node that is up. SIGSTOP and SIGCONT reach every process of the node.
    async fn signal(&self, node: &str, signal: Signal) -> Result<(), RuntimeError>;

    /// Sends SIGKILL and waits for the node to exit.
    async fn kill(&self, node: &str) -> Result<Ending, RuntimeError> {
        self.signal(node, Signal::SIGKILL).await?;
        let limit = Duration::from_secs(EFFECT_SECONDS);
        match tokio::time::timeout(limit, self.wait_exit(node)).await {
            Ok(exit_status) => exit_status,
            Err(_) => Err(self.no_effect(node, Signal::SIGKILL, "")),
        }
    }

    /// Sends SIGTERM, then SIGKILL after `grace`, and waits for the node to exit.
    async fn stop(&self, node: &str, grace: Duration) -> Result<Ending, RuntimeError> {
        self.signal(node, Signal::SIGTERM).await?;
        // A paused process does not handle SIGTERM until it is resumed.
        let _ = self.signal(node, Signal::SIGCONT).await;
        if let Ok(exit_status) = tokio::time::timeout(grace, self.wait_exit(node)).await {
            return exit_status;
        }
        match self.kill(node).await {
            Err(RuntimeError::NotUp {
                status: NodeStatus::Exited(exit_status),
                ..
            }) => Ok(exit_status),
            killed => killed,
        }
    }

    /// Sends SIGSTOP and waits until every thread is stopped.
    async fn pause(&self, node: &str) -> Result<ThreadCensus, RuntimeError> {
        let deadline = deadline();
        loop {
            self.signal(node, Signal::SIGSTOP).await?;
            let soon = deadline.min(Instant::now() + STOPS_WITHIN);
            let stopped = until_threads(
                self,
                node,
                Signal::SIGSTOP,
                soon,
                ThreadCensus::is_all_stopped,
            );
            match stopped.await {
                Err(RuntimeError::NoEffect { .. }) if soon < deadline => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    tokio::time::sleep(SWITCHES_OUT_WITHIN).await;
                    return self.census(node);
                }
            }
            // A thread that is blocked in `vfork` cannot stop. If its child was stopped before `exec`, both have to
            // be resumed before the next attempt.
            self.signal(node, Signal::SIGCONT).await?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends SIGCONT and waits until no thread is stopped.
    async fn resume(&self, node: &str) -> Result<ThreadCensus, RuntimeError> {
        self.signal(node, Signal::SIGCONT).await?;
        let is_resumed = |census: &ThreadCensus| census.threads > 0 && census.stopped == 0;
        until_threads(self, node, Signal::SIGCONT, deadline(), is_resumed).await
    }

    /// Counts the node's threads as reported by the kernel.
    fn census(&self, node: &str) -> Result<ThreadCensus, RuntimeError>;

    /// Returns the binary or image of a running node. The information comes from the kernel or the container engine,
    /// not from the node.
    async fn running(&self, node: &str) -> Result<Running, RuntimeError>;

    /// Returns a node's status, but reports a paused node as running.
    fn liveness(&self, node: &str) -> NodeStatus;

    /// Returns whether a node's process is stopped by a signal.
    fn is_paused(&self, node: &str, pid: u32) -> bool;

    fn status(&self, node: &str) -> NodeStatus {
        match self.liveness(node) {
            NodeStatus::Running { pid } if self.is_paused(node, pid) => NodeStatus::Paused { pid },
            status => status,
        }
    }

    /// Returns the exit of the node's most recent process, or `None` if the node was never started.
    fn exit(&self, node: &str) -> Option<ProcessExit>;

    /// Waits for the node to exit. Returns immediately if it already has.
    async fn wait_exit(&self, node: &str) -> Result<Ending, RuntimeError> {
        let exit = self.exit(node).ok_or_else(|| RuntimeError::NotUp {
            node: node.to_owned(),
            done: "waited for",
            status: NodeStatus::NeverStarted,
        })?;
        Ok(exit.wait().await)
    }

    /// Changes or restores the clocks of a node's processes.
    async fn control_clocks(
        &self,
        node: &str,
        order: ClockCommand,
    ) -> Result<ClockState, RuntimeError>;

    /// Sets or removes a node's CPU limit, in cores (0.1 is a tenth of a core). Reads the limit back and returns it.
    /// The limit persists across restarts.
    async fn limit_cpu(
        &self,
        node: &str,
        _cores: Option<f64>,
    ) -> Result<Option<f64>, RuntimeError> {
        Err(no_limits(node))
    }

    /// Sets or removes a node's memory limit, in bytes. Reads the limit back and returns it. The limit persists across
    /// restarts. The kernel may reject a limit below the node's current usage.
    async fn limit_memory(
        &self,
        node: &str,
        _bytes: Option<u64>,
    ) -> Result<Option<u64>, RuntimeError> {
        Err(no_limits(node))
    }

    /// Returns the node's limits and how often it has hit them.
    async fn allowance(&self, node: &str) -> Result<NodeResources, RuntimeError> {
        Err(no_limits(node))
    }

    /// Builds the error for a signal that had no effect. `seen` adds details about the node's actual state.
    #[doc(hidden)]
    fn no_effect(&self, node: &str, signal: Signal, seen: &str) -> RuntimeError {
        RuntimeError::NoEffect {
            node: node.to_owned(),
            signal: signal.as_str(),
            seconds: EFFECT_SECONDS,
            seen: format!("it is {}{seen}", self.status(node)),
        }
    }
}

fn no_limits(node: &str) -> RuntimeError {
    RuntimeError::NoGroup {
        node: node.to_owned(),
    }
}

/// Returns the time by which a signal that is sent now must have taken effect.
fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(EFFECT_SECONDS)
}

/// Waits until the node's threads show the effect of a signal.
async fn until_threads<R: Runtime + ?Sized>(
    runtime: &R,
    node: &str,
    signal: Signal,
    deadline: Instant,
    shows: impl Fn(&ThreadCensus) -> bool + Send,
) -> Result<ThreadCensus, RuntimeError> {
    loop {
        let census = runtime.census(node)?;
        if shows(&census) {
            return Ok(census);
        }
        if Instant::now() > deadline {
            return Err(runtime.no_effect(node, signal, &format!(": {census}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the past participle that describes a signal's effect in error messages.
pub fn done_by(signal: Signal) -> &'static str {
    match signal {
        Signal::SIGKILL => "killed",
        Signal::SIGTERM => "stopped",
        Signal::SIGSTOP => "paused",
        Signal::SIGCONT => "resumed",
        _ => "signalled",
    }
}

/// What a node is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Running {
    /// A path from which the running binary can be read, even if the original file has been replaced.
    Program(PathBuf),
    /// The ID of the container's image.
    Image(String),
}

#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    #[error("{node} can't be started: it is {status}")]
    AlreadyUp { node: String, status: NodeStatus },
    #[error("{node} can't be {done}: it is not up ({status})")]
    NotUp {
        node: String,
        /// The attempted action as a past participle, such as `killed` or `paused`.
        done: &'static str,
        status: NodeStatus,
    },
    #[error("{node} can't be started: binary {} not found; build it or correct the path", program.display())]
    ProgramNotFound { node: String, program: PathBuf },
    #[error(
        "{node} can't be started: {} can't be executed ({reason}); check that it is an executable file (chmod +x)",
        program.display()
    )]
    NotExecutable {
        node: String,
        program: PathBuf,
        reason: String,
    },
    #[error(
        "{node} can't be started: {} is set-user-ID to uid {owner}, so the current user could not kill it; run \
         keyquake as root, or clear the bit (chmod u-s)", program.display()
    )]
    NotKillable {
        node: String,
        program: PathBuf,
        owner: u32,
    },
    #[error(
        "{node} can't be started: its {role} directory {} can't be {done}: {source}; check its owner and mode, or \
         pass a different --results",
        path.display()
    )]
    Directory {
        node: String,
        /// The directory's purpose, either `data` or `log`.
        role: &'static str,
        path: PathBuf,
        /// The attempted action as a past participle, either `created` or `written to`.
        done: &'static str,
        source: std::io::Error,
    },
    #[error("failed to {what} {node}: {source}")]
    Io {
        node: String,
        what: &'static str,
        source: std::io::Error,
    },
    #[error("failed to {what} {node}: {source}")]
    Engine {
        node: String,
        what: &'static str,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("{node} can't be given resource limits: it has no control group of its own")]
    NoGroup { node: String },
    #[error("failed to {what} {node}: {source}")]
    Group {
        node: String,
        what: &'static str,
        source: crate::cgroup::CgroupError,
    },
    #[error("{node} was sent {signal}, but {seconds} s later {seen}")]
    NoEffect {
        node: String,
        signal: &'static str,
        seconds: u64,
        /// The actual state of the node.
        seen: String,
    },
}
