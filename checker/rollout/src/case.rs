//! The outcomes that a step may have in one world.

use keyquake_invariants::Invariant;

use crate::apply::Members;
use crate::outcome::Outcome;
use crate::world::World;

/// An outcome that a step may have, and the world after it.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub outcome: Outcome,
    /// Members that end with this outcome, or may; the others go on.
    pub members: Members,
    /// Whether nothing has changed on any disk then.
    pub unchanged: bool,
    pub next: World,
}

/// All outcomes that a step may have in one world; the first is the one that an operator wants.
#[derive(Clone, Debug)]
pub(crate) struct Forecast {
    pub invariant: Invariant,
    pub because: String,
    pub cases: Vec<Case>,
}

impl Forecast {
    pub fn new(invariant: Invariant, because: impl Into<String>) -> Self {
        Self {
            invariant,
            because: because.into(),
            cases: Vec::new(),
        }
    }

    /// Whether the store should refuse the step.
    pub fn refuses(&self) -> bool {
        let first = self.cases.first();
        first.is_some_and(|case| matches!(case.outcome, Outcome::Refused(_)))
    }

    /// Adds an outcome that changes nothing.
    pub fn nothing(&mut self, outcome: Outcome, world: &World) {
        self.case(outcome, world.clone(), Members::new(), true);
    }

    /// Adds an outcome, and the world after it.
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

    /// Adds members that may end at any moment to every outcome.
    pub fn may_end(mut self, members: &Members) -> Self {
        for case in &mut self.cases {
            for (node, outcomes) in members {
                let named = case
                    .members
                    .entry(*node)
                    .or_insert_with(|| outcomes.clone());
                // A member that surely ends has its outcomes already.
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

/// A refusal of this name.
pub(crate) fn refused(name: &str) -> Outcome {
    Outcome::Refused(Some(name.to_owned()))
}
