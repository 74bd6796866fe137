//! Something that the store has, and that a gate did not test.

use keyquake_findings::FindingOccurrence;
use keyquake_invariants::label;
use serde::{Deserialize, Serialize};

use super::strength::FormChoice;
use super::suite::PlanForms;
use crate::compare::samples::{BuildSample, is_harm, symptoms};
use crate::compare::symptom::Occurrences;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindSpot {
    pub plan: String,
    pub what: String,
    /// The affected workloads, unless the blind spot concerns the entire plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workloads: Vec<String>,
    /// The ID of the old finding that causes the blind spot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<String>,
    /// The title of that finding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    pub reason: String,
    /// Whether a guarantee of the encryption is not tested.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_encryption: bool,
}

impl BlindSpot {
    pub fn new(plan: &str, what: &str, reason: &str) -> BlindSpot {
        BlindSpot {
            plan: plan.to_owned(),
            what: what.to_owned(),
            reason: reason.to_owned(),
            ..BlindSpot::default()
        }
    }

    /// Creates the blind spot of a finding. `owner` starts the reason, as in "both builds have".
    pub fn of_finding(plan: &str, what: &str, owner: &str, found: &FindingOccurrence) -> BlindSpot {
        let id = found.signature.id();
        let reason = format!("{owner} {id}: {}", found.title);
        BlindSpot {
            finding: Some(id),
            title: Some(found.title.clone()),
            is_encryption: found.invariant.starts_with("ENC-"),
            ..BlindSpot::new(plan, what, &reason)
        }
    }

    /// Returns what a weaker form omits.
    pub fn of_form(
        plan: &str,
        forms: &PlanForms,
        choice: &FormChoice,
        owner: &str,
    ) -> Vec<BlindSpot> {
        let causes = (choice.causes.iter()).map(|(weakening, one)| (weakening, Some(&one.finding)));
        let all = causes.chain(choice.stalls.iter().map(|weakening| (weakening, None)));
        let spots = all.filter_map(|(weakening, finding)| {
            let step = forms
                .steps()
                .iter()
                .find(|step| step.name == weakening.step)?;
            let mut spot = match finding {
                Some(found) => BlindSpot::of_finding(plan, &step.omits, owner, found),
                None => {
                    let reason =
                        format!("{owner} long outages of {}", weakening.workload.as_ref()?);
                    BlindSpot::new(plan, &step.omits, &reason)
                }
            };
            spot.workloads.extend(weakening.workload.clone());
            spot.is_encryption |= step.lowers_encryption();
            Some(spot)
        });
        spots.collect()
    }

    /// Returns the symptoms that are [frequent](Occurrences::is_frequent) in trials that have only old findings.
    pub fn of_frequent(plan: &str, trials: &[BuildSample], owner: &str) -> Vec<BlindSpot> {
        let mut all = Vec::new();
        for (_, found, violation) in symptoms(trials) {
            let extents = Vec::from_iter(
                trials
                    .iter()
                    .filter_map(|one| one.checked_extent(violation)),
            );
            if Occurrences::of(&extents)
                .is_frequent(is_harm(found, std::slice::from_ref(violation)))
            {
                let what = format!("Similar violations of {}", label(&found.invariant));
                all.push(BlindSpot {
                    workloads: Vec::from_iter(violation.workload.clone()),
                    ..BlindSpot::of_finding(plan, &what, owner, found)
                });
            }
        }
        all
    }

    pub fn subject(&self) -> String {
        if self.workloads.is_empty() {
            self.what.clone()
        } else {
            format!("{} ({})", self.what, self.workloads.join(", "))
        }
    }
}
