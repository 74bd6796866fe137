//! Runs nodes as child processes of keyquake.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use tokio::sync::watch;

use super::checks::{check_binary, check_directory, not_started};
use super::clocks::{self, ClockCommand, ClockState};
use super::companions;
use super::guard::Guard;
use super::log::NodeLog;
use super::spawner::Spawner;
use super::{EFFECT_SECONDS, Running, Runtime, RuntimeError, done_by};
use crate::cgroup::{CgroupError, Group, Groups, NodeResources};
use crate::disk::{Disks, SyncCalls};
use crate::journal::{NODE_VARIABLE, RUN_VARIABLE, Undo};
use crate::network::Network;
use crate::proc::{self, ThreadCensus};
use crate::spec::NodeSpec;
use crate::status::{Ending, NodeStatus, ProcessExit};

const SIGKILL: i32 = Signal::SIGKILL as i32;

/// Runs each node as a child process in its own namespace of `network`.
///
/// Each node is a process group leader, is killed when keyquake exits, and has the run's marker in its environment.
/// Dropping the runtime kills its nodes.
pub struct ProcessRuntime {
    network: Arc<Network>,
    marker: String,
    started: Instant,
    spawner: Spawner,
    /// The guard process, which lives as long as any node does.
    guard: Mutex<Weak<Guard>>,
    nodes: Mutex<HashMap<String, Arc<NodeProcess>>>,
    groups: Option<Arc<Groups>>,
    disks: Option<Arc<Disks>>,
}

/// A single invocation of a node's process, from start to exit.
struct NodeProcess {
    group: Pid,
    /// Whether the process has been reaped, after which its PID may be reused. Signals are sent while this lock is
    /// held, so that they never hit an unrelated process.
    reaped: Mutex<bool>,
    exited: watch::Sender<Option<Ending>>,
    control: Option<Group>,
    program: Option<File>,
    /// The OOM kill count of the node's cgroup before this start.
    killed_before: Option<u64>,
}

impl ProcessRuntime {
    /// Creates a runtime for the run with this marker ([`crate::journal::Journal::marker`]). Log timestamps are
    /// relative to `started`.
    pub fn new(network: Arc<Network>, marker: &str, started: Instant) -> io::Result<Self> {
        Ok(Self {
            network,
            marker: marker.to_owned(),
            started,
            spawner: Spawner::start()?,
            guard: Mutex::default(),
            nodes: Mutex::new(HashMap::new()),
            groups: None,
            disks: None,
        })
    }

    /// Forwards the `sync` calls of nodes to these disks.
    pub fn on_disks(mut self, disks: Arc<Disks>) -> Self {
        self.disks = Some(disks);
        self
    }

    /// Puts each node in its cgroup, so that it can be limited.
    pub fn grouped(mut self, groups: Arc<Groups>) -> Self {
        self.groups = Some(groups);
        self
    }

    /// Returns the watchdog process that kills the nodes if keyquake dies, and starts it if it is not running.
    fn guard(&self) -> io::Result<Arc<Guard>> {
        let mut known = self.guard.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(guard) = known.upgrade() {
            return Ok(guard);
        }
        let guard = Arc::new(Guard::start()?);
        *known = Arc::downgrade(&guard);
        Ok(guard)
    }

    fn group(&self, node: &str) -> Option<&Group> {
        self.groups.as_ref()?.of(node)
    }

    fn limitable(&self, node: &str) -> Result<&Group, RuntimeError> {
        self.group(node).ok_or_else(|| RuntimeError::NoGroup {
            node: node.to_owned(),
        })
    }

