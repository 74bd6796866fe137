//! The model keeps all worlds that are possible, and asks each for the outcomes of a step.

use std::collections::BTreeMap;

use keyquake_invariants::Invariant;

use crate::apply;
use crate::calls::CallStep;
use crate::case::Forecast;
use crate::expectation::Expectation;
use crate::members::MemberStep;
use crate::nodes::{Node, Nodes, State};
use crate::outcome::{Observation, Outcome};
use crate::release::Release;
use crate::setup::Setup;
use crate::starts::{self, Start};
use crate::step::Step;
use crate::world::World;

/// The possible states of a cluster, and the outcomes that its next step may have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Model {
    pub(crate) nodes: Nodes,
    /// Never empty.
    pub(crate) worlds: Vec<World>,
}

impl Model {
    /// A cluster that is up, without keys: its voters by position, and `spares` nodes that can be added.
    pub fn new(setups: &[Setup], spares: u16) -> Self {
        let node = |setup: &Setup, state| Node {
            setup: *setup,
            state,
            refusal_was_due: false,
            harmed: false,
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

    /// The outcomes that a step may have.
    pub fn expect(&self, step: &Step) -> Expectation {
        Expectation::merge(self.worlds.iter().map(|world| self.forecast(world, step)))
    }

    /// Takes in the first of the expected outcomes, on which a plan may count. Where any outcome is allowed, that is a
    /// refusal by name if there is one.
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

    /// A process was ended so soon after its start that its epoch may not be registered.
    pub fn may_be_unregistered(&mut self, node: u16) {
        for world in &mut self.worlds {
            if let Some(row) = world.registered.get_mut(usize::from(node)) {
                row.certain = row.certain.saturating_sub(1);
            }
        }
    }

    /// The outcomes of a step in one world.
    pub(crate) fn forecast(&self, world: &World, step: &Step) -> Forecast {
        let mut world = world.clone();
        let mut may_end = apply::settle(&mut world, &self.nodes);
        let forecast = match step {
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
            .forecast(&self.nodes, &world),
            Step::Save { node } => Start {
                node: *node,
                setup: self.nodes.setup(*node),
                tampers: &[],
                was_serving: self.nodes.is_up(*node),
                saves: true,
            }
            .forecast(&self.nodes, &world),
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
            .forecast(&self.nodes, &world),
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
            .forecast(&self.nodes, &world),
            Step::Copy { node } => {
                // The node may lack the newest entry.
                starts::save(&mut world, *node, true);
                unjudged(
                    &world,
                    Invariant::RolRestart,
                    "to copy its files changes nothing",
                )
            }
            Step::Down { .. } => unjudged(
                &world,
                Invariant::RolRestart,
                "a process that is ended is asked nothing",
            ),
            Step::Transfer { .. } => unjudged(
                &world,
                Invariant::RolStartupRotate,
                "leadership may move at any moment; a leader rotates at most once, if it was asked to",
            ),
        };
        if let Step::Start { node, .. } | Step::Save { node } | Step::Down { node } = step {
            may_end.remove(node);
        }
        forecast.may_end(&may_end)
    }
}

/// A step without an expected outcome.
fn unjudged(world: &World, invariant: Invariant, because: &str) -> Forecast {
    let mut next = world.clone();
    next.fresh = false;
    let mut forecast = Forecast::new(invariant, because);
    forecast.may(Outcome::Any, next);
    forecast
}
