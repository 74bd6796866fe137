//! The record of a build: its trials of every plan and form, from which later gates know its old bugs.
//!
//! `keyquake gate --record` runs the [`queue`], and adds each result to the [`files`]. Its [`report`] lists the
//! [`changes`] since the last record. A gate reads an [`excerpt`], and never writes a record.

mod changes;
pub mod excerpt;
pub mod files;
pub mod merge;
pub mod queue;
pub mod report;
pub mod session;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use keyquake_findings::FindingOccurrence;
use keyquake_plan::{Plan, RuntimeName};
use keyquake_trials::TrialRecord;

use super::blind_spot::BlindSpot;
use super::log::{GateTrial, digest};
use super::plans::GatePlan;
use super::session::OF_PREVIOUS;
use super::strength::{FormChoice, choose};
use super::suite::PlanForm;
use crate::compare::samples::{BuildSample, BuildSide, SampleOrigin, USUAL_LEAD};

/// A record keeps this many trials of each form. An older trial stays only if no newer one has its symptoms.
const TRIALS_MAX: usize = 100;

#[derive(Clone, Debug, Default)]
pub struct GateRecord {
    /// The [name](super::identity::short_name) of the build.
    pub build: String,
    /// The trials, oldest first. Their `plan` is the [`key`] of the strongest form.
    pub trials: Vec<GateTrial>,
}

/// The form that a record decides for one plan.
pub(super) struct RecordedPlan {
    pub choice: FormChoice,
    /// The trials of the chosen form.
    pub trials: Vec<BuildSample>,
}

/// Identifies a plan in a record. The seed and the runtime do not change which bugs a build has.
fn key(plan: &Plan) -> anyhow::Result<String> {
    let mut plan = plan.clone();
    (plan.seed, plan.cluster.runtime) = (0, RuntimeName::Process);
    digest(&plan)
}

/// Returns the entry for a trial, without the details that no comparison needs.
pub(super) fn entry(
    plan: &GatePlan,
    form: &PlanForm,
    mut trial: TrialRecord,
) -> anyhow::Result<GateTrial> {
    fn abridge(found: &mut FindingOccurrence) {
        found.explanation.clear();
        found.behind.iter_mut().for_each(abridge);
    }
    trial.occurrences.iter_mut().for_each(abridge);
    (
        trial.features,
        trial.tried,
        trial.exercised,
        trial.phases,
        trial.builds,
    ) = Default::default();
    Ok(GateTrial {
        form: Some(form.clone()),
        origin: SampleOrigin::Recorded,
        ..GateTrial::new(&plan.name, &key(&plan.plan)?, BuildSide::Previous, trial)
    })
}

impl GateRecord {
    pub(super) fn plan(&self, plan: &GatePlan) -> anyhow::Result<RecordedPlan> {
        let key = key(&plan.plan)?;
        let trials_of = |form: &PlanForm| {
            let own = self
                .trials
                .iter()
                .filter(|one| one.name == plan.name && one.plan == key);
            own.filter(|one| one.form.as_ref() == Some(form))
                .map(GateTrial::sample)
                .collect()
        };
        let choice = match &plan.forms {
            Some(forms) => choose(forms, USUAL_LEAD, trials_of)?,
            None => FormChoice::default(),
        };
        Ok(RecordedPlan {
            trials: trials_of(&choice.form),
            choice,
        })
    }

    /// Adds the trials that the record does not have yet.
    fn extend(&mut self, trials: impl IntoIterator<Item = GateTrial>) {
        self.trials.extend(trials);
        self.trials.sort_by(|one, other| {
            (one.trial.started, &one.trial.id).cmp(&(other.trial.started, &other.trial.id))
        });
        self.trials.dedup_by(|one, other| {
            (&one.trial.id, one.process) == (&other.trial.id, other.process)
        });
        let mut newer = BTreeMap::<_, Vec<BuildSample>>::new();
        self.trials.reverse();
        self.trials.retain(|one| {
            let kept = newer
                .entry((one.name.clone(), one.plan.clone(), one.form.clone()))
                .or_default();
            let sample = one.sample();
            let is_kept = kept.len() < TRIALS_MAX
                || sample
                    .violations()
                    .any(|(_, violation)| kept.iter().all(|other| other.extent(violation) == 0));
            kept.extend(is_kept.then_some(sample));
            is_kept
        });
        self.trials.reverse();
    }
}

impl RecordedPlan {
    /// Returns whether the chosen form has had enough trials to show an obstacle.
    pub fn is_decided(&self) -> bool {
        self.trials.len() >= USUAL_LEAD
    }

    /// Returns the blind spots that the build's bugs cause.
    pub fn blind_spots(&self, plan: &GatePlan) -> Vec<BlindSpot> {
        let mut all = BlindSpot::of_frequent(&plan.name, &self.trials, OF_PREVIOUS);
        if let Some(forms) = &plan.forms {
            all.extend(BlindSpot::of_form(
                &plan.name,
                forms,
                &self.choice,
                OF_PREVIOUS,
            ));
            all.iter_mut()
                .for_each(|one| one.is_encryption |= forms.is_about_encryption());
        }
        all
    }
}