    fn nodes(&self) -> MutexGuard<'_, HashMap<String, Arc<NodeProcess>>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn process(&self, node: &str) -> Option<Arc<NodeProcess>> {
        self.nodes().get(node).cloned()
    }

    fn up(&self, node: &str, done: &'static str) -> Result<Arc<NodeProcess>, RuntimeError> {
        let process = self.process(node);
        process
            .filter(|process| process.liveness().is_up())
            .ok_or_else(|| RuntimeError::NotUp {
                node: node.to_owned(),
                done,
                status: self.status(node),
            })
    }

    fn command(&self, spec: &NodeSpec, binary: &Path) -> Command {
        let mut command = companions::command(binary, &spec.launch);
        if let Some(dir) = &spec.launch.working_dir {
            command.current_dir(dir);
        }
        for name in &spec.launch.removed_env {
            command.env_remove(name);
        }
        command
            .envs(spec.launch.env.iter().map(|(name, value)| (name, value)))
            .env(RUN_VARIABLE, &self.marker)
            .env(NODE_VARIABLE, &spec.id)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        if let Some(namespace) = self.network.namespace(spec.index) {
            let descriptor = namespace.as_raw_fd();
            // SAFETY: the closure makes one system call. The descriptor belongs to `network`, which lives at least as
            // long as this runtime.
            unsafe {
                command.pre_exec(move || {
                    setns(BorrowedFd::borrow_raw(descriptor), CloneFlags::CLONE_NEWNET)?;
                    Ok(())
                });
            }
        }
        command
    }
}

#[async_trait]
impl Runtime for ProcessRuntime {
    fn undo(&self, spec: &NodeSpec) -> Option<Undo> {
        Some(Undo::Process {
            node: spec.id.clone(),
        })
    }

    async fn start(&self, spec: &NodeSpec) -> Result<u32, RuntimeError> {
        let status = self.status(&spec.id);
        if status.is_up() {
            return Err(RuntimeError::AlreadyUp {
                node: spec.id.clone(),
                status,
            });
        }
        let binary = check_binary(spec)?;
        check_directory(spec, "data", &spec.data_dir)?;
        check_directory(spec, "log", &spec.log_dir)?;
        let io = |what| {
            move |source| RuntimeError::Io {
                node: spec.id.clone(),
                what,
                source,
            }
        };
        let log = NodeLog::open(&spec.log_dir, &spec.id, self.started).map_err(|source| {
            RuntimeError::Directory {
                node: spec.id.clone(),
                role: "log",
                path: spec.log_dir.clone(),
                done: "written to",
                source,
            }
        })?;
        let mut command = self.command(spec, &binary);
        let control = self.group(&spec.id).cloned();
        if let Some(control) = &control {
            let entered = enter(&mut command, control);
            entered.map_err(grouped(&spec.id, "set the control group of"))?;
        }
        let guard = self.guard().map_err(io("start a watchdog for"))?;
        guard
            .watch(&mut command)
            .map_err(io("start a watchdog for"))?;
        let disks = self.disks.as_ref();
        let sync_calls = disks.and_then(|disks| disks.sync_calls(spec.index));
        let inbox = sync_calls
            .as_ref()
            .map(|_| SyncCalls::install(&mut command));
        let inbox = inbox
            .transpose()
            .map_err(io("intercept the sync calls of"))?;
        // Keep the binary open, because `/proc/<pid>/exe` may be unreadable.
        let opened = File::open(&binary).ok();
        let spawned = self.spawner.spawn(command).await;
        let mut child = spawned.map_err(|source| not_started(spec, binary, source))?;
        if let Some((calls, inbox)) = sync_calls.zip(inbox) {
            let responding = inbox
                .listener()
                .and_then(|listener| calls.respond(listener, |line| log.note(line)));
            responding.map_err(io("intercept the sync calls of"))?;
        }
        let pid = child.id();
        log.note(&format!(
            "started {} as pid {pid}, release {}",
            spec.id, spec.release
        ));
        let streams = (child.stdout.take(), child.stderr.take());
        let process = Arc::new(NodeProcess {
            group: Pid::from_raw(pid as i32),
            reaped: Mutex::new(false),
            exited: watch::Sender::new(None),
            killed_before: control.as_ref().and_then(|group| group.oom_kills().ok()),
            control,
            program: opened,
        });
        self.nodes().insert(spec.id.clone(), Arc::clone(&process));
        let waiting = log.clone();
        thread::Builder::new()
            .name(format!("wait-{}", spec.id))
            .spawn(move || process.wait(child, &waiting, guard))
            .map_err(io("wait for"))?;
        if let Some(stdout) = streams.0 {
            log.capture("out", stdout)
                .map_err(io("read the output of"))?;
        }
        if let Some(stderr) = streams.1 {
            log.capture("err", stderr)
                .map_err(io("read the output of"))?;
        }
        Ok(pid)
    }

