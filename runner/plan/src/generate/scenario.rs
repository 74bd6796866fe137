//! Builds the plan of a built-in scenario.

use std::time::Duration;

use anyhow::ensure;
use humantime::format_duration;
use keyquake_invariants::Invariant;
use keyquake_operator::{KeyRotation, KeyStep, Scenario, StoreRotation, UNNAMED_RELEASE};
use keyquake_systems::{StoreFacts, SystemName};
use keyquake_workloads::{APPEND, REGISTER, Target, Workload, WorkloadOptions};

use super::PlanOptions;
use crate::{ClusterPlan, Encryption, FORMAT, Plan};

/// The workloads and their operations per second. The rates are below the defaults, so that a small host keeps up.
static WORKLOADS: [(&Workload, f64); 2] = [(&REGISTER, 120.0), (&APPEND, 40.0)];
/// The snapshot interval, in log entries, of the scenarios in which a node catches up from a snapshot.
const SNAPSHOT_EVERY: u64 = 200;
/// The limit for large values. Larger ones would make the frequent snapshots slow.
const LONGEST_VALUE: u64 = 64 << 10;

/// The scenario that runs on any store with a key.
const GENERAL: &str = "rotation";
/// A longer scenario can be compressed to this time, because each step waits for the one before it.
const ENOUGH: Duration = Duration::from_secs(60);

/// Returns the plan of a scenario with these seeded bugs. Only the `options` that apply to scenarios are used.
pub fn plan(
    scenario: &Scenario,
    seed: u64,
    bugs: Vec<String>,
    options: &PlanOptions,
    has_disks: bool,
) -> anyhow::Result<Plan> {
    let cluster = &options.cluster;
    let store = keyquake_systems::facts(cluster.system);
    let is_general = scenario.name == GENERAL;
    ensure!(
        store.has_rollout || is_general && store.has_encryption,
        "scenario {} needs a store with the staged encryption rollout{}, which {} does not have; \
         choose another --system, such as {}",
        scenario.name,
        if is_general {
            " or with [encryption] in its store file"
        } else {
            ""
        },
        cluster.system,
        SystemName::Reference,
    );
    let key_steps = Vec::from_iter(
        (store.key_steps().iter().copied()).filter(|step| has_disks || !step.is_crash()),
    );
    let of_file = (!store.has_rollout).then(|| StoreRotation {
        nodes: store.usual_size(),
        recovery_bound: store.recovery_bound,
        rotation: store.key_rotation(),
        key_steps: &key_steps,
        key_file: store.key_file.as_deref().filter(|_| has_disks),
    });
    ensure!(
        cluster.kms.is_none() || scenario.starts_encrypted,
        "scenario {} starts without keys, so it cannot use a KMS; remove --kms, or use --scenario rotation or \
         --scenario key-lifecycle",
        scenario.name,
    );
    let usual = of_file.as_ref().map_or(scenario.time, StoreRotation::time);
    let (time, least) = (options.time.unwrap_or(usual), usual.min(ENOUGH));
    ensure!(
        time >= least,
        "scenario {} needs a run time of at least {}; --time can only extend it",
        scenario.name,
        format_duration(least),
    );
    let includes_rotation = scenario.includes_rotation && store.has_rollout;
    let workloads = WORKLOADS.iter().map(|&(workload, rate)| WorkloadOptions {
        rate,
        ..WorkloadOptions::of(workload)
    });
    let workloads = workloads.map(|mut options| {
        if includes_rotation && options.name == &REGISTER {
            (options.large_values, options.longest_value) = (true, LONGEST_VALUE);
        }
        options
    });
    let mut plan = Plan {
        format: FORMAT,
        seed,
        time,
        untried: Vec::new(),
        require: scenario.required(),
        probe: true,
        cluster: ClusterPlan {
            runtime: cluster.runtime,
            network: cluster.network,
            release: scenario.release.to_string(),
            encryption: if scenario.starts_encrypted {
                Encryption::Raft
            } else {
                Encryption::Off
            },
            kms: cluster.kms,
            snapshot_every: includes_rotation.then_some(SNAPSHOT_EVERY),
            first_port: cluster.first_port,
            bugs,
            ..ClusterPlan::new(cluster.system, store.nearest_size(Scenario::NODES))
        },
        workloads: workloads.collect(),
        faults: match &of_file {
            Some(steps) => steps.schedule(seed, time),
            None => scenario.schedule(seed, time, cluster.kms.is_some()),
        },
        writes: None,
        must: None,
    };
    if !store.has_rollout {
        fit_to_store_file(&mut plan, &store, &key_steps);
    }
    plan.check()?;
    Ok(plan)
}

/// Limits a plan to what a store file supports, and requires every check for which the file has the facts.
fn fit_to_store_file(plan: &mut Plan, store: &StoreFacts, steps: &[KeyStep]) {
    UNNAMED_RELEASE.clone_into(&mut plan.cluster.release);
    plan.cluster.encryption = match steps.contains(&KeyStep::Enable) {
        true => Encryption::Off,
        false => Encryption::Storage,
    };
    plan.workloads.retain_mut(|workload| {
        let capabilities = store.capabilities(workload.protocol);
        workload.cas = workload.name == &REGISTER && capabilities.compare_and_set;
        // One write may take several log entries, and the audit lists them all in every disk copy.
        workload.rate /= 2.0;
        if workload.name == &APPEND {
            // A client may rewrite the whole list for each append, so only finished lists stay under an old key.
            workload.appends_per_key = 8;
        }
        if store.reads_late_at_followers || store.changes_at_leader_only {
            workload.target = Target::Leader;
        }
        workload.check_against(capabilities).is_ok()
    });
    let has_registers = plan.workloads.iter().any(|one| one.name == &REGISTER);
    if plan.workloads.is_empty() {
        let all = Workload::names()
            .into_iter()
            .filter_map(|name| name.parse().ok());
        let mut all = all.map(WorkloadOptions::of);
        plan.workloads
            .extend(all.find(|one| one.check_against(store.capabilities(one.protocol)).is_ok()));
    }
    let required = [
        (Invariant::Lin, has_registers),
        (Invariant::Dur, has_registers),
        (Invariant::Avail, true),
        (Invariant::RolRestart, true),
        (Invariant::RolRefuse, steps.contains(&KeyStep::WrongKey)),
        (Invariant::EncPlain, true),
        (Invariant::EncNonce, store.lists_envelopes),
        (
            Invariant::EncRotate,
            store.lists_envelopes && store.rotates_online(),
        ),
    ];
    let required = required.into_iter().filter(|(_, applies)| *applies);
    plan.require = required.map(|(id, _)| id.as_str().to_owned()).collect();
}

/// Returns each part of a key's life that the scenario's plan for a store file omits, with what it needs.
pub fn gaps(plan: &Plan) -> Vec<(&'static str, &'static str)> {
    let store = keyquake_systems::facts(plan.cluster.system);
    if store.has_rollout {
        return Vec::new();
    }
    let is_omitted = |step: &KeyStep| {
        plan.faults
            .iter()
            .all(|entry| KeyStep::of(entry) != Some(*step))
    };
    let steps = KeyStep::ALL.into_iter().filter(is_omitted).map(|step| {
        match store.key_steps().contains(&step) {
            true => (step.title(), "--runtime docker, or access to /dev/fuse"),
            false => (step.title(), step.needs()),
        }
    });
    let rotation = (!store.rotates_keys()).then_some(("Key rotation", KeyRotation::NEEDS));
    rotation.into_iter().chain(steps).collect()
}
