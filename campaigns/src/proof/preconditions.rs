//! What a trial must reach for the absence of a finding to mean anything.

use std::path::Path;

use keyquake_invariants::label;
use keyquake_plan::Plan;
use keyquake_results::RunDir;
use keyquake_trials::situations::{SITUATIONS, Situation};
use keyquake_trials::{FeatureKind, TrialRecord};

use crate::compare::samples::BuildSample;
use crate::findings::damage::Damage;

/// The result of one trial of a proof.
pub struct ProofSample {
    pub record: TrialRecord,
    /// Whether a fault started without the snapshot that the plan waits for.
    pub lacks_snapshot: bool,
}

impl ProofSample {
    pub fn read(plan: &Plan, record: TrialRecord, dir: &Path) -> ProofSample {
        let progress = RunDir::open(dir).and_then(|run| run.read_run().ok()?.progress);
        let actual = progress.iter().flat_map(|progress| &progress.faults);
        let lacks_snapshot = (plan.faults.iter().zip(actual)).any(|(entry, actual)| {
            entry.progress.snapshots > Some(0) && actual.snapshots == Some(0)
        });
        ProofSample {
            record,
            lacks_snapshot,
        }
    }

    /// Counts an event even if the node did not recover from it, as it does not with many bugs.
    fn has_reached(&self, situation: &Situation) -> bool {
        self.record.situations.contains_key(&situation.id)
    }
}

/// What all trials that showed a finding have in common.
#[derive(Default)]
pub(super) struct Preconditions {
    invariant: Option<String>,
    /// Whether the invariant must have had events to check. A process can fail at any time.
    needs_events: bool,
    /// The labels of the faults and steps that took effect.
    entries: Vec<&'static str>,
    pub situations: Vec<&'static Situation>,
    needs_snapshot: bool,
    /// Why all of them were incomplete. That is then a limit of the plan, such as a workload whose values the audit
    /// cannot search for, and not of the candidate.
    usual_gap: Option<String>,
}

impl Preconditions {
    pub fn of(id: &str, reproductions: &[&ProofSample]) -> Preconditions {
        let Some(first) = reproductions.first() else {
            return Preconditions::default();
        };
        let occurrence = first.record.find_same(id);
        let is_common =
            |holds: &dyn Fn(&ProofSample) -> bool| reproductions.iter().all(|one| holds(one));
        // If the bug is that a step was accepted, the fix rejects it.
        let is_of_step = occurrence.is_some_and(|one| one.expected.is_some());
        let entries = first
            .record
            .tried
            .iter()
            .flat_map(|tried| tried.iter())
            .filter(|feature| {
                let is_entry = match FeatureKind::split(feature) {
                    Some((FeatureKind::Step, _)) => !is_of_step,
                    kind => matches!(kind, Some((FeatureKind::Fault, _))),
                };
                is_entry && is_common(&|one| took_effect(one, feature))
            });
        let situations = SITUATIONS.iter().filter(|situation| {
            !is_of_step
                && situation.is_caused_by_plan()
                && is_common(&|one| one.has_reached(situation))
        });
        Preconditions {
            invariant: occurrence.map(|one| one.invariant.clone()),
            needs_events: occurrence.is_some_and(|one| Damage::of(one) != Damage::Fatal)
                && !is_of_step,
            entries: entries.collect(),
            situations: situations.collect(),
            usual_gap: gap(first).filter(|own| is_common(&|one| gap(one).as_ref() == Some(own))),
            needs_snapshot: is_common(&|one| !one.lacks_snapshot),
        }
    }

    /// Returns why a trial without the finding is no evidence of its absence.
    pub fn unmet(&self, sample: &ProofSample) -> Option<String> {
        let record = &sample.record;
        if let Some(gap) = gap(sample)
            .filter(|gap| record.verdict.is_none() || self.usual_gap.as_ref() != Some(gap))
        {
            return Some(gap);
        }
        let unchecked = self.invariant.as_ref().and_then(|id| {
            let is_idle = self.needs_events
                && record
                    .exercised
                    .as_ref()
                    .is_some_and(|all| !all.contains(id));
            let reason = record.unchecked.get(id).map(String::as_str);
            Some(format!(
                "{}: {}",
                label(id),
                reason.or(is_idle.then_some("not exercised"))?
            ))
        });
        let entry = self
            .entries
            .iter()
            .find(|feature| !took_effect(sample, feature));
        let situation = self.situations.iter().find(|one| !sample.has_reached(one));
        unchecked
            .or(entry.map(|feature| format!("the {feature} did not take effect")))
            .or(situation.map(|one| format!("it did not reach the situation \"{}\"", one.title)))
            .or((self.needs_snapshot && sample.lacks_snapshot)
                .then(|| "no node took a snapshot".to_owned()))
    }
}

/// Returns why a trial did not complete its plan.
fn gap(sample: &ProofSample) -> Option<String> {
    let sample = BuildSample::of(&sample.record);
    sample.is_stopped().then_some(sample.gap?.reason)
}

fn took_effect(sample: &ProofSample, feature: &str) -> bool {
    (sample.record.tried.as_ref()).is_none_or(|tried| tried.contains(feature))
}