    async fn signal(&self, node: &str, signal: Signal) -> Result<(), RuntimeError> {
        let done = done_by(signal);
        let process = self.up(node, done)?;
        match process.signal(signal) {
            Ok(()) => Ok(()),
            Err(Errno::ESRCH) => {
                // The node has just exited by itself. Wait for its exit status so that the error can include it.
                let limit = Duration::from_secs(EFFECT_SECONDS);
                let _ = tokio::time::timeout(limit, process.exit().wait()).await;
                Err(RuntimeError::NotUp {
                    node: node.to_owned(),
                    done,
                    status: process.liveness(),
                })
            }
            Err(error) => Err(RuntimeError::Io {
                node: node.to_owned(),
                what: "signal",
                source: error.into(),
            }),
        }
    }

    fn census(&self, node: &str) -> Result<ThreadCensus, RuntimeError> {
        let process = self.up(node, "inspected")?;
        proc::census(process.group.as_raw()).map_err(|source| RuntimeError::Io {
            node: node.to_owned(),
            what: "count the threads of",
            source,
        })
    }

    async fn running(&self, node: &str) -> Result<Running, RuntimeError> {
        let process = self.up(node, "inspected")?;
        let shown = format!("/proc/{}/exe", process.group);
        // The kernel hides `/proc/<pid>/exe` if the binary has capabilities that this process lacks. In that case, use
        // the file that was opened when the node started.
        let opened = process
            .program
            .as_ref()
            .filter(|_| fs::read_link(&shown).is_err());
        Ok(Running::Program(match opened {
            Some(binary) => format!("/proc/self/fd/{}", binary.as_raw_fd()).into(),
            None => shown.into(),
        }))
    }

    fn liveness(&self, node: &str) -> NodeStatus {
        self.process(node)
            .map_or(NodeStatus::NeverStarted, |process| process.liveness())
    }

    fn is_paused(&self, _node: &str, pid: u32) -> bool {
        proc::stat(pid).is_ok_and(|stat| matches!(stat.state, 'T' | 't'))
    }

    async fn control_clocks(
        &self,
        node: &str,
        order: ClockCommand,
    ) -> Result<ClockState, RuntimeError> {
        let process = self.up(node, "given a clock skew")?;
        let ordered = tokio::task::spawn_blocking(move || process.control_clocks(order)).await;
        let ordered = ordered.unwrap_or_else(|error| Err(io::Error::other(error)));
        ordered.map_err(|source| RuntimeError::Io {
            node: node.to_owned(),
            what: "change the clocks of",
            source,
        })
    }

    async fn limit_cpu(&self, node: &str, cores: Option<f64>) -> Result<Option<f64>, RuntimeError> {
        let limited = self.limitable(node)?.limit_cpu(cores);
        limited.map_err(grouped(node, "limit the CPU time of"))
    }

    async fn limit_memory(
        &self,
        node: &str,
        bytes: Option<u64>,
    ) -> Result<Option<u64>, RuntimeError> {
        let limited = self.limitable(node)?.limit_memory(bytes);
        limited.map_err(grouped(node, "limit the memory of"))
    }

    async fn allowance(&self, node: &str) -> Result<NodeResources, RuntimeError> {
        let read = self.limitable(node)?.allowance();
        read.map_err(grouped(node, "read the limits of"))
    }

