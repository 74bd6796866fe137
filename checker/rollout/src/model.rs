//! The model, which tracks all possible states of the cluster (worlds) and combines their predictions for a step.

use std::collections::BTreeMap;

use keyquake_invariants::Invariant;

use crate::apply;
use crate::calls::CallStep;
use crate::case::Prediction;
use crate::expectation::Expectation;
use crate::members::MemberStep;
use crate::nodes::{Node, Nodes, State};
use crate::outcome::{Observation, Outcome};
use crate::release::Release;
use crate::setup::Setup;
use crate::starts::{self, Start};
use crate::step::Step;
use crate::world::World;

/// The possible states of a cluster, from which the allowed outcomes of its next step are derived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model {
    pub(crate) nodes: Nodes,
    /// The possible worlds. There is always at least one.
    pub(crate) worlds: Vec<World>,
}

impl Model {
    /// Creates the model of a running cluster without keys. `setups` has one entry per voter, and `spares` is the
    /// number of nodes that can be added later.
    pub fn new(setups: &[Setup], spares: u16) -> Self {
        let node = |setup: &Setup, state| Node {
            setup: *setup,
            state,
            guard_applied: false,
            tainted: false,
            has_failed: false,
            resumed_at: None,
        };
        let up = setups.iter().map(|setup| node(setup, State::Up));
        let spare = node(&Setup::bare(Release::R5D), State::Idle);
        let nodes: Vec<_> = up.chain((0..spares).map(|_| spare.clone())).collect();
        let count = |len: usize| u16::try_from(len).unwrap_or(u16::MAX);
        let world = World::new(count(setups.len()), count(nodes.len()));
        Self {
            nodes: Nodes {
                nodes,
                sent: BTreeMap::new(),
                started: false,
            },
            worlds: vec![world],
        }
    }

    /// Returns the allowed outcomes of a step.
    pub fn expect(&self, step: &Step) -> Expectation {
        Expectation::merge(self.worlds.iter().map(|world| self.predict(world, step)))
    }

    /// Advances the model as if a step had its first expected outcome, which is the one that a plan may rely on. If the
    /// step allows every outcome, prefers a rejection with a known error name.
    pub fn assume(&mut self, step: &Step) {
        let expected = self.expect(step);
        let has_name = |outcome: &&Outcome| matches!(outcome, Outcome::Refused(Some(_)));
        let outcome = match expected.outcomes.first() {
            None => Outcome::Serves,
            Some(Outcome::Any) => {
                let by_name = expected.outcomes.iter().find(has_name);
                by_name.cloned().unwrap_or(Outcome::Serves)
            }
            Some(outcome) => outcome.clone(),
        };
        let consequences = expected.consequences(&outcome);
        let first = |(node, outcomes): (&u16, &Vec<Outcome>)| {
            let outcome = outcomes.first().filter(|o| **o != Outcome::Serves)?;
            Some((*node, outcome.clone()))
        };
        let members = consequences.members.iter().filter_map(first).collect();
        self.observe(step, &Observation { outcome, members });
    }

    /// Records that a process was killed so soon after starting that its epoch may not be registered.
    pub fn may_be_unregistered(&mut self, node: u16) {
        for world in &mut self.worlds {
            if let Some(row) = world.registered.get_mut(usize::from(node)) {
                row.certain = row.certain.saturating_sub(1);
            }
        }
    }

    /// Returns whether observing this outcome would rule out one of the possible states of the cluster.
    pub fn rules_out_a_state(&self, step: &Step, outcome: &Outcome) -> bool {
        let allows = |world| {
            self.predict(world, step)
                .cases
                .iter()
                .any(|case| case.outcome.allows(outcome))
        };
        !self.worlds.iter().all(allows)
    }

    /// Predicts the outcomes of a step in a single world.
    pub(crate) fn predict(&self, world: &World, step: &Step) -> Prediction {
        let mut world = world.clone();
        let mut may_end = apply::settle(&mut world, &self.nodes);
        let prediction = match step {
            Step::Start {
                node,
                setup,
                tampers,
                was_serving,
                ..
            } => Start {
                node: *node,
                setup: *setup,
                tampers,
                was_serving: *was_serving,
                saves: false,
            }
            .predict(&self.nodes, &world),
            Step::Save { node } => Start {
                node: *node,
                setup: self.nodes.setup(*node),
                tampers: &[],
                was_serving: self.nodes.is_up(*node),
                saves: true,
            }
            .predict(&self.nodes, &world),
            Step::Call {
                call,
                at,
                leads,
                send,
                epoch,
                mistake,
                disturbed,
                unreachable,
            } => CallStep {
                call: *call,
                at: *at,
                leads: *leads,
                send: *send,
                epoch: *epoch,
                mistake: *mistake,
                disturbed: *disturbed,
                unreachable: unreachable.clone(),
            }
            .predict(&self.nodes, &world),
            Step::Member {
                change,
                node,
                setup,
                collides,
                disturbed,
            } => MemberStep {
                change: *change,
                node: *node,
                setup: *setup,
                collides: *collides,
                disturbed: *disturbed,
            }
            .predict(&self.nodes, &world),
            Step::Copy { node } => {
                // The running node may not have applied the newest entry yet.
                starts::save(&mut world, *node, true);
                any_outcome_allowed(
                    &world,
                    Invariant::RolRestart,
                    "copying a node's files changes nothing",
                )
            }
            Step::Down { .. } => any_outcome_allowed(
                &world,
                Invariant::RolRestart,
                "any outcome is allowed for a stopped process",
            ),
            Step::Transfer { .. } => any_outcome_allowed(
                &world,
                Invariant::RolStartupRotate,
                "leadership may change at any time, and a leader with rotate-on-startup rotates the key at most once",
            ),
        };
        if let Step::Start { node, .. } | Step::Save { node } | Step::Down { node } = step {
            may_end.remove(node);
        }
        prediction.may_end(&may_end)
    }
}

/// Returns the prediction for a step that may have any outcome.
fn any_outcome_allowed(world: &World, invariant: Invariant, because: &str) -> Prediction {
    let mut next = world.clone();
    next.fresh = false;
    let mut prediction = Prediction::new(invariant, because);
    prediction.may(Outcome::Any, next);
    prediction
}
