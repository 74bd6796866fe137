//! Observes and records the start of a node of a store file.

use std::time::{Duration, Instant};

use keyquake_invariants::Invariant;
use keyquake_nemesis::{Context, OutcomeRecord};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::Outcome;

/// What a start must lead to.
pub(super) struct StartRule<'a> {
    pub invariant: Invariant,
    /// The circumstances, such as "with the next key". They are part of finding IDs, so never reword them.
    pub how: &'a str,
    pub expected: &'a [Outcome],
    pub because: &'a str,
}

impl<'a> StartRule<'a> {
    pub fn serves(how: &'a str, because: &'a str) -> StartRule<'a> {
        StartRule {
            invariant: Invariant::RolRestart,
            how,
            expected: &[Outcome::Serves],
            because,
        }
    }

    pub async fn record(
        &self,
        context: &Context<'_>,
        node: u16,
        observed: &Outcome,
        evidence: &str,
    ) {
        let log_line = context.log_line(node).await;
        context
            .sink
            .outcome(self.outcome(context, node, observed, evidence, log_line));
    }

    pub fn outcome(
        &self,
        context: &Context<'_>,
        node: u16,
        observed: &Outcome,
        evidence: &str,
        log_line: Option<String>,
    ) -> OutcomeRecord {
        let subject = format!("{} {}", context.cluster.id(node), self.how);
        OutcomeRecord {
            fault: context.fault,
            invariant: self.invariant,
            facts: OutcomeFacts::of(StepSubject::start(subject.trim_end()), log_line),
            node: Some(node),
            expected: self.expected.iter().map(Outcome::to_string).collect(),
            because: self.because.to_owned(),
            observed: observed.to_string(),
            evidence: evidence.to_owned(),
        }
    }
}

/// Fails unless these nodes serve, because a step must not be blamed for an earlier failure.
pub(super) async fn require_serving(
    context: &Context<'_>,
    nodes: &[u16],
    within: Duration,
) -> Result<(), String> {
    let deadline = Instant::now() + within;
    for &node in nodes {
        let name = context.cluster.id(node);
        let served = context.serves(node, deadline).await;
        served
            .map_err(|error| format!("{name} was not serving requests before the step: {error}"))?;
    }
    Ok(())
}

/// Waits until a node that has been started serves or exits. Returns the outcome, and a phrase that describes it.
pub(super) async fn observe(
    context: &Context<'_>,
    node: u16,
    deadline: Instant,
) -> Result<(Outcome, String), String> {
    match context.serves(node, deadline).await {
        Ok(()) => Ok((Outcome::Serves, "is serving requests".to_owned())),
        Err(error) => {
            let what = format!("is not serving requests: {error}");
            let outcome = failure(context, node)
                .ok_or_else(|| format!("{} {what}", context.cluster.id(node)))?;
            Ok((outcome, what))
        }
    }
}

/// Returns the outcome of a node that does not serve, or `None` if another fault may have isolated it.
pub(super) fn failure(context: &Context<'_>, node: u16) -> Option<Outcome> {
    match context.cluster.status(node).is_up() {
        true => (!context.is_disturbed()).then_some(Outcome::Halts(None)),
        false => Some(Outcome::Refused(None)),
    }
}
