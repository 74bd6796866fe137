//! `rotate-key`: nodes end and start with the next key, one after another. A step: the key stays.

use std::time::Instant;

use async_trait::async_trait;
use keyquake_invariants::Invariant;
use keyquake_nemesis::{
    Context, Fault, FaultKind, HEAL_WITHIN, NO_LOG_LINE, OutcomeRecord, Target, Targets, bring_up,
    join,
};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::Outcome;

use super::{Maintenance, last_words};

/// The invariant of nodes that must come back.
const RESTART: Invariant = Invariant::RolRestart;

pub static ROTATE_KEY: FaultKind = FaultKind {
    name: "rotate-key",
    does: "ends nodes and starts them with the next key, one after another, each once the one before serves; they keep the key before it for older data",
    needs: "a plan that names it, and a store with keys that a file describes",
    proves: "each node serves on the next key; one that does not is a finding",
    // The step says of each end whether it was right.
    explains: |_| true,
    targets: Targets {
        fits: |target| *target == Target::All,
        all: "\"all\"",
        ..Targets::NODES
    },
    ..FaultKind::STEP
};

/// Refuses the step on a store without keys.
pub(super) fn check(maintenance: &dyn Maintenance) -> Result<(), String> {
    match maintenance.has_keys() {
        true => Ok(()),
        false => Err(
            "this store has no key to turn: the file that describes it has no [encryption]"
                .to_owned(),
        ),
    }
}

struct RotateKey<'a> {
    maintenance: &'a dyn Maintenance,
    nodes: Vec<u16>,
    /// The nodes that did not come back, or ended by themselves.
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
    /// Starts a node with the next key; gives what was seen.
    async fn turn(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let before = context.cluster.status(node);
        let spec = context.cluster.spec(node).await.map_err(|e| text(&e))?;
        let next = self.maintenance.with_next_key(&spec);
        let next = next.map_err(|error| format!("{name} has no next key: {error}"))?;
        let begun = Instant::now();
        let started = context.cluster.restart(node, next).await;
        let pid = started.map_err(|error| format!("{name} was {before}, but {error}"))?;
        let how = format!("{name} was {before}, and was started with the next key as pid {pid}");
        let Err(error) = context.serves(node, begun + HEAL_WITHIN).await else {
            let leader = context.leader_by(begun + HEAL_WITHIN).await;
            let leader = leader.map_err(|error| format!("{how}, and serves, but {error}"))?;
            let ms = begun.elapsed().as_millis();
            self.record(context, node, &Outcome::Serves, &how).await;
            return Ok(format!("{how}, and serves after {ms} ms; {leader} leads"));
        };
        let evidence = format!("{how}, but doesn't serve: {error}");
        let outcome = match context.cluster.status(node).is_up() {
            // A node that another fault keeps from the others may not be able to serve.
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
            because: "a node goes on with the next key, and reads what it has sealed under the one before"
                .to_owned(),
            observed: observed.to_string(),
            evidence: evidence.to_owned(),
        });
    }

    /// Records nodes that have ended by themselves while the others got their key.
    async fn note_ends(&mut self, context: &Context<'_>) {
        for node in self.nodes.clone() {
            let is_down = !context.cluster.status(node).is_up() && !self.lost.contains(&node);
            if !is_down || context.was_taken_down_since(node).await {
                continue;
            }
            let (name, status) = (context.cluster.id(node), context.cluster.status(node));
            let why = last_words::of_node(context, node).await;
            let why = why.unwrap_or_else(|| NO_LOG_LINE.to_owned());
            let evidence = format!("{name} {status} by itself: {why}");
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
            self.note_ends(context).await;
            if !self.lost.is_empty() {
                seen.push("no other node got the next key".to_owned());
                break;
            }
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        self.note_ends(context).await;
        let look = |node: &u16| {
            format!(
                "{} is {}",
                context.cluster.id(*node),
                context.cluster.status(*node)
            )
        };
        Ok(self.nodes.iter().map(look).collect::<Vec<_>>().join("; "))
    }

    /// There is nothing to undo. A node that could not start would not start again.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in &self.nodes {
            seen.push(match self.lost.contains(node) {
                true => Ok(format!("{} does not serve", context.cluster.id(*node))),
                false => bring_up(context, *node).await,
            });
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
