//! Builds the initial cluster state that the rollout model needs to generate operator steps.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_operator::{Call, InitialCluster, Release, Setup, split_build};

use super::events::writes_per_second;
use crate::names::unknown;
use crate::untried::{NONE, OPERATOR};
use crate::{ClusterPlan, Encryption, Plan, Programs};

/// The values of `--faults` that do not name a single fault.
pub(super) const SPECIAL_FAULT_NAMES: [&str; 5] = [OPERATOR, "partition", "network", "kms", NONE];

/// Returns the number of spares for membership changes: one, unless the cluster already has nine nodes.
pub(super) fn spares(nodes: u16) -> u16 {
    u16::from(nodes < 9)
}

/// Returns the release on which to generate key lifecycle steps, if they apply. The cluster must start with keys and a
/// single release, which is release 9 unless the steps only test the KMS.
pub(super) fn lifecycle_release(cluster: &ClusterPlan, tests_kms: bool) -> Option<String> {
    let is_recent = |node| split_build(cluster.initial_release(node)).0 == Release::R9.as_str();
    if cluster.encryption == Encryption::Off {
        None
    } else if (0..cluster.nodes).all(is_recent) {
        Some(Release::R9.to_string())
    } else {
        (tests_kms && cluster.releases.is_empty()).then(|| cluster.release.clone())
    }
}

/// Returns the state of the cluster before the first step. The nodes of an external store can only be restarted on
/// releases that have a binary or image.
pub(super) fn initial_cluster(
    cluster: &ClusterPlan,
    binaries: &Programs,
    without: Vec<Call>,
    tried: &BTreeMap<String, u32>,
) -> anyhow::Result<InitialCluster> {
    let setup = |node: u16| {
        let release = stage(split_build(cluster.initial_release(node)).0)?;
        Ok(match cluster.encryption {
            Encryption::Off => Setup::bare(release),
            _ => Setup::full(release),
        })
    };
    let setups: anyhow::Result<Vec<_>> = (0..cluster.nodes).map(setup).collect();
    let setups = setups?;
    let store = keyquake_systems::facts(cluster.system);
    let mut releases = if store.is_built_in {
        Release::ALL.to_vec()
    } else {
        let given = binaries
            .all()
            .filter_map(|(release, _)| release)
            .filter_map(|name| stage(&name.to_ascii_lowercase()).ok());
        let mut releases: Vec<_> = given.collect();
        releases.extend(setups.iter().map(|setup| setup.release));
        releases.sort_unstable();
        releases.dedup();
        releases
    };
    // Exclude releases that are newer than both the default release and every node's initial release. Otherwise, adding
    // a release to keyquake would change the plans of existing seeds.
    let newest = setups
        .iter()
        .map(|setup| setup.release)
        .fold(Release::DEFAULT, Release::max);
    releases.retain(|release| *release <= newest);
    Ok(InitialCluster {
        setups,
        spares: cluster.spares,
        collides: cluster.collide,
        calls: cluster.encryption.changes().to_vec(),
        releases,
        replaces_since: store.replaces_members_since,
        refuses_downgrades: store.refuses_downgrades,
        snapshot_every: cluster.snapshot_every,
        snapshot_within: None,
        without,
        tried: tried.clone(),
        tests_guards: false,
        filter: None,
    })
}

/// Estimates the time, in milliseconds, within which every node takes a snapshot. The estimate is generous, because the
/// load may pause and the store may not keep up with it.
pub(super) fn snapshot_within(plan: &Plan) -> Option<u64> {
    const MARGIN: f64 = 4.0;
    const MINIMUM_MS: u64 = 8_000;
    let seconds = MARGIN * plan.cluster.snapshot_every? as f64 / writes_per_second(plan);
    let seconds = Duration::try_from_secs_f64(seconds).ok()?;
    Some(MINIMUM_MS.max(seconds.min(plan.time).as_millis() as u64))
}

/// Parses `--without`.
pub(super) fn without(args: &[String], operator: bool) -> anyhow::Result<Vec<Call>> {
    ensure!(
        args.is_empty() || operator,
        "--without only applies to generated operator steps; add `{OPERATOR}` to --faults"
    );
    let names = Call::ALL.map(Call::as_str);
    let call = |arg: &String| {
        let call = arg.parse::<Call>();
        call.map_err(|error| unknown(error, arg, &names))
    };
    args.iter().map(call).collect()
}

/// Parses the name of a rollout stage. The rollout rules do not cover other names, such as `head`.
fn stage(name: &str) -> anyhow::Result<Release> {
    let release = name
        .parse::<Release>()
        .ok()
        .filter(|release| release.as_str() == name);
    let stages = || Release::ALL.map(Release::as_str).join(", ");
    release.with_context(|| {
        format!(
            "cannot generate operator steps for release `{name}`, because keyquake's model of the encryption rollout \
             only covers the stages {}; name the release after its stage (such as --release {}), or remove \
             `{OPERATOR}` from --faults",
            stages(),
            Release::DEFAULT
        )
    })
}

/// Returns whether `--faults` includes `operator`, and its other values.
pub(super) fn split(args: &[String]) -> anyhow::Result<(bool, Vec<String>)> {
    let (operator, others): (Vec<_>, Vec<_>) =
        args.iter().cloned().partition(|arg| arg == OPERATOR);
    ensure!(
        operator.is_empty() || !others.iter().any(|arg| arg == NONE),
        "--faults none can't be combined with other faults"
    );
    Ok((!operator.is_empty(), others))
}
