//! The allowed outcomes of a step across all worlds, which are the possible states of the cluster.

use keyquake_invariants::Invariant;

use crate::apply::Members;
use crate::case::{Case, Prediction};
use crate::outcome::{Observation, Outcome};

/// The allowed outcomes of a step and the consequences of each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    /// The invariant that is violated if any other outcome occurs, such as `ROL-GATE`.
    pub invariant: Invariant,
    /// The allowed outcomes of the step itself. The first is the one that the operator intends.
    pub outcomes: Vec<Outcome>,
    /// The members that may exit under any of the step's outcomes, by node index. All other members are unaffected. For
    /// a single outcome, see [`Expectation::consequences`].
    pub members: Members,
    /// Whether every outcome must leave all disks unchanged, including sidecars and replicated state.
    pub unchanged: bool,
    /// A human-readable statement of the rule that the expectation is based on.
    pub because: String,
    /// Whether more outcomes are allowed than the rules do, because an earlier one left a node's state unknown.
    pub is_relaxed: bool,
    cases: Vec<Consequences>,
}

/// The consequences of one outcome of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consequences {
    outcome: Outcome,
    /// The allowed outcomes of each member, by node index. `serves` means that the member may keep running.
    pub members: Members,
    /// Whether all disks must be unchanged.
    pub unchanged: bool,
}

/// A mismatch between the observed and the expected outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    /// The violated invariant.
    pub invariant: Invariant,
    /// The member with the wrong outcome, or `None` for the step itself.
    pub member: Option<u16>,
    pub expected: Vec<Outcome>,
    pub seen: Outcome,
}

impl Expectation {
    pub(crate) fn merge(predictions: impl Iterator<Item = Prediction>) -> Self {
        let mut merged = Self {
            invariant: Invariant::RolRestart,
            outcomes: Vec::new(),
            members: Members::new(),
            unchanged: true,
            because: String::new(),
            is_relaxed: false,
            cases: Vec::new(),
        };
        let mut rules: Vec<String> = Vec::new();
        for (at, prediction) in predictions.enumerate() {
            if at == 0 {
                merged.invariant = prediction.invariant;
            }
            merged.is_relaxed |= prediction.is_relaxed;
            if !rules.contains(&prediction.because) {
                rules.push(prediction.because.clone());
            }
            for case in prediction.cases {
                merged.add(case);
            }
        }
        merged.because = rules.join("; or ");
        let consequences: Vec<_> = merged.cases.iter().collect();
        merged.members = union(&consequences);
        merged
    }

    fn add(&mut self, case: Case) {
        let consequences = Consequences {
            outcome: case.outcome,
            members: case.members,
            unchanged: case.unchanged,
        };
        self.unchanged &= consequences.unchanged;
        if !self.outcomes.contains(&consequences.outcome) {
            self.outcomes.push(consequences.outcome.clone());
        }
        if !self.cases.contains(&consequences) {
            self.cases.push(consequences);
        }
    }

    pub fn allows(&self, outcome: &Outcome) -> bool {
        self.outcomes.iter().any(|allowed| allowed.allows(outcome))
    }

    /// Returns the consequences of an outcome. A rejected or failed step must have changed nothing, even if that
    /// outcome was unexpected.
    pub fn consequences(&self, outcome: &Outcome) -> Consequences {
        let cases: Vec<_> = self
            .cases
            .iter()
            .filter(|case| case.outcome.allows(outcome))
            .collect();
        let nothing_done = matches!(outcome, Outcome::Refused(_) | Outcome::Failed);
        Consequences {
            outcome: outcome.clone(),
            members: union(&cases),
            unchanged: if cases.is_empty() {
                nothing_done
            } else {
                cases.iter().all(|case| case.unchanged)
            },
        }
    }

    /// Returns the expectations that an observation violates.
    pub fn disagreements(&self, seen: &Observation) -> Vec<Disagreement> {
        let mut found = Vec::new();
        if !self.allows(&seen.outcome) {
            found.push(Disagreement {
                invariant: self.invariant,
                member: None,
                expected: self.outcomes.clone(),
                seen: seen.outcome.clone(),
            });
        }
        let consequences = self.consequences(&seen.outcome);
        let mut nodes: Vec<_> = consequences
            .members
            .keys()
            .chain(seen.members.keys())
            .collect();
        nodes.sort_unstable();
        nodes.dedup();
        for node in nodes {
            let observed = seen.members.get(node).unwrap_or(&Outcome::Serves);
            let serving = vec![Outcome::Serves];
            let expected = consequences.members.get(node).unwrap_or(&serving);
            if !expected.iter().any(|outcome| outcome.allows(observed)) {
                found.push(Disagreement {
                    invariant: Invariant::RolHalt,
                    member: Some(*node),
                    expected: expected.clone(),
                    seen: observed.clone(),
                });
            }
        }
        found
    }
}

/// Merges the members' outcomes of several cases. A member that is absent from any case may keep running.
fn union(cases: &[&Consequences]) -> Members {
    let mut all = Members::new();
    for case in cases {
        for (node, outcomes) in &case.members {
            let named = all.entry(*node).or_default();
            for outcome in outcomes {
                if !named.contains(outcome) {
                    named.push(outcome.clone());
                }
            }
        }
    }
    for (node, outcomes) in &mut all {
        let everywhere = cases.iter().all(|case| case.members.contains_key(node));
        if !everywhere && !outcomes.contains(&Outcome::Serves) {
            outcomes.push(Outcome::Serves);
        }
    }
    all
}
