//! Checks whether this host has the capabilities that trials require.

use std::collections::BTreeMap;

use keyquake_cluster::{
    Groups, KmsKind, NetworkKind, can_lose_power, check_clocks, check_devices, enter_own_mounts,
};
use keyquake_docker::{Engine, ImageSource};
use keyquake_nemesis::FaultKind;
use keyquake_plan::{Plan, Programs, RuntimeName};
use keyquake_systems::{SystemError, SystemName};
use serde::Serialize;

/// The capabilities that a fault or plan requires.
pub struct Needs {
    pub what: String,
    links: bool,
    switch: bool,
    groups: bool,
    power: bool,
    disks: bool,
    clocks: bool,
    containers: bool,
    /// The KMS whose server must be installed.
    kms: Option<KmsKind>,
}

/// A reason why some trials cannot run on this host.
#[derive(Debug, Serialize)]
pub struct MissingNeed {
    /// The affected faults, plans or binaries.
    pub what: Vec<String>,
    pub why: String,
}

impl Needs {
    /// Returns the requirements of a fault in the process runtime.
    pub fn of_fault(kind: &FaultKind) -> Needs {
        Needs {
            what: kind.name.to_owned(),
            links: kind.needs_links,
            switch: kind.needs_switch,
            groups: kind.needs_groups,
            power: kind.needs_power,
            disks: kind.needs_disks,
            clocks: kind.needs_clocks,
            containers: false,
            kms: None,
        }
    }

    pub fn of_containers() -> Needs {
        Needs {
            what: "docker".to_owned(),
            links: false,
            switch: false,
            groups: false,
            power: false,
            disks: false,
            clocks: false,
            containers: true,
            kms: None,
        }
    }

    pub fn of_plan(name: &str, plan: &Plan) -> Needs {
        let is_process = plan.cluster.runtime.is_process();
        Needs {
            what: name.to_owned(),
            links: is_process && plan.needs_links(),
            switch: is_process && plan.needs_switch(),
            groups: is_process && plan.needs_groups(),
            power: is_process && plan.needs_power(),
            disks: plan.mounts_disks(),
            clocks: is_process && plan.needs_clocks(),
            containers: !is_process,
            kms: plan.cluster.kms,
        }
    }
}

impl MissingNeed {
    /// Reports the releases that have no binary. Returns `None` if `releases` is empty.
    pub fn binaries(releases: Vec<String>) -> Option<MissingNeed> {
        (!releases.is_empty()).then(|| MissingNeed {
            what: releases,
            why: "no binary was specified for these releases".to_owned(),
        })
    }
}

/// The reason each missing capability is unavailable on this host.
pub struct HostLimits {
    links: Option<String>,
    switch: Option<String>,
    groups: Option<String>,
    power: Option<String>,
    disks: Option<String>,
    clocks: Option<String>,
    containers: Option<String>,
}

impl HostLimits {
    /// Probes the capabilities that faults need in the process runtime. This does not enter a mount namespace, so it
    /// assumes that disks can be mounted if power loss can be simulated.
    pub fn find(network: &NetworkKind) -> HostLimits {
        let power = (!can_lose_power()).then(|| {
            "simulating a power loss requires /dev/fuse and permission to mount".to_owned()
        });
        HostLimits {
            links: network
                .capabilities()
                .why_not
                .map(|why| format!("network namespaces are unavailable: {why}")),
            switch: check_devices()
                .err()
                .map(|error| format!("network links cannot be degraded: {error}")),
            groups: Groups::possible()
                .err()
                .map(|error| format!("cgroups are unavailable: {error}")),
            disks: power.clone(),
            power,
            clocks: check_clocks().err().map(|error| error.to_string()),
            containers: None,
        }
    }

    /// Returns why this host cannot inject a fault, if it cannot.
    pub fn prevent(&self, kind: &FaultKind) -> Option<String> {
        if kind.needs_kms && KmsKind::ALL.iter().all(|kms| kms.find_server().is_err()) {
            return Some("no KMS server is installed".to_owned());
        }
        self.unmet(&Needs::of_fault(kind)).next().cloned()
    }

    fn unmet(&self, needs: &Needs) -> impl Iterator<Item = &String> {
        let all = [
            (needs.links, &self.links),
            (needs.switch, &self.switch),
            (needs.groups, &self.groups),
            (needs.power, &self.power),
            (needs.disks && !needs.power, &self.disks),
            (needs.clocks, &self.clocks),
            (needs.containers, &self.containers),
        ];
        all.into_iter()
            .filter_map(|(is_needed, why)| why.as_ref().filter(|_| is_needed))
    }
}

/// Returns the requirements that this host does not meet. Call this before starting any thread, because it moves the
/// process into a new mount namespace.
pub fn missing(needs: &[Needs], network: &NetworkKind) -> anyhow::Result<Vec<MissingNeed>> {
    let mut limits = HostLimits::find(network);
    limits.disks = enter_own_mounts().err().map(|error| error.to_string());
    if needs.iter().any(|one| one.containers) {
        limits.containers = engine_error()?;
    }
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in needs {
        let no_server = one.kms.and_then(|kms| kms.find_server().err());
        for why in limits.unmet(one).chain(&no_server) {
            all.entry(why.clone()).or_default().push(one.what.clone());
        }
    }
    let all = all.into_iter();
    Ok(all.map(|(why, what)| MissingNeed { what, why }).collect())
}

/// Returns the binaries that this host cannot run. Without any, checks the store's default binary.
pub fn unusable_binaries(
    binaries: &Programs,
    system: SystemName,
    runtime: RuntimeName,
) -> Vec<MissingNeed> {
    let mut errors = Vec::from_iter(binaries.all().filter_map(|(_, source)| match source {
        ImageSource::Program(path) => system.check_binary(path, !runtime.is_process()).err(),
        ImageSource::Named(_) => None,
    }));
    if binaries.all().next().is_none() && runtime.is_process() {
        errors.extend(system.on_path().err());
    }
    let describe = |error| match error {
        SystemError::BadBinary { path, reason } => MissingNeed {
            what: vec![path.display().to_string()],
            why: if path.exists() {
                reason
            } else {
                "the binary does not exist".to_owned()
            },
        },
        other => MissingNeed {
            what: vec![system.to_string()],
            why: other.to_string(),
        },
    };
    errors.into_iter().map(describe).collect()
}

/// Returns the reason why no container engine is available, if there is none.
fn engine_error() -> anyhow::Result<Option<String>> {
    let runtime = tokio::runtime::Runtime::new()?;
    let found = runtime.block_on(Engine::find());
    Ok(found.err().map(|error| error.to_string()))
}
