//! Reduces occurrences to a few numbers each, so that all stored trials fit in the ledger.

use std::collections::BTreeMap;

use keyquake_findings::{FindingOccurrence, Signature};
use keyquake_invariants::Anomaly;
use keyquake_trials::{Features, TrialRecord};
use serde::{Deserialize, Serialize};

use super::damage::Damage;

/// Together, these anomalies show an outage that continued after all faults had healed and the load had stopped.
const LASTING_OUTAGE: [Anomaly; 2] = [Anomaly::Unavailable, Anomaly::MemberUnserved];

/// The occurrences of a finding that differ only in their damage, their consequences and their text.
#[derive(Clone, Serialize, Deserialize)]
pub struct OccurrenceClass {
    /// The occurrence with the shortest plan, and the ID of its trial.
    pub example: FindingOccurrence,
    pub trial: String,
    pub plan: PlanSize,
    pub needs_isolation: bool,
    /// The label of the workload, if all violations concern the same one.
    pub workload: Option<String>,
    /// The plan features that all of the class's trials have.
    pub features: Features,
}

/// The duration of a plan in milliseconds, and its number of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PlanSize(u64, usize);

/// One occurrence in one trial.
#[derive(Clone, Serialize, Deserialize)]
pub struct Sighting {
    pub class: usize,
    pub damage: Damage,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<Sighting>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct OccurrenceClasses {
    pub all: Vec<OccurrenceClass>,
    by_signature: BTreeMap<Signature, Vec<usize>>,
}

impl PlanSize {
    pub fn of(trial: &TrialRecord) -> PlanSize {
        PlanSize((trial.plan_s * 1e3) as u64, trial.entries)
    }
}

impl Sighting {
    pub fn with_consequences(&self) -> impl Iterator<Item = &Sighting> + Clone {
        std::iter::once(self).chain(&self.behind)
    }
}

impl OccurrenceClasses {
    /// Adds an occurrence of `trial` and its consequences to their classes.
    pub fn add(&mut self, one: &FindingOccurrence, trial: &TrialRecord) -> Sighting {
        let needs_isolation = needs_isolation(one, trial);
        let workloads = one.violations.iter().map(|one| one.workload.as_ref());
        let workload = workloads
            .reduce(|one, other| one.filter(|_| one == other))
            .flatten();
        let indexes = self.by_signature.entry(one.signature.clone()).or_default();
        let is_own = |index: &usize| {
            let (class, example) = (&self.all[*index], &self.all[*index].example);
            (class.needs_isolation, class.workload.as_ref()) == (needs_isolation, workload)
                && first_kind(example) == first_kind(one)
                && (&example.anomaly, &example.invariant, example.severity)
                    == (&one.anomaly, &one.invariant, one.severity)
                && (&example.earlier, example.circumstances())
                    == (&one.earlier, one.circumstances())
        };
        let plan = PlanSize::of(trial);
        let index = indexes.iter().copied().find(is_own).unwrap_or_else(|| {
            indexes.push(self.all.len());
            self.all.push(OccurrenceClass {
                example: one.clone(),
                trial: trial.id.clone(),
                plan,
                needs_isolation,
                workload: workload.cloned(),
                features: trial.features.clone(),
            });
            self.all.len() - 1
        });
        let class = &mut self.all[index];
        class.features = class.features.intersection(&trial.features);
        if plan < class.plan {
            (class.example, class.trial, class.plan) = (one.clone(), trial.id.clone(), plan);
        }
        Sighting {
            class: index,
            damage: Damage::of(one),
            behind: one.behind.iter().map(|one| self.add(one, trial)).collect(),
        }
    }

    pub fn of(&self, sighting: &Sighting) -> &OccurrenceClass {
        &self.all[sighting.class]
    }

    pub fn signature(&self, sighting: &Sighting) -> &Signature {
        &self.of(sighting).example.signature
    }
}

/// Returns the kind of the violation that the explanation of an occurrence describes.
pub(super) fn first_kind(occurrence: &FindingOccurrence) -> Option<&str> {
    Some(&occurrence.violations.first()?.kind)
}

/// Returns the occurrence of a finding in a trial, unless the nodes' lack of CPU time may explain it.
pub fn reproduction<'a>(trial: &'a TrialRecord, id: &str) -> Option<&'a FindingOccurrence> {
    (trial.find_same(id)).filter(|one| !(trial.was_starved && needs_isolation(one, trial)))
}

/// Returns whether host load can explain an occurrence. It cannot explain an outage that never ended, which a rare race
/// would not repeat in isolation.
pub fn needs_isolation(occurrence: &FindingOccurrence, trial: &TrialRecord) -> bool {
    let shows = |anomaly: &Anomaly| {
        trial
            .all_occurrences()
            .any(|one| one.anomaly == anomaly.as_str())
    };
    let is_lasting =
        Anomaly::is_among(&occurrence.anomaly, &LASTING_OUTAGE) && LASTING_OUTAGE.iter().all(shows);
    occurrence.is_timing_related() && !is_lasting && Damage::of(occurrence) != Damage::Fatal
}
