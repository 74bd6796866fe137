//! Detects nodes that exit or stall when no fault explains it.

use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::{Event, ExitEvent};
use keyquake_cluster::{Ending, LogTail, NodeStatus, ProcessExit};
use keyquake_nemesis::is_shutdown_exit;
use keyquake_operator::{ExitReason, UnexplainedExit, is_go_segfault};
use keyquake_record::{EventFacts, ExitFacts};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::exit_reason::{self, exit_log};
use super::running_cluster::RunningCluster;

/// The interval for checking whether a node has closed its ports.
const STALL_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for reading a node's log. A fault may terminate a halted process at any time.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval for polling a step that is in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a halted process is given to exit on its own.
const EXIT_GRACE: Duration = Duration::from_secs(3);
/// How long a running node's ports must stay closed before it is considered stalled rather than still starting.
const CLOSED_FOR: Duration = Duration::from_secs(5);
/// How long to wait for a step that may have caused a node to exit.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// The exit status of a Go program that panicked.
const GO_PANIC: Ending = Ending::Code(2);
const SEGFAULT: Ending = Ending::Signal(11);

/// An exit that no fault or step explains.
struct NodeExit {
    /// The reason according to the node's log.
    reason: Option<ExitReason>,
}

/// A node that has stopped serving although its process is still running.
struct NodeStall {
    /// A description of the stall, which is reported in place of an exit status. It is part of finding IDs, so never
    /// reword it.
    how: &'static str,
    /// The reason according to the node's log.
    reason: Option<ExitReason>,
    /// `None` if a fault or step explained the stall when it began.
    unexplained: Option<UnexplainedExit>,
}

/// Records in the history every node exit and stall that no fault explains.
///
/// Each process has its own task, so an exit is not missed even if the node has restarted by the time that task runs.
pub struct ExitWatch {
    subscription: UnboundedSender<(u16, ProcessExit)>,
    finished: watch::Sender<bool>,
    task: JoinSet<()>,
}

impl ExitWatch {
    /// Starts to watch the current process of each node, even if it has already exited, and all later ones.
    pub async fn start(running: Arc<RunningCluster>) -> Self {
        let (subscription, mut started) = unbounded_channel();
        running.cluster.subscribe(&subscription).await;
        let (finished, is_finished) = watch::channel(false);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut watches = JoinSet::new();
            while let Some((node, exit)) = started.recv().await {
                // A crash loop starts thousands of processes, and a finished task holds its memory until it is joined.
                while let Some(finished) = watches.try_join_next() {
                    finished.expect("watching a process does not panic");
                }
                let (running, is_finished) = (running.clone(), is_finished.clone());
                watches.spawn(async move { running.watch_process(node, exit, is_finished).await });
            }
            watches.join_all().await;
        });
        Self {
            subscription,
            finished,
            task,
        }
    }

    /// Stops watching, and waits until all exits so far are in the history.
    pub async fn finish(self) {
        drop(self.subscription);
        self.finished.send_replace(true);
        self.task.join_all().await;
    }
}

impl RunningCluster {
    /// Watches one process until it exits or stalls. If it exits after a stall, that is not reported again.
    async fn watch_process(
        &self,
        node: u16,
        exit: ProcessExit,
        mut is_finished: watch::Receiver<bool>,
    ) {
        let finished = async { drop(is_finished.wait_for(|finished| *finished).await) };
        let (pid, mut stall) = (exit.pid, None);
        let restart = self.final_restarts.of(node);
        let report = |how: &str, exit_status, reason: Option<ExitReason>| {
            if restart
                .as_ref()
                .is_none_or(|restart| !restart.explains(reason.as_ref()))
            {
                self.report_exit(node, how, exit_status, reason);
            }
        };
        let exit_status = tokio::select! {
            biased;
            exit_status = exit.wait() => Some(exit_status),
            closed = self.wait_for_closed_ports(node) => {
                stall.get_or_insert(closed);
                None
            }
            () = self.wait_for_halt(node, pid, &mut stall) => None,
            () = finished => None,
        };
        if let Some(exit_status) = exit_status
            && let Some(failure) = self.check_exit(node, pid, exit_status).await
        {
            return report(&exit_status.to_string(), Some(exit_status), failure.reason);
        }
        // A halt also counts if a fault or step has terminated the process since.
        if let Some(stall) = stall
            && !self.is_accounted_for(stall.unexplained).await
        {
            report(stall.how, None, stall.reason);
        }
    }

