//! Builds the plan of a built-in scenario.

use anyhow::{bail, ensure};
use humantime::format_duration;
use keyquake_invariants::Invariant;
use keyquake_operator::{Scenario, UNNAMED_RELEASE};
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

/// Returns the plan of a scenario with these seeded bugs. Only the `options` that apply to scenarios are used.
pub fn plan(
    scenario: &Scenario,
    seed: u64,
    bugs: Vec<String>,
    options: &PlanOptions,
) -> anyhow::Result<Plan> {
    let cluster = &options.cluster;
    let store = keyquake_systems::facts(cluster.system);
    let scenario = match scenario.with_online_rotation() {
        _ if store.has_rollout => scenario,
        Some(online) if store.rotates_online() => online,
        online => bail!(
            "scenario {} needs a store with the staged encryption rollout{}, which {} does not have; \
             choose another --system, such as {}",
            scenario.name,
            online.map_or("", |_| " or with `rotate` in [encryption]"),
            cluster.system,
            SystemName::Reference,
        ),
    };
    ensure!(
        cluster.kms.is_none() || scenario.starts_encrypted,
        "scenario {} starts without keys, so it cannot use a KMS; remove --kms, or use --scenario rotation or \
         --scenario key-lifecycle",
        scenario.name,
    );
    let time = options.time.unwrap_or(scenario.time);
    ensure!(
        time >= scenario.time,
        "scenario {} needs a run time of at least {}; --time can only extend it",
        scenario.name,
        format_duration(scenario.time),
    );
    let workloads = WORKLOADS.iter().map(|&(workload, rate)| WorkloadOptions {
        rate,
        ..WorkloadOptions::of(workload)
    });
    let workloads = workloads.map(|mut options| {
        if scenario.includes_rotation && options.name == &REGISTER {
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
            snapshot_every: scenario.includes_rotation.then_some(SNAPSHOT_EVERY),
            first_port: cluster.first_port,
            bugs,
            ..ClusterPlan::new(cluster.system, Scenario::NODES)
        },
        workloads: workloads.collect(),
        faults: scenario.schedule(seed, time, cluster.kms.is_some()),
        writes: None,
        must: None,
    };
    if !store.has_rollout {
        fit_to_store_file(&mut plan, &store);
    }
    plan.check()?;
    Ok(plan)
}

/// Limits a plan to what a store file supports, and requires every check for which the file has the facts.
fn fit_to_store_file(plan: &mut Plan, store: &StoreFacts) {
    UNNAMED_RELEASE.clone_into(&mut plan.cluster.release);
    plan.cluster.encryption = Encryption::Storage;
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
    if store.lists_envelopes {
        plan.require
            .extend([Invariant::EncNonce, Invariant::EncRotate].map(|id| id.as_str().to_owned()));
    }
}
