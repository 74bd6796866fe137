//! Detects nodes that exit or stall when no fault explains it.

use std::sync::Arc;
use std::time::Duration;

use elle_rs::history::{Event, ExitEvent};
use keyquake_cluster::{Ending, LogTail, NodeStatus, ProcessExit};
use keyquake_operator::{ExitReason, is_go_segfault};
use keyquake_record::{EventFacts, ExitFacts};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::exit_reason::{self, exit_log};
use super::running_cluster::RunningCluster;

/// The interval for checking whether a node has stalled.
const STALL_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for polling an admin call that is in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time that a halted process is given to exit on its own.
const EXIT_GRACE: Duration = Duration::from_secs(3);
/// How long a running node's ports must stay closed before it is considered stalled rather than still starting.
const CLOSED_FOR: Duration = Duration::from_secs(5);
/// How long to wait for the response to an admin call that may have caused nodes to exit.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The exit status of a Go program that panicked.
const GO_PANIC: Ending = Ending::Code(2);
const SEGFAULT: Ending = Ending::Signal(11);

/// A node that has stopped serving although its process is still running.
struct NodeStall {
    /// A description of the stall, which is reported in place of an exit status. It is part of finding IDs, so never
    /// reword it.
    how: &'static str,
    /// The reason according to the node's log.
    reason: Option<ExitReason>,
}

/// Records in the history every node exit and stall that no fault explains.
///
/// Each process has its own task, so an exit is not missed even if the node has restarted by the time that task runs.
pub struct ExitWatch {
    subscription: Option<UnboundedSender<(u16, ProcessExit)>>,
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
            subscription: Some(subscription),
            finished,
            task,
        }
    }

    /// Ignores the processes that start from now on. Those that have already started are still watched.
    pub fn ignore_later_starts(&mut self) {
        self.subscription = None;
    }

    /// Stops watching, and waits until all exits so far are in the history.
    pub async fn finish(mut self) {
        self.ignore_later_starts();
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
        tokio::select! {
            biased;
            exit_status = exit.wait() => self.check_exit(node, exit_status).await,
            stall = self.wait_for_stall(node) => {
                if !self.has_active_fault(node) && !self.is_explained(node).await {
                    self.report_exit(node, stall.how, None, stall.reason);
                }
            }
            () = finished => {}
        }
    }

    /// Reports an exit, unless a fault or an operator step explains it.
    async fn check_exit(&self, node: u16, exit_status: Ending) {
        let faults = self.active.now();
        let fault_explains = |cause| {
            let mut of_node = faults.iter().filter(|fault| fault.nodes.contains(&node));
            of_node.any(|fault| (fault.kind.explains)(cause))
        };
        let is_by_fault = fault_explains(exit_status);
        // A disk fault allows a node to exit deliberately, but not to crash with a segmentation fault. Go binaries use
        // the same exit code for both, so only the log distinguishes them.
        let may_hide_segfault = exit_status == GO_PANIC && !fault_explains(SEGFAULT);
        if is_by_fault && !may_hide_segfault || self.is_explained(node).await {
            return;
        }
        let log = exit_log(&self.specs[usize::from(node)], exit_status).await;
        if is_by_fault && !log.as_ref().is_some_and(|log| is_go_segfault(&log.text)) {
            return;
        }
        let reason = log.and_then(|log| exit_reason::of_exit(self.operator.as_deref(), &log));
        self.report_exit(node, &exit_status.to_string(), Some(exit_status), reason);
    }

    /// Returns whether an active fault targets the node.
    fn has_active_fault(&self, node: u16) -> bool {
        let faults = self.active.now();
        faults.iter().any(|fault| fault.nodes.contains(&node))
    }

    /// Waits until a node stops serving while its process keeps running. This can only be detected from the node's log
    /// or its closed ports.
    async fn wait_for_stall(&self, node: u16) -> NodeStall {
        let operator = self.operator.as_deref();
        let mut log: Option<LogTail> = None;
        let (mut served, mut closed) = (false, None);
        loop {
            let Ok(spec) = self.cluster.spec(node).await else {
                sleep(STALL_POLL_INTERVAL).await;
                continue;
            };
            let log = log.get_or_insert_with(|| LogTail::from_now(&spec.log_dir, &spec.id));
            sleep(STALL_POLL_INTERVAL).await;
            let lines = log.lines().unwrap_or_default();
            let reason = operator.and_then(|operator| operator.reason_in(&lines, None));
            if let Some(reason) = reason.filter(|reason| reason.halted) {
                sleep(EXIT_GRACE).await;
                return NodeStall {
                    how: "has halted, and its process stays up",
                    reason: Some(reason),
                };
            }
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
                            reason: exit_reason::of_failure(operator, &spec, None),
                        };
                    }
                }
                Err(_) => closed = None,
            }
        }
    }

    /// Returns whether file damage or an operator step explains a node's exit. If an admin call is in flight, this
    /// waits for it first, because the call may be the cause.
    async fn is_explained(&self, node: u16) -> bool {
        if self.active.is_damaged(node) {
            return true;
        }
        let until = Instant::now() + CALL_TIMEOUT;
        while !self.rollout.explains(node) && self.rollout.has_open_call() && Instant::now() < until
        {
            sleep(POLL_INTERVAL).await;
        }
        self.rollout.explains(node)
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
