//! Turns a template into a plan for one store, by removing what the store or its release does not support.

use std::time::Duration;

use keyquake_invariants::Invariant;
use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::{
    CATALOGUE, Call, CallRequest, MEMBER, Member, MemberChange, Release, TRANSFER, UNNAMED_RELEASE,
    check_step,
};
use keyquake_plan::{ClusterPlan, Encryption, FORMAT, Plan};
use keyquake_systems::StoreFacts;
use serde::de::DeserializeSeed;
use toml::{Table, Value};

use super::template::Template;
use super::{PREVIOUS_BUILD, SuiteOptions, workloads};
use crate::campaign::available::unpromised;

/// Returns the plan, or `None` if the template does not apply to the store.
pub(super) fn plan(
    template: &Template,
    store: &StoreFacts,
    options: &SuiteOptions<'_>,
) -> anyhow::Result<Option<Plan>> {
    let release = options.release.unwrap_or(if store.has_rollout {
        Release::DEFAULT.as_str()
    } else {
        UNNAMED_RELEASE
    });
    let stage = store
        .has_rollout
        .then(|| release.to_ascii_lowercase().parse::<Release>())
        .transpose()?;
    let since: Option<Release> = template.since.as_deref().map(str::parse).transpose()?;
    // `None` is less than every stage.
    if stage < since || (template.store_file && stage.is_some()) {
        return Ok(None);
    }

    let mut cluster = Table::try_from(ClusterPlan {
        runtime: options.runtime,
        kms: options
            .kms
            .as_ref()
            .filter(|_| template.needs_kms)
            .map(|kms| kms.kind),
        release: release.to_owned(),
        ..ClusterPlan::new(options.system, 3)
    })?;
    cluster.extend(with_release(&template.cluster, release));
    let mut cluster: ClusterPlan = cluster.try_into()?;
    let is_encryption_missing = cluster.encryption > highest_encryption(store, stage);
    cluster.encryption = cluster
        .encryption
        .min(highest_encryption(store, stage))
        .for_store(options.system);

    let entries = template
        .faults
        .iter()
        .map(|entry| with_release(entry, release));
    let entries = CATALOGUE.deserialize(Value::from(Vec::from_iter(entries)))?;
    let mut faults = without_optional_steps(entries, store, stage);
    if !store.reports_leader {
        faults.iter_mut().for_each(replace_role);
    }
    let mut time = humantime::parse_duration(&template.time)?;
    if let Some(last) = faults.last_mut().filter(|_| template.adds_recovery_bound) {
        last.hold += store.recovery_bound;
        time += store.recovery_bound;
    }
    let unpromised = unpromised(options.system, None);
    let maintenance = store.maintenance.as_ref();
    let is_supported = faults.iter().all(|fault| {
        !unpromised.contains_key(fault.kind.name) && check_step(fault, maintenance).is_ok()
    });
    let lacks_members = cluster.spares > 0 && faults.iter().all(|fault| fault.kind != &MEMBER);
    let workloads = workloads::of(template, store, time)?;
    if !is_supported || lacks_members || workloads.is_empty() {
        return Ok(None);
    }

    let is_checked = |id: &&str| match stage {
        Some(_) => !(is_encryption_missing && id.starts_with("ENC-")),
        None if *id == Invariant::EncPlain.as_str() => cluster.encryption != Encryption::Off,
        None if template.store_file && store.lists_envelopes && id.starts_with("ENC-") => true,
        // The other disk checks need to parse the store's files.
        None => !id.starts_with("ENC-") && *id != Invariant::Conv.as_str(),
    };
    let of_workloads = workloads.iter().flat_map(workloads::invariants);
    let mut require: Vec<String> = (template.require.iter().map(String::as_str))
        .filter(is_checked)
        .map(str::to_owned)
        .chain(of_workloads.map(|id| id.as_str().to_owned()))
        .collect();
    require.sort();
    require.dedup();

    let plan = Plan {
        format: FORMAT,
        seed: options.seed,
        time,
        untried: Vec::new(),
        require,
        probe: template.probe.unwrap_or(true),
        cluster,
        workloads,
        faults,
        must: None,
    };
    // Power losses and file triggers work in containers only if keyquake is root on the engine's host, which is rare in
    // CI.
    if plan.needs_power() && !options.runtime.is_process() {
        return Ok(None);
    }
    plan.check()?;
    Ok(Some(plan))
}

/// Replaces the placeholder in a table's `release` with the name of that build.
fn with_release(table: &Table, release: &str) -> Table {
    let mut table = table.clone();
    if let Some(name) = table.get_mut("release") {
        *name = if name.as_str() == Some(PREVIOUS_BUILD) {
            format!("{release}@{PREVIOUS_BUILD}").into()
        } else {
            release.into()
        };
    }
    table
}

/// Aims a fault at a fixed node, for a store whose nodes have no known roles.
fn replace_role(fault: &mut PlannedFault) {
    match fault.target {
        Target::Leader => fault.target = Target::Nodes(vec![0]),
        Target::Follower => fault.target = Target::Nodes(vec![1]),
        _ => {}
    }
}

fn highest_encryption(store: &StoreFacts, stage: Option<Release>) -> Encryption {
    match stage {
        Some(stage) if stage >= Call::EnableRaftEnvelope.needs() => Encryption::Raft,
        Some(stage) if stage >= Call::EnableStorageEnvelope.needs() => Encryption::Storage,
        Some(stage) if stage >= Release::FIRST_WITH_KEYS => Encryption::Keys,
        None if store.has_encryption => Encryption::Storage,
        _ => Encryption::Off,
    }
}

/// Removes the unsupported admin calls, leadership transfers and membership changes. An entry that waited for a
/// removed call gets a fixed start time.
fn without_optional_steps(
    entries: Vec<PlannedFault>,
    store: &StoreFacts,
    stage: Option<Release>,
) -> Vec<PlannedFault> {
    let maintenance = store.maintenance.as_ref();
    let is_supported = |entry: &PlannedFault| {
        if let Some(request) = CallRequest::of(entry) {
            stage >= Some(request.call.needs().max(Release::FIRST_WITH_KEYS))
        } else if let Some(member) = Member::of(entry) {
            let is_too_old = member.change == MemberChange::Replace
                && stage.is_some_and(|stage| stage < store.replaces_members_since);
            !is_too_old && check_step(entry, maintenance).is_ok()
        } else {
            entry.kind != &TRANSFER || stage.is_some()
        }
    };
    let mut kept = Vec::new();
    let mut removed_at: Option<Duration> = None;
    for mut entry in entries {
        if entry.when.is_none() {
            removed_at = (!is_supported(&entry)).then_some(entry.at);
        } else if let Some(at) = removed_at {
            entry.when = None;
            entry.at += at;
        }
        if is_supported(&entry) {
            kept.push(entry);
        }
    }
    kept
}
