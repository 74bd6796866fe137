//! The end of a step, by the model. Only steps with a certain end are drawn, so that the plan always knows which nodes
//! are up.

use std::collections::BTreeMap;

use keyquake_rollout::{Model, Observation, Outcome, Setup, Step};

/// How a step ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepEnd {
    /// A start serves; a call, or a change of members, is accepted.
    Done,
    /// A start is refused or halts; a call, or a change of members, is refused.
    Refused,
}

/// How a step ends; `None` if that is uncertain.
pub(super) fn forecast(model: &Model, step: &Step) -> Option<StepEnd> {
    let expected = model.expect(step);
    let outcomes = expected.outcomes.as_slice();
    let refused = |o: &Outcome| matches!(o, Outcome::Refused(_) | Outcome::Halts(_));
    match step {
        Step::Start { .. } | Step::Save { .. } if outcomes == [Outcome::Serves] => {
            Some(StepEnd::Done)
        }
        Step::Start { .. } => outcomes.iter().all(refused).then_some(StepEnd::Refused),
        // Leadership may always move, and passing refusals may always come.
        Step::Call { .. } => end_of(outcomes.first()?),
        Step::Member { .. } => {
            let open = |o: &Outcome| matches!(o, Outcome::Refused(None) | Outcome::Halts(_));
            let end = end_of(outcomes.first()?)?;
            let clear = expected.members.is_empty() && !outcomes.iter().any(open);
            (clear || end == StepEnd::Refused).then_some(end)
        }
        Step::Transfer { .. } | Step::Copy { .. } => Some(StepEnd::Done),
        Step::Save { .. } | Step::Down { .. } => None,
    }
}

fn end_of(outcome: &Outcome) -> Option<StepEnd> {
    match outcome {
        Outcome::Accepted => Some(StepEnd::Done),
        Outcome::Refused(_) => Some(StepEnd::Refused),
        _ => None,
    }
}

/// The model after the step's first outcome; `None` if a node might end at any moment then, as a fault needs a node that
/// is up.
pub(super) fn after(model: &Model, step: &Step) -> Option<Model> {
    let mut next = model.clone();
    next.assume(step);
    none_may_halt(&next).then_some(next)
}

/// The model once the answer to a call was lost, so that its effect is unknown.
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

/// The model once a fault has ended a node.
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

/// Whether no node that is up may end at any moment.
fn none_may_halt(model: &Model) -> bool {
    let members = model.members();
    let mut up = members.into_iter().filter(|node| model.is_up(*node));
    up.all(|node| !model.may_halt(node))
}

/// Whether every member is up.
pub(super) fn all_up(model: &Model) -> bool {
    model.members().into_iter().all(|node| model.is_up(node))
}

/// Whether every member would serve again after a restart.
pub(super) fn all_would_serve(model: &Model) -> bool {
    model
        .members()
        .into_iter()
        .all(|node| would_serve(model, node))
}

/// Whether a member would serve again after a restart.
pub(super) fn would_serve(model: &Model, node: u16) -> bool {
    let Some(setup) = model.setup(node) else {
        return false;
    };
    let down = after_down(model, node);
    let again = start_step(model, node, setup);
    down.expect(&again).outcomes == [Outcome::Serves]
}