    /// Returns `None` if a fault or an operator step explains an exit.
    async fn check_exit(
        &self,
        node: u16,
        pid: Option<u32>,
        exit_status: Ending,
    ) -> Option<NodeExit> {
        let is_caused = |ending| {
            self.was_stopped(pid) && is_shutdown_exit(ending) || self.fault_explains(node, ending)
        };
        let is_by_fault = is_caused(exit_status);
        // A node may exit deliberately, but not crash with a segmentation fault. Go binaries use the same exit code for
        // both, so only the log distinguishes them.
        let may_hide_segfault = exit_status == GO_PANIC && !is_caused(SEGFAULT);
        if is_by_fault && !may_hide_segfault {
            return None;
        }
        let unexplained = self.unexplained_exit(node);
        // Read the log first, because a later process may exit with the same status.
        let log = exit_log(&self.specs[usize::from(node)], exit_status).await;
        if is_by_fault && !log.as_ref().is_some_and(|log| is_go_segfault(&log.text))
            || self.is_accounted_for(unexplained).await
        {
            return None;
        }
        let reason = log.and_then(|log| exit_reason::of_exit(self.operator.as_deref(), &log));
        Some(NodeExit { reason })
    }

    fn was_stopped(&self, pid: Option<u32>) -> bool {
        pid.is_some_and(|pid| self.cluster.was_stopped(pid))
    }

    /// Returns whether an active fault allows the node to exit with this status.
    fn fault_explains(&self, node: u16, ending: Ending) -> bool {
        let faults = self.active.now();
        let mut of_node = faults.iter().filter(|fault| fault.nodes.contains(&node));
        of_node.any(|fault| (fault.kind.explains)(ending))
    }

    /// Returns whether an active fault targets the node.
    fn has_active_fault(&self, node: u16) -> bool {
        let faults = self.active.now();
        faults.iter().any(|fault| fault.nodes.contains(&node))
    }

    /// Sets `stall` once the node logs a halt, and returns when the process has had time to exit.
    async fn wait_for_halt(&self, node: u16, pid: Option<u32>, stall: &mut Option<NodeStall>) {
        let Some(operator) = self.operator.as_deref() else {
            return std::future::pending().await;
        };
        let spec = &self.specs[usize::from(node)];
        let mut log = LogTail::from_now(&spec.log_dir, &spec.id);
        let reason = loop {
            sleep(LOG_POLL_INTERVAL).await;
            let reason = operator.reason_in(&log.lines().unwrap_or_default(), None);
            // A shutdown may interrupt the entry that is being applied.
            if let Some(reason) = reason.filter(|reason| reason.halted && !self.was_stopped(pid)) {
                break reason;
            }
        };
        // A fault that allows a node to give up, such as a disk error, also allows it to halt.
        let is_allowed = self.fault_explains(node, Ending::Code(1));
        *stall = Some(NodeStall {
            how: "has halted, and its process stays up",
            reason: Some(reason),
            unexplained: self.unexplained_exit(node).filter(|_| !is_allowed),
        });
        sleep(EXIT_GRACE).await;
    }

    /// Waits until a node that has served closes its ports, while its process keeps running and no fault targets it.
    async fn wait_for_closed_ports(&self, node: u16) -> NodeStall {
        let (mut served, mut closed) = (false, None);
        loop {
            sleep(STALL_POLL_INTERVAL).await;
            let Ok(spec) = self.cluster.spec(node).await else {
                continue;
            };
            let runs = matches!(self.cluster.status(node), NodeStatus::Running { .. });
            if !runs || self.has_active_fault(node) {
                closed = None;
                continue;
            }
            match self.system.ready(&spec, Instant::now()).await {
                Ok(()) => (served, closed) = (true, None),
                // A closed port refuses the connection immediately, whereas a slow node does not respond.
                Err(error) if served && error.is_port_closed() => {
                    let since: &mut Instant = closed.get_or_insert_with(Instant::now);
                    if since.elapsed() >= CLOSED_FOR {
                        return NodeStall {
                            how: "has closed its ports, and its process stays up",
                            reason: exit_reason::of_failure(self.operator.as_deref(), &spec, None),
                            unexplained: self.unexplained_exit(node),
                        };
                    }
                }
                Err(_) => closed = None,
            }
        }
    }

