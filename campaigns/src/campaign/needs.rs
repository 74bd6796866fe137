//! Narrows the settings of a campaign file to those with which a situation can occur.

use std::collections::BTreeSet;

use keyquake_nemesis::{FaultKind, PARTITION_ONE, PAUSE};
use keyquake_operator::{Call, KeyRotation, KeyStep, Release, split_build};
use keyquake_plan::Encryption;
use keyquake_plan::generate::Aim;
use keyquake_systems::SystemName;
use keyquake_trials::situations::{Need, Situation};
use keyquake_workloads::{APPEND, WATCH, Workload};

use super::available::unpromised;
use super::file::{CampaignFile, Combine};
use super::kms::{KekSource, names_in};
use super::preferences::{FREQUENT_SNAPSHOTS, TOLERANT_NODES, for_lifecycle, has_operator};

/// The variant of a store file that makes snapshots frequent.
const SNAPSHOT_VARIANT: &str = "frequent-snapshots";

/// Returns the settings for trials that aim at a situation, or the setting that is missing from the file.
pub(super) fn settings(file: &CampaignFile, situation: &Situation) -> Result<Combine, String> {
    let mut combine = file.combine.clone();
    // Only a file trigger can crash a node while it starts.
    let is_rolling =
        keyquake_systems::facts(file.system).key_rotation() == Some(KeyRotation::Rolling);
    let needs_triggers = match situation.aim {
        Some(Aim::Crash(_)) => is_rolling,
        Some(Aim::KeyStep(step)) => step.is_crash(),
        _ => false,
    };
    if let Some(why) = file.no_file_triggers.as_ref().filter(|_| needs_triggers) {
        return Err(format!("needs `file` triggers: {why}"));
    }
    for &need in situation.needs.iter() {
        narrow(&mut combine, need, file.system).map_err(|what| format!("needs {what}"))?;
    }
    Ok(combine)
}

