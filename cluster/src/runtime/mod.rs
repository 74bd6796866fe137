//! What runs a node: a process, or a container (in another crate).

mod beside;
mod checks;
mod clocks;
mod guard;
mod log;
mod process;
mod spawner;
mod tail;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;

use crate::cgroup::Allowance;
use crate::journal::Undo;
use crate::proc::ThreadCensus;
use crate::spec::NodeSpec;
use crate::status::{Ending, NodeStatus};
pub use checks::check_directory;
pub use clocks::{ClockOrder, ClockState, order_clocks_of_others};
pub use log::{LINE_BYTES_MAX, NodeLog};
pub use process::ProcessRuntime;
pub use tail::LogTail;

/// How long a signal's effect is waited for. A thread deep in the disk's queue stops only when it
/// comes back from there.
pub const EFFECT_SECONDS: u64 = 10;
/// How long all threads of a node may take to stop before it is stopped anew.
const STOPS_WITHIN: Duration = Duration::from_millis(200);
const LOOK_AGAIN: Duration = Duration::from_millis(2);

/// Starts, stops and breaks nodes. Nodes are named by their id.
#[async_trait]
pub trait Runtime: Send + Sync {
    /// The undo that must be in the heal journal before this node is started; `None` if it was
    /// written when the runtime was made.
    fn undo(&self, spec: &NodeSpec) -> Option<Undo>;

    /// Starts a node that isn't up; returns its process id.
    async fn start(&self, spec: &NodeSpec) -> Result<u32, RuntimeError>;

    /// Sends a signal to a node that is up; one that stops or continues goes to every process of
    /// the node.
    async fn signal(&self, node: &str, signal: Signal) -> Result<(), RuntimeError>;

    /// SIGKILL, and waits until the node is gone.
    async fn kill(&self, node: &str) -> Result<Ending, RuntimeError> {
        self.signal(node, Signal::SIGKILL).await?;
        let limit = Duration::from_secs(EFFECT_SECONDS);
        match tokio::time::timeout(limit, self.wait_exit(node)).await {
            Ok(ending) => ending,
            Err(_) => Err(self.no_effect(node, Signal::SIGKILL, "")),
        }
    }

    /// SIGTERM, and SIGKILL after `grace`.
    async fn stop(&self, node: &str, grace: Duration) -> Result<Ending, RuntimeError> {
        self.signal(node, Signal::SIGTERM).await?;
        // A paused process takes no notice of SIGTERM before it goes on.
        let _ = self.signal(node, Signal::SIGCONT).await;
        if let Ok(ending) = tokio::time::timeout(grace, self.wait_exit(node)).await {
            return ending;
        }
        match self.kill(node).await {
            Err(RuntimeError::NotUp {
                status: NodeStatus::Exited(ending),
                ..
            }) => Ok(ending),
            killed => killed,
        }
    }

    /// SIGSTOP, and waits until every thread was seen stopped.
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
                stopped => return stopped,
            }
            // A thread that starts a program by vfork waits for it, and does not stop. If the new
            // process was stopped before it runs the program, both must go on first.
            self.signal(node, Signal::SIGCONT).await?;
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// SIGCONT, and waits until no thread is stopped.
    async fn resume(&self, node: &str) -> Result<ThreadCensus, RuntimeError> {
        self.signal(node, Signal::SIGCONT).await?;
        let goes_on = |census: &ThreadCensus| census.threads > 0 && census.stopped == 0;
        until_threads(self, node, Signal::SIGCONT, deadline(), goes_on).await
    }

    /// The node's threads, counted by the kernel.
    fn census(&self, node: &str) -> Result<ThreadCensus, RuntimeError>;

    /// The program or image of a running node, as the kernel or the engine shows it, not the node
    /// itself.
    async fn running(&self, node: &str) -> Result<Running, RuntimeError>;

    fn status(&self, node: &str) -> NodeStatus;

    /// Waits until the node has ended; returns at once if it has.
    async fn wait_exit(&self, node: &str) -> Result<Ending, RuntimeError>;

    /// Changes the clocks that a node's processes read, or makes them right.
    async fn order_clocks(&self, node: &str, order: ClockOrder)
    -> Result<ClockState, RuntimeError>;

    /// Limits a node's processor cores (0.1 is a tenth of one), or lifts the limit; returns the
    /// limits as read back. They stay when the node is started again.
    async fn limit_cpu(
        &self,
        node: &str,
        _cores: Option<f64>,
    ) -> Result<Option<f64>, RuntimeError> {
        Err(no_limits(node))
    }

    /// Limits a node's memory in bytes, or lifts the limit; returns the limits as read back. They
    /// stay when the node is started again. The kernel may refuse less than the node already uses.
    async fn limit_memory(
        &self,
        node: &str,
        _bytes: Option<u64>,
    ) -> Result<Option<u64>, RuntimeError> {
        Err(no_limits(node))
    }

    /// The node's limits, and how often it reached them.
    async fn allowance(&self, node: &str) -> Result<Allowance, RuntimeError> {
        Err(no_limits(node))
    }

    /// The error for a signal without effect; `seen` is the node's state instead.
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

/// When a signal that is sent at this moment must have had its effect.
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
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// The effect of a signal, for an error.
pub fn done_by(signal: Signal) -> &'static str {
    match signal {
        Signal::SIGKILL => "killed",
        Signal::SIGTERM => "stopped",
        Signal::SIGSTOP => "paused",
        Signal::SIGCONT => "resumed",
        _ => "signalled",
    }
}

/// The program of a running node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Running {
    /// A path from which the running program can be read, whatever file has replaced it since.
    Program(PathBuf),
    /// The id of its container's image.
    Image(String),
}

#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    #[error("{node} can't be started: it is {status}")]
    AlreadyUp { node: String, status: NodeStatus },
    #[error("{node} can't be {done}: it is not up ({status})")]
    NotUp {
        node: String,
        /// `killed`, `paused`, ….
        done: &'static str,
        status: NodeStatus,
    },
    #[error("{node} can't be started: there is no program {}; build it, or give the right path", program.display())]
    ProgramNotFound { node: String, program: PathBuf },
    #[error("{node} can't be started: {} can't be executed ({reason}); check that it is a program and its mode (chmod +x)", program.display())]
    NotExecutable {
        node: String,
        program: PathBuf,
        reason: String,
    },
    #[error(
        "{node} can't be started: {} has the set-user-ID bit of uid {owner}, so this user could not end it; \
         run keyquake as root, or take the bit away (chmod u-s)", program.display()
    )]
    NotToBeEnded {
        node: String,
        program: PathBuf,
        owner: u32,
    },
    #[error("{node} can't be started: its {role} directory {} can't be {done}: {source}; check its owner and mode, or choose another --results", path.display())]
    Directory {
        node: String,
        /// `data` or `log`.
        role: &'static str,
        path: PathBuf,
        /// `made` or `written to`.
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
    #[error("{node} can't be limited: it has no control group of its own")]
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
        /// The node's state instead.
        seen: String,
    },
}
