//! The outcomes that a step may have, over all worlds that are possible.

use keyquake_invariants::Invariant;

use crate::apply::Members;
use crate::case::{Case, Forecast};
use crate::outcome::{Observation, Outcome};

/// The outcomes that a step may have, and what follows from each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    /// The invariant that any other outcome breaks: `ROL-GATE`, ….
    pub invariant: Invariant,
    /// The outcomes that the step itself may have. The first is the one that an operator wants.
    pub outcomes: Vec<Outcome>,
    /// Members that may end because of the step, by position, over all its outcomes; the others go on as they are. For
    /// those of one outcome see [`Expectation::consequences`].
    pub members: Members,
    /// Whether no outcome may change a disk: neither sidecars nor what is replicated.
    pub unchanged: bool,
    /// The rule behind the expectation, in words.
    pub because: String,
    cases: Vec<Consequences>,
}

/// What follows from one outcome of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consequences {
    outcome: Outcome,
    /// The outcomes that each member may have, by position. `serves` says that the member may go on.
    pub members: Members,
    /// Whether nothing may have changed on any disk.
    pub unchanged: bool,
}

/// A difference between what was seen and what must be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disagreement {
    /// The invariant that is broken.
    pub invariant: Invariant,
    /// The member with the wrong outcome; `None` is the step itself.
    pub member: Option<u16>,
    pub expected: Vec<Outcome>,
    pub seen: Outcome,
}

impl Expectation {
    pub(crate) fn merge(forecasts: impl Iterator<Item = Forecast>) -> Self {
        let mut merged = Self {
            invariant: Invariant::RolRestart,
            outcomes: Vec::new(),
            members: Members::new(),
            unchanged: true,
            because: String::new(),
            cases: Vec::new(),
        };
        let mut rules: Vec<String> = Vec::new();
        for (at, forecast) in forecasts.enumerate() {
            if at == 0 {
                merged.invariant = forecast.invariant;
            }
            if !rules.contains(&forecast.because) {
                rules.push(forecast.because.clone());
            }
            for case in forecast.cases {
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

    /// What follows from this outcome. A step that was refused, or failed, has changed nothing, even if that outcome was
    /// not expected.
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
            unchanged: match cases.is_empty() {
                true => nothing_done,
                false => cases.iter().all(|case| case.unchanged),
            },
        }
    }

    /// The expectations that this observation breaks.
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
            let came = seen.members.get(node).unwrap_or(&Outcome::Serves);
            let goes_on = vec![Outcome::Serves];
            let expected = consequences.members.get(node).unwrap_or(&goes_on);
            if !expected.iter().any(|outcome| outcome.allows(came)) {
                found.push(Disagreement {
                    invariant: Invariant::RolHalt,
                    member: Some(*node),
                    expected: expected.clone(),
                    seen: came.clone(),
                });
            }
        }
        found
    }
}

/// The outcomes of members over several cases. A member that some case does not name may go on.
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
