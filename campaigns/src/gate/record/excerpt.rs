//! What a gate takes from the record of its previous release.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::files::RecordFiles;
use super::{GateRecord, key};
use crate::compare::samples::SampleOrigin;
use crate::gate::log::{GateTrial, RANDOM, form_digest};
use crate::gate::plans::GatePlan;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordExcerpt {
    /// The name of the store.
    pub system: String,
    pub summary: RecordSummary,
    /// The trials, with the digests that their forms have in this gate.
    pub trials: Vec<GateTrial>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordSummary {
    /// The name of the recorded build.
    pub build: String,
    /// Whether that is an earlier build than the previous release.
    pub is_inherited: bool,
    pub trials: usize,
    /// When the newest trial started.
    pub updated: Timestamp,
    /// The names of the plans for which the record has too few trials.
    pub undecided: Vec<String>,
    /// How the blind spots differ from those of the record before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<BlindSpotChanges>,
}

/// The IDs of the findings that have started or ceased to cause blind spots.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BlindSpotChanges {
    /// The name of the build that was recorded before.
    pub since: String,
    pub new: Vec<String>,
    pub gone: Vec<String>,
}

impl RecordExcerpt {
    /// Reads the record that applies to the build `previous`, and gives each plan the form that it decides.
    pub fn read(
        results: &Path,
        system: &str,
        previous: &str,
        plans: &mut [GatePlan],
    ) -> anyhow::Result<Option<RecordExcerpt>> {
        let files = RecordFiles::at(results, system);
        let Some(record) = files
            .find(previous)?
            .filter(|record| !record.trials.is_empty())
        else {
            return Ok(None);
        };
        let changes = files
            .before(&record.build)?
            .map(|before| changes(&before, &record, plans));
        let mut excerpt = RecordExcerpt::of(record, previous, plans)?;
        system.clone_into(&mut excerpt.system);
        excerpt.summary.changes = changes.transpose()?;
        Ok(Some(excerpt))
    }

    pub fn of(
        record: GateRecord,
        previous: &str,
        plans: &mut [GatePlan],
    ) -> anyhow::Result<RecordExcerpt> {
        let mut summary = RecordSummary {
            build: record.build.clone(),
            is_inherited: record.build != previous,
            trials: record.trials.len(),
            updated: record
                .trials
                .last()
                .map(|one| one.trial.started)
                .unwrap_or_default(),
            ..RecordSummary::default()
        };
        let mut digests = BTreeMap::new();
        for plan in plans.iter_mut().filter(|plan| plan.name != RANDOM) {
            let (recorded, key) = (record.plan(plan)?, key(&plan.plan)?);
            (plan.is_decided, plan.recorded) = (recorded.is_decided(), recorded.choice);
            if !plan.is_decided {
                summary.undecided.push(plan.name.clone());
            }
            let own = record
                .trials
                .iter()
                .filter(|one| one.name == plan.name && one.plan == key);
            for form in BTreeSet::from_iter(own.filter_map(|one| one.form.clone())) {
                if let Ok(in_form) = plan.in_form(&form) {
                    let digest = form_digest(&in_form, &form)?;
                    digests.insert((plan.name.clone(), key.clone(), Some(form)), digest);
                }
            }
        }
        let origin = if summary.is_inherited {
            SampleOrigin::Inherited
        } else {
            SampleOrigin::Recorded
        };
        let adopt = |one: GateTrial| {
            // A plan that has changed since, or that this gate does not have, still shows which symptoms are old.
            let (name, plan) =
                match digests.get(&(one.name.clone(), one.plan.clone(), one.form.clone())) {
                    Some(digest) => (one.name.clone(), digest.clone()),
                    None => Default::default(),
                };
            GateTrial {
                name,
                plan,
                origin,
                is_restored: true,
                ..one
            }
        };
        let trials = record.trials.into_iter().map(adopt).collect();
        Ok(RecordExcerpt {
            system: String::new(),
            summary,
            trials,
        })
    }
}

/// Compares the plans that both records have decided.
fn changes(
    before: &GateRecord,
    now: &GateRecord,
    plans: &[GatePlan],
) -> anyhow::Result<BlindSpotChanges> {
    let mut ids = [BTreeSet::new(), BTreeSet::new()];
    for plan in plans {
        let both = [before.plan(plan)?, now.plan(plan)?];
        if both.iter().all(|one| one.is_decided()) {
            for (ids, recorded) in ids.iter_mut().zip(both) {
                ids.extend(
                    recorded
                        .blind_spots(plan)
                        .into_iter()
                        .filter_map(|one| one.finding),
                );
            }
        }
    }
    let [old, new] = ids;
    Ok(BlindSpotChanges {
        since: before.build.clone(),
        new: new.difference(&old).cloned().collect(),
        gone: old.difference(&new).cloned().collect(),
    })
}