    /// Returns the exit or stall that a node has just had, unless file damage or an earlier step explains it.
    fn unexplained_exit(&self, node: u16) -> Option<UnexplainedExit> {
        let exit = self.rollout.unexplained_exit(node);
        exit.filter(|_| !self.active.is_damaged(node))
    }

    /// Returns whether a step accounts for an exit. This waits for the steps in progress that may have caused it.
    async fn is_accounted_for(&self, exit: Option<UnexplainedExit>) -> bool {
        let Some(exit) = exit else {
            return true;
        };
        let until = Instant::now() + STEP_TIMEOUT;
        loop {
            match self.rollout.accounts_for(exit) {
                None if Instant::now() < until => sleep(POLL_INTERVAL).await,
                decided => return decided == Some(true),
            }
        }
    }

    /// Records an exit in the history, with the log line that explains it.
    fn report_exit(
        &self,
        node: u16,
        how: &str,
        exit_status: Option<Ending>,
        reason: Option<ExitReason>,
    ) {
        if let Some(requests) = &self.requests {
            requests.finding(format!("{} {how}", self.cluster.id(node)));
        }
        let halt = (reason.as_ref()).filter(|reason| reason.halted && !reason.snapshot);
        if let Some(index) = halt.and_then(|reason| reason.index) {
            self.rollout.halted_by_itself(node, index);
        }
        match &reason {
            // Without an `Operator`, keyquake cannot query the node and would not notice its recovery, so don't mark
            // the node as permanently down.
            _ if self.operator.is_none() => {}
            Some(reason) if reason.halted => self.rollout.lose(node, None, &reason.line),
            Some(reason) => self.rollout.crashed(node, &reason.line),
            None => self.rollout.crashed(node, how),
        }
        let facts = exit_facts(how, exit_status, reason.map(|reason| reason.line));
        let exit_status = match &facts.log_line {
            Some(line) => format!("{}: {line}", facts.description),
            None => facts.description.clone(),
        };
        let event = |index, time_ns| {
            Event::Exit(ExitEvent {
                index,
                time_ns,
                node,
                ending: exit_status,
            })
        };
        // If the history cannot be written, closing it reports the error.
        let _ = self
            .recorder
            .record_with_facts(EventFacts::Exit(facts), event);
    }
}

/// Returns the details of an exit that are recorded in the history. `exit_status` is `None` if the process is still
/// running.
fn exit_facts(
    description: &str,
    exit_status: Option<Ending>,
    log_line: Option<String>,
) -> ExitFacts {
    if exit_status == Some(Ending::OutOfMemory) {
        // The finding ID is derived from this line, so start it with "out of memory", followed by anything that the
        // store logged.
        let line = log_line.map(|line| format!(": {line}")).unwrap_or_default();
        let killed = Ending::Signal(nix::libc::SIGKILL).to_string();
        return exit_facts(&killed, None, Some(format!("out of memory{line}")));
    }
    ExitFacts {
        description: description.to_owned(),
        status_lost: exit_status == Some(Ending::Unknown),
        is_external_signal: exit_reason::is_external_signal(exit_status),
        log_line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exits_have_the_facts_that_finding_ids_depend_on() {
        let facts = |exit_status: Ending| {
            exit_facts(
                &exit_status.to_string(),
                Some(exit_status),
                Some("bye".into()),
            )
        };
        assert!(facts(Ending::Signal(9)).is_external_signal);
        assert!(facts(Ending::Unknown).status_lost);
        assert!(!facts(Ending::Code(1)).status_lost);
        assert_eq!(facts(Ending::Code(1)).log_line.unwrap(), "bye");
        assert_eq!(
            facts(Ending::OutOfMemory).log_line.unwrap(),
            "out of memory: bye"
        );
    }
}
