//! Connects a gate to the records: reads the one of its previous release, and passes it on to the candidate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use keyquake_trials::progress::warn;

use super::files::RecordFiles;
use super::key;
use crate::compare::samples::SampleOrigin;
use crate::gate::identity::short_name;
use crate::gate::log::{GateTrial, RANDOM, form_digest};
use crate::gate::plans::GatePlan;
use crate::gate::recorded::{BlindSpotChanges, RecordExcerpt, RecordSummary};
use crate::gate::session::GateWork;

/// Lets the candidate, which has passed, inherit the record of the previous release.
pub fn carry_over(work: &GateWork, results: &Path) {
    // A script can start another build next time.
    if let Some(record) = work.record.as_ref().filter(|_| work.outline.name.is_none()) {
        RecordFiles::at(results, &record.system)
            .carry_over(&record.summary.build, &short_name(&work.outline.programs));
    }
}

/// Reads the record that applies to the build `previous`, and gives each plan the form that it leads to.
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
    // The earlier record only explains what has changed, so the gate can do without it.
    let before = files
        .before(&record.build)
        .inspect_err(|error| warn(format_args!("{error:#}")))
        .ok()
        .flatten();
    let mut summary = RecordSummary {
        build: record.build.clone(),
        is_inherited: record.build != previous,
        trials: record.trials.len(),
        updated: record
            .trials
            .last()
            .map(|one| one.trial.started)
            .unwrap_or_default(),
        undecided: Vec::new(),
        changes: None,
    };
    let (mut digests, mut old, mut new) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for plan in plans.iter_mut().filter(|plan| plan.name != RANDOM) {
        let (recorded, key) = (record.plan(plan)?, key(&plan.plan)?);
        if let Some(earlier) = before.as_ref().map(|one| one.plan(plan)).transpose()?
            && earlier.is_decided()
            && recorded.is_decided()
        {
            for (ids, one) in [(&mut old, &earlier), (&mut new, &recorded)] {
                ids.extend(
                    one.blind_spots(plan)
                        .into_iter()
                        .filter_map(|one| one.finding),
                );
            }
        }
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
    summary.changes = before.map(|before| BlindSpotChanges {
        since: before.build,
        new: new.difference(&old).cloned().collect(),
        gone: old.difference(&new).cloned().collect(),
    });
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
    Ok(Some(RecordExcerpt {
        system: system.to_owned(),
        summary,
        trials,
    }))
}
