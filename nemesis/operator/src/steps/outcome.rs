//! Observes the outcomes of steps, compares them with the rules, and records them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use keyquake_cluster::{Ending, NodeSpec, NodeStatus};
use keyquake_invariants::Invariant;
use keyquake_nemesis::{NO_LOG_LINE, OutcomeRecord, exit_log_line};
use keyquake_record::{OutcomeFacts, Skip, StepSubject};
use keyquake_rollout::{Observation, Outcome, Step};

use super::StepContext;
use crate::operator::ExitReason;
use crate::rollout::{Members, OutageChange, StepRule, must_exit};

/// The invariant that applies to members that can't apply a committed entry.
pub(super) const HALT: Invariant = Invariant::RolHalt;
/// How long a member that must halt may take to exit.
const HALT_WITHIN: Duration = Duration::from_secs(15);
/// How long to watch a member that is allowed, but not required, to halt.
const WATCH_WINDOW: Duration = Duration::from_millis(300);
/// The interval at which a watched node's log is read.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a halted process may take to exit.
const ZOMBIE_AFTER: Duration = Duration::from_secs(3);
/// How long the last lines of a process may take to reach its log.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_millis(700);

impl StepContext<'_> {
    /// Records an outcome in the history.
    pub(super) fn outcome(
        &self,
        rule: &StepRule,
        about: OutcomeSubject,
        observed: &Outcome,
        evidence: &str,
    ) {
        let is_relaxed = (rule.modelled.iter())
            .any(|model| model.is_relaxed && model.outcomes == about.expected);
        let relaxed = is_relaxed.then_some(Skip::UnknownNodeState);
        self.run.sink.outcome(OutcomeRecord {
            fault: self.run.fault,
            invariant: rule.invariant,
            facts: OutcomeFacts {
                skipped: about.facts.skipped.or(relaxed),
                ..about.facts
            },
            node: about.node,
            expected: about.expected.iter().map(Outcome::to_string).collect(),
            because: rule.because.clone(),
            observed: observed.to_string(),
            evidence: evidence.to_owned(),
        });
    }

    /// Updates the model with the outcome of a step. If an expected outage starts or ends as a result, records that in
    /// the history.
    pub(super) fn observe(&self, step: &Step, outcome: Outcome, members: BTreeMap<u16, Outcome>) {
        let seen = Observation { outcome, members };
        match self.rollout.observe(step, &seen) {
            Some(OutageChange::Starts) => self.run.sink.outage(
                true,
                "according to the rollout rules, no majority can apply the committed entries"
                    .to_owned(),
            ),
            Some(OutageChange::Ends) => self
                .run
                .sink
                .outage(false, "a majority can apply entries again".to_owned()),
            None => {}
        }
    }

    /// Records in the model that a node has restarted with unchanged files and is serving requests.
    pub(crate) fn mark_serving(&self, spec: &NodeSpec) {
        let Ok(setup) = self.operator.setup(spec) else {
            return;
        };
        let step = Step::Start {
            node: spec.index,
            setup,
            tampers: Vec::new(),
            cloned: None,
            was_serving: false,
        };
        self.observe(&step, Outcome::Serves, BTreeMap::new());
    }

    /// Records in the model that a fault terminated a node.
    pub(crate) fn mark_down(&self, node: u16) {
        let is_retrying = self.operator.is_retrying_registration(node);
        self.rollout.ends(node, is_retrying);
        self.observe(&Step::Down { node }, Outcome::Accepted, BTreeMap::new());
    }

    /// Updates the model with nodes that exited on their own, because it otherwise only sees steps and faults.
    pub(super) fn record_exits(&self) {
        for node in 0..self.run.cluster.node_count() {
            let has_exited = matches!(self.run.cluster.status(node), NodeStatus::Exited(_));
            if has_exited && self.rollout.counts_as_up(node) {
                self.mark_down(node);
            }
        }
    }

    /// Waits for the outcomes of the members that a step affects, and records them. `from` holds the length of each
    /// member's log file before the step.
    pub(super) async fn members(
        &self,
        rule: &StepRule,
        consequences: &Members,
        from: &BTreeMap<u16, u64>,
    ) -> (BTreeMap<u16, Outcome>, Vec<String>) {
        let mut seen = BTreeMap::new();
        let mut texts = Vec::new();
        let started = Instant::now();
        for (&node, may) in consequences {
            // Skip a node that was already down before the step. Its outcome is checked when it next starts.
            if !from.contains_key(&node) {
                continue;
            }
            let (name, has_to) = (self.run.cluster.id(node), must_exit(may));
            let until = started + if has_to { HALT_WITHIN } else { WATCH_WINDOW };
            let log = from.get(&node).copied().unwrap_or(0);
            let (mut log_line, mut last) = (None, None);
            let (observed, evidence) = match self.ends(node, log, until).await {
                Ok(Some(stopped)) => {
                    let observed = outcome_of_exit(stopped.reason.as_ref(), true);
                    let evidence = format!("{name} {stopped}");
                    self.rollout.account_for_exits(node);
                    (log_line, last) = (stopped.log_line(), stopped.reason);
                    (observed, evidence)
                }
                Err(error) => (Outcome::Unknown, error),
                Ok(None) if !has_to => continue,
                Ok(None) => (
                    Outcome::Serves,
                    format!(
                        "{name} should have halted, but was still up after {} s",
                        HALT_WITHIN.as_secs()
                    ),
                ),
            };
            if matches!(observed, Outcome::Halts(_)) {
                self.rollout.exited(node);
                self.rollout.lose(node, Some(self.run.fault), &evidence);
            }
            let about = OutcomeSubject {
                facts: OutcomeFacts::of(StepSubject::affected_member(name), log_line),
                node: Some(node),
                expected: may,
            };
            // The outcome of an affected member is always checked under the halt invariant (ROL-HALT), whatever the
            // kind of step.
            let halting = StepRule {
                invariant: HALT,
                ..rule.clone()
            };
            self.outcome(&halting, about, &observed, &evidence);
            texts.push(evidence);
            if matches!(observed, Outcome::Halts(_)) {
                texts.extend(self.halted(node, last.as_ref()).await);
            }
            seen.insert(node, observed);
        }
        (seen, texts)
    }

    /// Waits until a node exits or logs a halt, and returns `None` if it does neither. Some builds keep running after
    /// a halt, but apply no more entries.
    pub(super) async fn ends(
        &self,
        node: u16,
        log: u64,
        until: Instant,
    ) -> Result<Option<StoppedNode>, String> {
        let mut exit = std::pin::pin!(self.run.cluster.wait_exit(node));
        loop {
            let next_poll = until.min(Instant::now() + POLL_INTERVAL);
            match tokio::time::timeout_at(next_poll.into(), &mut exit).await {
                Ok(Ok(exit_status)) => {
                    let reason = self.exit_reason(node, Some(log)).await;
                    let exit_status = Some(exit_status);
                    return Ok(Some(StoppedNode {
                        exit_status,
                        reason,
                    }));
                }
                Ok(Err(error)) => return Err(error.to_string()),
                Err(_) => {}
            }
            let spec = self
                .run
                .cluster
                .spec(node)
                .await
                .map_err(|error| error.to_string())?;
            let reason = self.operator.exit_reason(&spec, log, None);
            // Give a halted process some time to exit.
            if let Some(reason) = reason.filter(|reason| reason.halted) {
                let grace = Instant::now() + ZOMBIE_AFTER;
                let exited = tokio::time::timeout_at(grace.into(), &mut exit).await;
                let (exit_status, reason) = (exited.ok().and_then(Result::ok), Some(reason));
                return Ok(Some(StoppedNode {
                    exit_status,
                    reason,
                }));
            }
            if Instant::now() >= until {
                return Ok(None);
            }
        }
    }

    /// Returns why a node's process exited, waiting briefly for its last log lines.
    pub(crate) async fn exit_reason(&self, node: u16, from: Option<u64>) -> Option<ExitReason> {
        let spec = self.run.cluster.spec(node).await.ok()?;
        let deadline = Instant::now() + LOG_FLUSH_TIMEOUT;
        loop {
            let exit_status = self.run.cluster.liveness(node).exit_status();
            let reason = self
                .operator
                .exit_reason(&spec, from.unwrap_or(0), exit_status);
            let named = reason.as_ref().is_some_and(|reason| reason.name.is_some());
            if named || Instant::now() >= deadline {
                return reason;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the length of the log of each node that is up.
    pub(super) async fn log_ends(&self) -> BTreeMap<u16, u64> {
        let mut ends = BTreeMap::new();
        for node in self.run.nodes_up() {
            if let Ok(spec) = self.run.cluster.spec(node).await {
                ends.insert(node, log_end(&spec));
            }
        }
        ends
    }
}

/// Returns the length of a node's log in bytes.
pub(super) fn log_end(spec: &NodeSpec) -> u64 {
    let file = spec.log_dir.join(format!("{}.log", spec.id));
    std::fs::metadata(file).map_or(0, |log| log.len())
}

/// The step or node that an outcome is recorded for, and its allowed outcomes.
pub(super) struct OutcomeSubject<'a> {
    pub(super) facts: OutcomeFacts,
    pub(super) node: Option<u16>,
    pub(super) expected: &'a [Outcome],
}

/// A process that exited, or that halted without exiting.
pub(super) struct StoppedNode {
    /// `None` if the process is still running.
    pub(super) exit_status: Option<Ending>,
    pub(super) reason: Option<ExitReason>,
}

impl StoppedNode {
    pub(super) fn log_line(&self) -> Option<String> {
        let line = self.reason.as_ref().map(|reason| reason.line.clone());
        exit_log_line(self.exit_status?, line)
    }
}

impl fmt::Display for StoppedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self
            .reason
            .as_ref()
            .map_or(NO_LOG_LINE, |reason| &reason.line);
        match self.exit_status {
            Some(exit_status) => write!(f, "{exit_status}: {line}"),
            None => write!(f, "halted, but its process is still running: {line}"),
        }
    }
}

/// Classifies an exit as a halt at a log entry or a refusal to start. If no reason was logged, it is a halt if the node
/// had started serving (`served`), and a refusal otherwise.
pub(super) fn outcome_of_exit(reason: Option<&ExitReason>, served: bool) -> Outcome {
    let name = reason.and_then(|reason| reason.name.clone());
    let reason = reason.filter(|reason| !reason.crashed);
    if reason.map_or(served, |reason| reason.halted) {
        Outcome::Halts(name)
    } else {
        Outcome::Refused(name)
    }
}
