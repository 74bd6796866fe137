//! The allowed outcomes of a step in a single world, that is, in one possible state of the cluster.

use keyquake_invariants::Invariant;

use crate::apply::Members;
use crate::outcome::Outcome;
use crate::world::World;

/// An allowed outcome of a step, and the world that results from it.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub outcome: Outcome,
    /// The members that must or may exit with this outcome. All others keep running.
    pub members: Members,
    /// Whether this outcome leaves every disk unchanged.
    pub unchanged: bool,
    pub next: World,
}

/// All allowed outcomes of a step in a single world. The first is the one that the operator intends.
#[derive(Clone, Debug)]
pub(crate) struct Prediction {
    pub invariant: Invariant,
    pub because: String,
    pub cases: Vec<Case>,
    /// Whether more outcomes are allowed than the rules do, because a node is tainted.
    pub is_relaxed: bool,
}

impl Prediction {
    pub fn new(invariant: Invariant, because: impl Into<String>) -> Self {
        Self {
            invariant,
            because: because.into(),
            cases: Vec::new(),
            is_relaxed: false,
        }
    }

    /// Returns whether the store is expected to reject the step.
    pub fn refuses(&self) -> bool {
        let first = self.cases.first();
        first.is_some_and(|case| matches!(case.outcome, Outcome::Refused(_)))
    }

    /// Adds an outcome that changes nothing.
    pub fn nothing(&mut self, outcome: Outcome, world: &World) {
        self.case(outcome, world.clone(), Members::new(), true);
    }

    /// Adds an outcome and the world that results from it.
    pub fn may(&mut self, outcome: Outcome, next: World) {
        self.case(outcome, next, Members::new(), false);
    }

    pub fn case(&mut self, outcome: Outcome, next: World, members: Members, unchanged: bool) {
        self.cases.push(Case {
            outcome,
            members,
            unchanged,
            next,
        });
    }

    /// Allows these members to exit regardless of the step's outcome.
    pub fn may_end(mut self, members: &Members) -> Self {
        for case in &mut self.cases {
            for (node, outcomes) in members {
                let named = case
                    .members
                    .entry(*node)
                    .or_insert_with(|| outcomes.clone());
                // Add outcomes only for a member that may keep running. One that is required to exit must do so as
                // predicted.
                if named.contains(&Outcome::Serves) {
                    let more: Vec<_> = outcomes
                        .iter()
                        .filter(|o| !named.contains(o))
                        .cloned()
                        .collect();
                    named.extend(more);
                }
            }
        }
        self
    }
}

/// Returns the `refused` outcome with this error name.
pub(crate) fn refused(name: &str) -> Outcome {
    Outcome::Refused(Some(name.to_owned()))
}
