//! The `rotate-key` step: restarts nodes one at a time with the next key. It is not undone.

use std::time::Instant;

use async_trait::async_trait;
use keyquake_invariants::Invariant;
use keyquake_nemesis::{
    Context, Fault, FaultKind, HEAL_WITHIN, NO_LOG_LINE, OutcomeRecord, Target, Targets,
    ensure_serving, join,
};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::Outcome;

use super::{Maintenance, exit_log};

/// The invariant that a restarted node must serve requests again.
const RESTART: Invariant = Invariant::RolRestart;

pub static ROTATE_KEY: FaultKind = FaultKind {
    name: "rotate-key",
    does: "restarts nodes with a new encryption key, one at a time, waiting until each serves requests; the nodes keep \
        the previous key to read older data",
    needs: "must be scheduled in a plan; the store file must have an [encryption] section",
    proves: "each node serves requests with the new key; a node that fails to do so is reported as a finding",
    // Accept every exit status here, because the step checks and reports the exits of its nodes itself.
    explains: |_| true,
    targets: Targets {
        fits: |target| *target == Target::All,
        all: "\"all\"",
        ..Targets::NODES
    },
    ..FaultKind::STEP
};

/// Rejects the step if the store has no keys.
pub(super) fn check(maintenance: &dyn Maintenance) -> Result<(), String> {
    if maintenance.has_keys() {
        Ok(())
    } else {
        Err(
            "this store has no key to rotate: its store file has no [encryption] section"
                .to_owned(),
        )
    }
}

struct RotateKey<'a> {
    maintenance: &'a dyn Maintenance,
    nodes: Vec<u16>,
    /// The nodes that failed to restart or exited unexpectedly.
    lost: Vec<u16>,
}

pub(super) fn make<'a>(
    maintenance: &'a dyn Maintenance,
    nodes: Vec<u16>,
) -> Result<Box<dyn Fault + 'a>, String> {
    check(maintenance)?;
    Ok(Box::new(RotateKey {
        maintenance,
        nodes,
        lost: Vec::new(),
    }))
}

impl RotateKey<'_> {
    /// Restarts a node with the next key and returns the evidence.
    async fn turn(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let before = context.cluster.status(node);
        let spec = context.cluster.spec(node).await.map_err(|e| text(&e))?;
        let next = self.maintenance.with_next_key(&spec);
        let next =
            next.map_err(|error| format!("failed to select a new key for {name}: {error}"))?;
        let start_time = Instant::now();
        let started = context.cluster.restart(node, next).await;
        let pid = started
            .map_err(|error| format!("failed to restart {name} (previously {before}): {error}"))?;
        let how =
            format!("{name} (previously {before}) was restarted with the next key as pid {pid}");
        let Err(error) = context.serves(node, start_time + HEAL_WITHIN).await else {
            let leader = context
                .leader_by(start_time + HEAL_WITHIN)
                .await
                .map_err(|error| format!("{how} and is serving requests, but {error}"))?;
            let ms = start_time.elapsed().as_millis();
            self.record(context, node, &Outcome::Serves, &how).await;
            return Ok(format!(
                "{how} and was serving requests after {ms} ms; the leader is {leader}"
            ));
        };
        let evidence = format!("{how}, but is not serving requests: {error}");
        let outcome = match context.cluster.status(node).is_up() {
            // A node that another fault has isolated may be unable to serve.
            true if context.is_disturbed() => return Err(evidence),
            true => Outcome::Halts(None),
            false => Outcome::Refused(None),
        };
        self.record(context, node, &outcome, &evidence).await;
        self.lost.push(node);
        Ok(evidence)
    }

    async fn record(&self, context: &Context<'_>, node: u16, observed: &Outcome, evidence: &str) {
        let subject = StepSubject::start_with_next_key(context.cluster.id(node));
        let log_line = context.log_line(node).await;
        context.sink.outcome(OutcomeRecord {
            fault: context.fault,
            invariant: RESTART,
            facts: OutcomeFacts::of(subject, log_line),
            node: Some(node),
            expected: vec![Outcome::Serves.to_string()],
            because: "a node must restart with the next key and read data that it encrypted with the previous key"
                .to_owned(),
            observed: observed.to_string(),
            evidence: evidence.to_owned(),
        });
    }

    /// Records the nodes that exited unexpectedly while other nodes were being restarted.
    async fn record_exits(&mut self, context: &Context<'_>) {
        for node in self.nodes.clone() {
            let is_down = !context.cluster.status(node).is_up() && !self.lost.contains(&node);
            if !is_down || context.was_taken_down_since(node).await {
                continue;
            }
            let (name, status) = (context.cluster.id(node), context.cluster.status(node));
            let why = exit_log::of_node(context, node)
                .await
                .unwrap_or_else(|| NO_LOG_LINE.to_owned());
            let evidence = format!("{name} unexpectedly {status}: {why}");
            self.record(context, node, &Outcome::Refused(None), &evidence)
                .await;
            self.lost.push(node);
        }
    }
}

#[async_trait]
impl Fault for RotateKey<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in self.nodes.clone() {
            seen.push(self.turn(context, node).await?);
            self.record_exits(context).await;
            if !self.lost.is_empty() {
                seen.push("the remaining nodes were skipped".to_owned());
                break;
            }
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        self.record_exits(context).await;
        let check_node = |node: &u16| {
            format!(
                "{}: {}",
                context.cluster.id(*node),
                context.cluster.status(*node)
            )
        };
        Ok(self
            .nodes
            .iter()
            .map(check_node)
            .collect::<Vec<_>>()
            .join("; "))
    }

    /// Only restarts nodes that are down, since there is nothing to undo. Nodes that failed to start are skipped,
    /// because they would fail again.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in &self.nodes {
            seen.push(if self.lost.contains(node) {
                Ok(format!(
                    "{} is not serving requests",
                    context.cluster.id(*node)
                ))
            } else {
                ensure_serving(context, *node).await
            });
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
