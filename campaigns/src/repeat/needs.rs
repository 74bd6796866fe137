//! Establishes what a finding needs, by running its reproducer without each of its parts.

use std::collections::BTreeSet;

use keyquake_nemesis::PlannedFault;
use keyquake_plan::{Encryption, Frequency, Plan};
use keyquake_workloads::WorkloadOptions;

use super::cuts::{Cut, forget_counts, runnable, without};
use super::rate::{Tally, enough};
use super::trials::PlanRunner;
use crate::campaign::conditions::{name, restarts};
use crate::findings::investigation::ReproducerNeeds;

/// The workloads that may replace that of a reproducer. Almost every store supports one of them.
const SUBSTITUTES: [&str; 3] = ["register", "append", "set"];

/// A property of the cluster that an experiment can remove.
struct Setting {
    /// Its condition, which is stored, and also its description.
    label: &'static str,
    is_in: fn(&Plan) -> bool,
    remove: fn(&mut Plan),
}

const SETTINGS: [Setting; 7] = [
    Setting {
        label: "keys",
        is_in: Plan::needs_keys,
        remove: |plan| (plan.cluster.encryption, plan.cluster.kms) = (Encryption::Off, None),
    },
    Setting {
        label: "encrypted data",
        is_in: |plan| {
            let enables = |entry: &PlannedFault| {
                let mut calls = Encryption::Storage.changes().last().into_iter();
                calls.any(|call| entry.call() == Some(&call.to_string()))
            };
            plan.cluster.encryption >= Encryption::Storage || plan.faults.iter().any(enables)
        },
        remove: |plan| plan.cluster.encryption = plan.cluster.encryption.min(Encryption::Keys),
    },
    Setting {
        label: "a KMS",
        is_in: |plan| plan.cluster.kms.is_some(),
        remove: |plan| plan.cluster.kms = None,
    },
    Setting {
        label: "frequent snapshots",
        is_in: |plan| plan.cluster.snapshot_every.is_some(),
        remove: |plan| plan.cluster.snapshot_every = None,
    },
    Setting {
        label: "several Raft groups",
        is_in: |plan| plan.cluster.groups > 1,
        remove: |plan| {
            let cluster = &mut plan.cluster;
            (cluster.groups, cluster.slots, cluster.leaders) = (1, None, Default::default());
        },
    },
    Setting {
        label: "mixed releases",
        is_in: |plan| !plan.cluster.releases.is_empty(),
        remove: |plan| plan.cluster.releases.clear(),
    },
    Setting {
        label: "its variant",
        is_in: |plan| plan.cluster.variant.is_some(),
        remove: |plan| plan.cluster.variant = None,
    },
];

/// Returns everything in a plan that a finding might need. If the finding concerns one `workload`, the others are
/// omitted.
pub fn conditions(plan: &Plan, workload: Option<&str>) -> BTreeSet<String> {
    let settings = SETTINGS.iter().filter(|one| (one.is_in)(plan));
    let workloads = plan.workloads.iter().map(WorkloadOptions::label);
    (plan.faults.iter().map(condition))
        .chain(settings.map(|one| one.label.to_owned()))
        .chain(workloads.filter(|label| workload.is_none_or(|own| own == label)))
        .collect()
}

/// One bug is usually triggered by every kind of restart, or by several kinds of fault.
fn condition(entry: &PlannedFault) -> String {
    match entry.kind.step {
        _ if restarts(entry) => "restart".to_owned(),
        true => name(entry),
        false => "fault".to_owned(),
    }
}

/// Returns whether the finding needs each entry of a plan that shows it with this frequency.
pub(super) fn needed_entries(
    trials: &mut dyn PlanRunner,
    plan: &Plan,
    frequency: Frequency,
) -> anyhow::Result<Vec<bool>> {
    let smaller = (0..plan.faults.len()).map(|at| without(plan, &[Cut::Entry(at)]));
    let results = misses(trials, smaller.collect(), frequency)?;
    // An entry without which the plan is invalid is needed too.
    Ok(results.into_iter().map(|one| one != Some(false)).collect())
}

pub(super) fn establish(
    trials: &mut dyn PlanRunner,
    plan: &Plan,
    frequency: Frequency,
) -> anyhow::Result<ReproducerNeeds> {
    let is_needed = needed_entries(trials, plan, frequency)?;
    let entries = plan.faults.iter().zip(is_needed);
    let entries =
        Vec::from_iter(entries.filter_map(|(entry, is_needed)| is_needed.then_some(entry)));
    let mut changed = Vec::from_iter(SETTINGS.iter().map(|setting| {
        let mut other = plan.clone();
        (setting.remove)(&mut other);
        other.cluster.encryption = other.cluster.encryption.for_store(other.cluster.system);
        (other != *plan).then(|| forget_counts(&mut other))?;
        runnable(other)
    }));
    changed.push(with_other_workload(plan));
    let mut results = misses(trials, changed, frequency)?;
    let is_any_workload = results.pop() == Some(Some(false));
    let settings = SETTINGS
        .iter()
        .zip(results)
        .filter(|(_, result)| *result == Some(true));
    let settings = Vec::from_iter(settings.map(|(setting, _)| setting.label));
    let workloads = plan.workloads.iter().filter(|_| !is_any_workload);
    let workloads = Vec::from_iter(workloads.map(WorkloadOptions::label));

    let mut titles = Vec::from_iter(entries.iter().map(|entry| entry.title()));
    titles.dedup();
    let mut text = match (titles.is_empty(), plan.faults.is_empty()) {
        (false, _) => titles.join(", then "),
        (true, true) => "no fault".to_owned(),
        (true, false) => "no single one of its faults".to_owned(),
    };
    if !settings.is_empty() {
        text += &format!(", with {}", settings.join(" and "));
    }
    text += &match workloads.is_empty() {
        true => "; any workload".to_owned(),
        false => format!("; {}", workloads.join(" and ")),
    };
    let conditions = (entries.into_iter().map(condition))
        .chain(settings.into_iter().map(str::to_owned))
        .chain(workloads);
    Ok(ReproducerNeeds {
        text,
        conditions: conditions.collect(),
    })
}

fn with_other_workload(plan: &Plan) -> Option<Plan> {
    let is_other = |name: &&str| plan.workloads.iter().all(|one| one.name.name != *name);
    SUBSTITUTES.into_iter().filter(is_other).find_map(|name| {
        let workload = WorkloadOptions {
            rate: plan.workloads.iter().map(|one| one.rate).sum(),
            ..toml::from_str(&format!("name = '{name}'")).ok()?
        };
        let mut other = Plan {
            workloads: vec![workload],
            ..plan.clone()
        };
        forget_counts(&mut other);
        runnable(other)
    })
}

/// Returns whether each plan missed the finding so often that chance is no explanation.
fn misses(
    trials: &mut dyn PlanRunner,
    plans: Vec<Option<Plan>>,
    frequency: Frequency,
) -> anyhow::Result<Vec<Option<bool>>> {
    let most = enough(frequency);
    let needs_more =
        |tally: Tally, running| tally.shown == 0 && running == 0 && tally.trials < most;
    let valid = Vec::from_iter(plans.iter().flatten().cloned());
    let mut tallies = trials.run(&valid, &needs_more)?.into_iter();
    let result = |plan: Option<Plan>| Some(plan.and_then(|_| tallies.next())?.shown == 0);
    Ok(plans.into_iter().map(result).collect())
}