fn narrow(combine: &mut Combine, need: Need, system: SystemName) -> Result<(), String> {
    match need {
        Need::Fault(kind) => {
            let is_promised =
                |name: &String| !unpromised(system, Some(name)).contains_key(kind.name);
            keep(&mut combine.variant, true, is_promised, "another variant")?;
            has_fault(combine, |one| one == kind, kind.name)
        }
        Need::Crash => has_fault(combine, |kind| kind.is_crash, "kill or power-loss"),
        Need::Absence => has_fault(
            combine,
            |kind| kind.isolates.is_some(),
            "kill, pause or partition",
        ),
        Need::Isolation => has_fault(
            combine,
            |kind| [&PAUSE, &PARTITION_ONE].contains(&kind),
            "pause or partition",
        ),
        Need::Replicas => keep(
            &mut combine.nodes,
            true,
            |nodes| *nodes >= TOLERANT_NODES,
            "3 or more nodes",
        ),
        Need::Encrypted => keep_levels(combine, system, &[Encryption::Storage, Encryption::Raft]),
        Need::KeyChange(call) => {
            has_steps(combine)?;
            require(
                !combine.without.contains(&call.to_string()),
                &format!("{call}, which the file excludes"),
            )?;
            keep_one_group(combine)?;
            let levels: &[Encryption] = match call {
                Call::EnableStorageEnvelope => &[Encryption::Keys],
                Call::EnableRaftEnvelope => &[Encryption::Keys, Encryption::Storage],
                Call::RotateRaft => &[Encryption::Raft],
                _ => &[Encryption::Storage, Encryption::Raft],
            };
            keep_levels(combine, system, levels)?;
            let stage = call.needs();
            let is_too_old = |name: &str| {
                split_build(name)
                    .0
                    .parse()
                    .is_ok_and(|one: Release| one < stage)
            };
            keep(
                &mut combine.release,
                true,
                |value| !names_in(value).any(is_too_old),
                &format!("release {stage} or later"),
            )
        }
        Need::Rollout | Need::Tasks => has_steps(combine),
        Need::KeyStep(step) => {
            has_steps(combine)?;
            // The trial starts without encryption, but its other steps are chosen as for an encrypted one.
            if step == KeyStep::Enable {
                keep_levels(&mut combine.clone(), system, &[Encryption::Off])?;
            }
            keep_levels(combine, system, &[Encryption::Storage])
        }
        Need::MemberChanges => has_steps(combine).and(keep_one_group(combine)),
        Need::Lifecycle => {
            has_steps(combine)?;
            *combine = for_lifecycle(combine).ok_or("release 9 with keys")?;
            Ok(())
        }
        Need::Kms => {
            keep(
                &mut combine.kms,
                false,
                |source| *source != KekSource::FILE,
                "a build with a KMS, and a KMS server",
            )?;
            has_fault(combine, |kind| kind.needs_kms, "kms")
        }
        Need::SnapshotInstalls | Need::Compactions => {
            if keyquake_systems::facts(system).takes_snapshots && combine.snapshot_every.is_empty()
            {
                combine.snapshot_every = FREQUENT_SNAPSHOTS.to_vec();
            }
            if combine.variant.iter().any(|name| name == SNAPSHOT_VARIANT) {
                combine.variant = vec![SNAPSHOT_VARIANT.to_owned()];
            }
            Ok(())
        }
        Need::Log | Need::ReplicatedKeys => Ok(()),
        Need::Groups => keep(
            &mut combine.groups,
            false,
            |groups| *groups > 1,
            "2 or more Raft groups",
        ),
        Need::MixedBuilds => {
            let is_mixed = |value: &String| BTreeSet::from_iter(names_in(value)).len() > 1;
            keep(
                &mut combine.release,
                false,
                is_mixed,
                "two builds, and a release setting that mixes them",
            )
        }
        Need::Protocol(protocol) => {
            let matches = |name: &String| name.parse().ok() == Some(protocol);
            keep(
                &mut combine.protocol,
                true,
                matches,
                &format!("{protocol} among the protocols"),
            )
        }
        Need::Transactions => has_workload(combine, &APPEND),
        Need::Watches => has_workload(combine, &WATCH),
    }
}

fn require(holds: bool, what: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| what.to_owned())
}

/// Removes the unsuitable values of a list. An empty list selects its default value.
fn keep<T>(
    values: &mut Vec<T>,
    default_suits: bool,
    suits: impl Fn(&T) -> bool,
    what: &str,
) -> Result<(), String> {
    let uses_default = values.is_empty() && default_suits;
    values.retain(suits);
    require(uses_default || !values.is_empty(), what)
}

fn keep_one_group(combine: &mut Combine) -> Result<(), String> {
    keep(
        &mut combine.groups,
        true,
        |groups| *groups == 1,
        "a single Raft group",
    )
}

fn keep_levels(
    combine: &mut Combine,
    system: SystemName,
    levels: &[Encryption],
) -> Result<(), String> {
    let suits = |level: &Encryption| levels.contains(level);
    let default = Encryption::default().for_store(system);
    keep(
        &mut combine.encryption,
        suits(&default),
        suits,
        &format!("{} among the encryption levels", levels[0]),
    )
}

fn has_fault(
    combine: &Combine,
    matches: impl Fn(&FaultKind) -> bool,
    names: &str,
) -> Result<(), String> {
    require(
        combine.fault_kinds().into_iter().any(matches),
        &format!("{names} among the faults"),
    )
}

fn has_steps(combine: &Combine) -> Result<(), String> {
    require(has_operator(combine), "operator among the faults")
}

fn has_workload(combine: &Combine, workload: &Workload) -> Result<(), String> {
    let (names, name) = (&combine.workload, workload.name);
    require(
        names.is_empty() || names.iter().any(|one| one == name),
        &format!("{name} among the workloads"),
    )
}