    fn exit(&self, node: &str) -> Option<ProcessExit> {
        self.process(node).map(|process| process.exit())
    }
}

impl Drop for ProcessRuntime {
    fn drop(&mut self) {
        for process in self.nodes().values() {
            let _ = process.signal(Signal::SIGKILL);
        }
    }
}

impl NodeProcess {
    /// Sends a signal to the process group unless its leader has exited.
    fn signal(&self, signal: Signal) -> Result<(), Errno> {
        let reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        if *reaped || self.has_exited() {
            return Err(Errno::ESRCH);
        }
        killpg(self.group, signal)
    }

    fn control_clocks(&self, order: ClockCommand) -> io::Result<ClockState> {
        // The process group ID cannot be reused until the leader is reaped.
        let reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        if *reaped {
            return Err(Errno::ESRCH.into());
        }
        let group = self.group.as_raw();
        let processes = proc::pids()?
            .into_iter()
            .filter(|pid| proc::is_in_group(*pid, group));
        clocks::apply_to_processes(order, processes)
    }

    /// Returns whether the process has exited, even if it has not been reaped yet.
    fn has_exited(&self) -> bool {
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
        !matches!(
            waitid(Id::Pid(self.group), flags),
            Ok(WaitStatus::StillAlive)
        )
    }

    /// Waits for the process to exit and publishes its exit status. Runs on a dedicated thread.
    fn wait(&self, mut child: Child, log: &NodeLog, guard: Arc<Guard>) {
        // Do not reap the process yet, so that its PID cannot be reused.
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        loop {
            match waitid(Id::Pid(self.group), flags) {
                Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..)) | Err(Errno::ECHILD) => break,
                Err(Errno::EINTR) => {}
                // `waitid` also reports the ptrace stops that occur during a clock change. Take the lock to wait until
                // the change is complete.
                _ => drop(self.reaped.lock()),
            }
        }
        let mut reaped = self.reaped.lock().unwrap_or_else(PoisonError::into_inner);
        // The node's child processes must not outlive it.
        let _ = killpg(self.group, Signal::SIGKILL);
        let exit_status = child.wait().map_or(Ending::Unknown, Ending::from);
        let exit_status = match exit_status {
            Ending::Signal(SIGKILL) if self.was_out_of_memory() => Ending::OutOfMemory,
            other => other,
        };
        *reaped = true;
        drop(reaped);
        // Release the guard process before publishing the exit status, so that it cannot outlive the cluster.
        drop(guard);
        log.note(&exit_status.to_string());
        self.exited.send_replace(Some(exit_status));
    }

    fn was_out_of_memory(&self) -> bool {
        let now = self
            .control
            .as_ref()
            .and_then(|group| group.oom_kills().ok());
        now.zip(self.killed_before)
            .is_some_and(|(now, before)| now > before)
    }

    fn liveness(&self) -> NodeStatus {
        let pid = self.group.as_raw() as u32;
        self.exited
            .borrow()
            .map_or(NodeStatus::Running { pid }, NodeStatus::Exited)
    }

    fn exit(&self) -> ProcessExit {
        ProcessExit::of(&self.exited)
    }
}

/// Makes a command join its cgroup before `exec`, because memory is charged to the cgroup that a process is in when
/// it allocates.
fn enter(command: &mut Command, group: &Group) -> Result<(), CgroupError> {
    let files = group.entry_files()?;
    let enter = move || {
        for file in &files {
            nix::unistd::write(file, b"0")?;
        }
        Ok(())
    };
    // SAFETY: the closure only writes to descriptors that are already open, and does not allocate.
    unsafe { command.pre_exec(enter) };
    Ok(())
}

fn grouped(node: &str, what: &'static str) -> impl FnOnce(CgroupError) -> RuntimeError + use<> {
    let node = node.to_owned();
    move |source| RuntimeError::Group { node, what, source }
}
