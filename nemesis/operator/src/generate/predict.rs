//! Predicts the result of a step using the model. Only steps with a deterministic result are generated, so the
//! generator always knows which nodes are up.

use std::collections::BTreeMap;

use keyquake_rollout::{Model, Observation, Outcome, Setup, Step};

/// The predicted result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PredictedResult {
    /// The node starts and serves requests, or the call or membership change is accepted.
    Done,
    /// The node refuses to start or halts, or the call or membership change is rejected.
    Refused,
}

/// Predicts the result of a step, or returns `None` if the result is uncertain.
pub(super) fn predict(model: &Model, step: &Step) -> Option<PredictedResult> {
    let expected = model.expect(step);
    let outcomes = expected.outcomes.as_slice();
    let refused = |o: &Outcome| matches!(o, Outcome::Refused(_) | Outcome::Halts(_));
    match step {
        Step::Start { .. } | Step::Save { .. } if outcomes == [Outcome::Serves] => {
            Some(PredictedResult::Done)
        }
        Step::Start { .. } => outcomes
            .iter()
            .all(refused)
            .then_some(PredictedResult::Refused),
        // Use only the first allowed outcome, which is the normal one. The others cover a leader change or a transient
        // rejection, which are always possible.
        Step::Call { .. } => end_of(outcomes.first()?),
        Step::Member { .. } => {
            let open = |o: &Outcome| matches!(o, Outcome::Refused(None) | Outcome::Halts(_));
            let end = end_of(outcomes.first()?)?;
            let clear = expected.members.is_empty() && !outcomes.iter().any(open);
            (clear || end == PredictedResult::Refused).then_some(end)
        }
        Step::Transfer { .. } | Step::Copy { .. } => Some(PredictedResult::Done),
        Step::Save { .. } | Step::Down { .. } => None,
    }
}

fn end_of(outcome: &Outcome) -> Option<PredictedResult> {
    match outcome {
        Outcome::Accepted => Some(PredictedResult::Done),
        Outcome::Refused(_) => Some(PredictedResult::Refused),
        _ => None,
    }
}

/// Returns the state of the model after the step, assuming its first allowed outcome. Returns `None` if the model then
/// allows a running node to halt at any time, because later faults need their target node to be up.
pub(super) fn after(model: &Model, step: &Step) -> Option<Model> {
    let mut next = model.clone();
    next.assume(step);
    none_may_halt(&next).then_some(next)
}

/// Returns the model after a call whose response was lost, so that its effect is unknown.
pub(super) fn after_lost(model: &Model, step: &Step) -> Option<Model> {
    let expected = model.expect(step);
    if !expected.members.is_empty() || !expected.allows(&Outcome::Indeterminate) {
        return None;
    }
    let mut next = model.clone();
    let seen = Observation {
        outcome: Outcome::Indeterminate,
        members: BTreeMap::new(),
    };
    next.observe(step, &seen);
    none_may_halt(&next).then_some(next)
}

/// Returns the model after a fault has terminated a node.
pub(super) fn after_down(model: &Model, node: u16) -> Model {
    let mut next = model.clone();
    let seen = Observation {
        outcome: Outcome::Accepted,
        members: BTreeMap::new(),
    };
    next.observe(&Step::Down { node }, &seen);
    next
}

pub(super) fn start_step(model: &Model, node: u16, setup: Setup) -> Step {
    Step::Start {
        node,
        setup,
        tampers: Vec::new(),
        cloned: None,
        was_serving: model.is_up(node),
    }
}

/// Checks that no running node is allowed to halt spontaneously.
fn none_may_halt(model: &Model) -> bool {
    let members = model.members();
    let mut up = members.into_iter().filter(|node| model.is_up(*node));
    up.all(|node| !model.may_halt(node))
}

/// Checks whether every member is up.
pub(super) fn all_up(model: &Model) -> bool {
    model.members().into_iter().all(|node| model.is_up(node))
}

/// Checks whether every member would serve requests again after a restart.
pub(super) fn all_would_serve(model: &Model) -> bool {
    model
        .members()
        .into_iter()
        .all(|node| would_serve(model, node))
}

/// Checks whether a member would serve requests again after a restart.
pub(super) fn would_serve(model: &Model, node: u16) -> bool {
    let Some(setup) = model.setup(node) else {
        return false;
    };
    let down = after_down(model, node);
    let again = start_step(model, node, setup);
    down.expect(&again).outcomes == [Outcome::Serves]
}

/// Checks whether any member has `rotate-on-startup`.
pub(super) fn has_rotator(model: &Model) -> bool {
    let mut setups = model
        .members()
        .into_iter()
        .filter_map(|node| model.setup(node));
    setups.any(|setup| setup.rotate_on_startup)
}
