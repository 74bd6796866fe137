//! The plan: a human-editable file that describes everything a run does (see `docs/plans.md`).

mod binaries;
#[doc(hidden)]
pub mod checks;
mod disk;
mod encryption;
mod features;
#[doc(hidden)]
pub mod generate;
mod groups;
mod kms;
mod lines;
mod must;
pub mod names;
mod releases;
mod runtime;
#[doc(hidden)]
pub mod size;
pub mod untried;
mod variant;
pub mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_cluster::{DiskKind, KmsKind, NetworkMode, NodeSpec, Wiring};
use keyquake_invariants::Invariant;
use keyquake_nemesis::{PlannedFault, Trigger, hits_clients, port_of, proxied_port};
use keyquake_operator::{CATALOGUE, CallRequest, FlagChange, KeyStep, Leaders, Release, Roll};
use keyquake_systems::{SLOTS, SystemName, duration_text, in_directory, text_file, toml_text};
use keyquake_workloads::{Workload, WorkloadOptions};
use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

pub use self::binaries::Programs;
pub use self::disk::DiskSize;
pub use self::encryption::Encryption;
pub use self::must::{Expected, Frequency, Must};
pub use self::runtime::RuntimeName;

/// The version of the plan format that this binary reads and writes.
pub const FORMAT: u32 = 1;

/// A complete plan, as stored in `plan.toml`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The version of the file format.
    pub format: u32,
    /// The seed of all random choices in the run.
    pub seed: u64,
    /// How long the workloads run. They continue if the faults and steps take longer.
    #[serde(with = "duration_text")]
    pub time: Duration,
    /// The number of acknowledged writes for which the workloads continue beyond `time` on a slow host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<u64>,
    /// The requested faults that did not fit in the schedule. They make the run inconclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untried: Vec<String>,
    /// The IDs of the invariants that the run must exercise. It is inconclusive otherwise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub require: Vec<String>,
    /// Whether the availability probe sends requests to every node. A plan that needs an idle cluster turns it off.
    #[serde(default = "enabled", skip_serializing_if = "is_enabled")]
    pub probe: bool,
    /// The nodes, and how they are started.
    pub cluster: ClusterPlan,
    /// The workloads of the clients.
    pub workloads: Vec<WorkloadOptions>,
    /// The faults and steps, in chronological order.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "faults"
    )]
    pub faults: Vec<PlannedFault>,
    /// The expected outcome of a plan that was saved to reproduce a bug. `keyquake replay` checks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub must: Option<Must>,
}

/// The cluster of a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterPlan {
    /// The store under test.
    pub system: SystemName,
    /// The variant of the store's configuration, as named in its store file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
    /// The number of nodes, which are named n1, n2, ….
    pub nodes: u16,
    /// The number of spare nodes that `member` steps can add. They are numbered after the members.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub spares: u16,
    /// Whether the first spare gets the same 16-bit node ID as n1, to test how the store handles the collision.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collide: bool,
    /// The number of Raft groups. Every node is a member of all of them.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub groups: u16,
    /// The Raft group of each of the four key slots. Key `k` is in slot `k mod 4`. By default, slots are assigned
    /// round-robin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots: Option<[u16; SLOTS]>,
    /// Leader placement for the Raft groups: `together` or `apart`.
    #[serde(default, skip_serializing_if = "is_together")]
    pub leaders: Leaders,
    /// `process` or `docker`.
    #[serde(default, skip_serializing_if = "RuntimeName::is_process")]
    pub runtime: RuntimeName,
    /// `auto`, `namespace` or `loopback`.
    #[serde(default)]
    pub network: NetworkMode,
    /// The release of all nodes that `releases` doesn't name.
    #[serde(default = "default_release")]
    pub release: String,
    /// The encryption level of the cluster when the workloads start.
    #[serde(default)]
    pub encryption: Encryption,
    /// The KMS that holds the key-encryption key: `vault` or `aws`. If omitted, the key is in a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kms: Option<KmsKind>,
    /// The first port to use on the loopback network. By default, free ports are chosen.
    #[serde(default, alias = "first-port", skip_serializing_if = "Option::is_none")]
    pub first_port: Option<u16>,
    /// The number of entries after which a node takes a snapshot and compacts its log. If omitted, the store's
    /// default applies.
    #[serde(
        rename = "snapshot-every",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub snapshot_every: Option<u64>,
    /// The size of each node's disk (`256MiB`), which `full-disk` requires. If omitted, data is stored in the run
    /// directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskSize>,
    /// The seeded bugs to enable in the reference store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bugs: Vec<String>,
    /// The releases of individual nodes, by node name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub releases: BTreeMap<String, String>,
}

impl ClusterPlan {
    /// Returns a cluster with the defaults of a plan file.
    pub fn new(system: SystemName, nodes: u16) -> Self {
        Self {
            system,
            variant: None,
            nodes,
            spares: 0,
            collide: false,
            groups: 1,
            slots: None,
            leaders: Leaders::Together,
            runtime: RuntimeName::default(),
            network: NetworkMode::default(),
            release: default_release(),
            encryption: Encryption::default().for_store(system),
            kms: None,
            first_port: None,
            snapshot_every: None,
            disk: None,
            bugs: Vec::new(),
            releases: BTreeMap::new(),
        }
    }
}

fn faults<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<PlannedFault>, D::Error> {
    CATALOGUE.deserialize(deserializer)
}

fn enabled() -> bool {
    true
}

fn is_enabled(flag: &bool) -> bool {
    *flag
}

fn is_zero(count: &u16) -> bool {
    *count == 0
}

fn one() -> u16 {
    1
}

fn is_one(count: &u16) -> bool {
    *count == 1
}

fn is_together(leaders: &Leaders) -> bool {
    *leaders == Leaders::Together
}

/// Returns the default release of the reference store.
pub fn default_release() -> String {
    Release::DEFAULT.to_string()
}

impl Plan {
    /// Reads a plan from a file, and rejects it if it is inconsistent.
    pub fn read(path: &Path) -> anyhow::Result<Plan> {
        let text = text_file::read(path)
            .with_context(|| format!("failed to read the plan {}", path.display()))?;
        // The plan may refer to a store file by a relative path.
        let dir = path.parent().unwrap_or(Path::new(""));
        let plan = in_directory(dir, || Plan::parse(&text));
        plan.with_context(|| format!("invalid plan {}", path.display()))
    }

    /// Parses and validates a plan.
    pub fn parse(text: &str) -> anyhow::Result<Plan> {
        // Read the version first, because all other fields may differ in a newer format.
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let format = toml::from_str(text).map_or(FORMAT, |head: Head| head.format);
        ensure!(
            format <= FORMAT,
            "the plan has format {format}, but this keyquake only supports formats up to {FORMAT}; use the version that \
             wrote it, or a newer one"
        );
        let mut plan: Plan = toml_text::parse_with_names(text, &names::in_schedules())?;
        plan.cluster.encryption = plan.cluster.encryption.for_store(plan.cluster.system);
        let valid = plan.validate();
        valid.map_err(|error| lines::with_line(error, text))?;
        Ok(plan)
    }

    /// Serializes the plan as the contents of `plan.toml`.
    pub fn to_toml(&self) -> anyhow::Result<String> {
        Ok(toml::to_string(self)?)
    }

    /// Checks whether the cluster has encryption keys at any time during the run.
    pub fn needs_keys(&self) -> bool {
        let turns = |step: &PlannedFault| {
            // A rolling restart that changes flags or tampers with files may refer to the KEK or sidecar, so the run
            // must create those files.
            let names =
                |roll: Roll| roll.flags != FlagChange::default() || !roll.tampers.is_empty();
            CallRequest::of(step).is_some() || Roll::of(step).is_some_and(names)
        };
        self.cluster.encryption != Encryption::Off || self.faults.iter().any(turns)
    }

    /// Returns what an entry does to the key of a store file. The same `roll` means something else in the rollout.
    pub fn key_step(&self, entry: &PlannedFault) -> Option<KeyStep> {
        KeyStep::of(entry).filter(|_| !keyquake_systems::facts(self.cluster.system).has_rollout)
    }

    /// Returns the number of initial members plus spares.
    pub fn all_nodes(&self) -> u16 {
        self.cluster.nodes + self.cluster.spares
    }

    /// Checks whether any fault cuts links between nodes.
    pub fn needs_links(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_links)
    }

    /// Checks whether any fault needs a packet switch between the nodes.
    pub fn needs_switch(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_switch)
    }

    /// Checks whether any fault impairs the links between clients and nodes.
    pub fn impairs_clients(&self) -> bool {
        self.faults.iter().any(hits_clients)
    }

    /// Returns the network wiring that the plan's faults need. `nodes` is used to resolve port names.
    pub fn wiring(&self, nodes: &[NodeSpec]) -> Wiring {
        let name = self.faults.iter().find_map(proxied_port);
        let port = name.zip(nodes.first());
        match port.and_then(|(name, node)| port_of(node, name).ok()) {
            Some(port) => Wiring::Proxied { port },
            None if self.needs_switch() => Wiring::Switch,
            None => Wiring::Plain,
        }
    }

    /// Checks whether any fault limits a node's CPU or memory.
    pub fn needs_groups(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_groups)
    }

    /// Checks whether any fault changes the clocks of nodes.
    pub fn needs_clocks(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_clocks)
    }

    /// Checks whether any fault needs disks that can lose power, or is triggered by a file operation.
    pub fn needs_power(&self) -> bool {
        self.faults.iter().any(|planned| {
            let trigger = planned.when.as_ref().map(|when| &when.trigger);
            planned.kind.needs_power || matches!(trigger, Some(Trigger::File { .. }))
        })
    }

    /// Returns the kind of disk that each node needs.
    pub fn disks(&self) -> DiskKind {
        DiskKind {
            bytes: self.cluster.disk.map(DiskSize::bytes),
            has_power: self.needs_power(),
        }
    }

    /// Checks whether this process mounts disks for the nodes, and therefore needs its own mount namespace
    /// ([`enter_own_mounts`](keyquake_cluster::enter_own_mounts)).
    pub fn mounts_disks(&self) -> bool {
        self.disks().is_mounted() && self.cluster.runtime.is_process()
    }

    /// Rejects an inconsistent plan. [`Plan::check`] also checks the plan against the store and the workloads.
    fn validate(&self) -> anyhow::Result<()> {
        let nodes = self.cluster.nodes;
        ensure!(
            self.cluster.runtime.is_process()
                || (self.cluster.network == NetworkMode::Auto && self.cluster.first_port.is_none()),
            "the `docker` runtime manages its own network; remove `network` and `first-port`"
        );
        ensure!(
            (1..=9).contains(&nodes),
            "a cluster must have 1 to 9 nodes, not {nodes}"
        );
        let spares = self.cluster.spares;
        ensure!(
            spares <= 9 - nodes,
            "a cluster can have at most 9 nodes including spares, not {nodes} + {spares}"
        );
        ensure!(
            !self.cluster.collide || spares > 0,
            "`collide` applies to the first spare node, but there is none; add `spares = 1`"
        );
        let ids = Vec::from_iter(Invariant::ALL.iter().map(|one| one.as_str()));
        if let Some(id) = self.require.iter().find(|id| !ids.contains(&id.as_str())) {
            let error =
                format!("unknown invariant `{id}` in `require` (see `keyquake invariants`)");
            return Err(names::unknown(error, id, &ids));
        }
        variant::check(&self.cluster)?;
        groups::check(self)?;
        kms::check(self)?;
        let all = nodes + spares;
        ensure!(
            self.time >= Duration::from_secs(1) && self.time <= Duration::from_secs(7 * 24 * 3600),
            "the run time must be from 1s to 7days, not {}",
            humantime::format_duration(self.time)
        );
        ensure!(
            !self.workloads.is_empty(),
            "the plan has no workload, so there is nothing to check; add one of: {}",
            Workload::names().join(", ")
        );
        for workload in &self.workloads {
            ensure!(
                workload.starts_at.saturating_add(Duration::from_secs(1)) <= self.time,
                "workload {} starts at {}, but the run ends at {}; lower `starts-at` or increase `time`, so that the \
                 workload runs for at least 1s",
                workload.name,
                humantime::format_duration(workload.starts_at),
                humantime::format_duration(self.time)
            );
        }
        let names: BTreeSet<_> = self
            .workloads
            .iter()
            .map(|one| (one.name.name, one.protocol, one.large_values))
            .collect();
        ensure!(
            names.len() == self.workloads.len(),
            "the plan has a duplicate workload; entries for the same workload must differ in `protocol` or \
             `large-values`"
        );
        for node in self.cluster.releases.keys() {
            let known = (0..all)
                .map(keyquake_cluster::node_name)
                .any(|name| name == *node);
            ensure!(
                known,
                "a release is given for unknown node {node}; the nodes are n1 to n{all}"
            );
        }
        ensure!(
            self.cluster.snapshot_every != Some(0),
            "snapshot-every is a number of log entries and must be at least 1"
        );
        let fills = |planned: &&PlannedFault| planned.kind.needs_disks;
        if let (Some(planned), None) = (self.faults.iter().find(fills), self.cluster.disk) {
            anyhow::bail!(
                "{} needs disks of a fixed size; add disk = \"256MiB\" to [cluster]",
                planned.kind
            );
        }
        let ports: BTreeSet<_> = self.faults.iter().filter_map(proxied_port).collect();
        ensure!(
            ports.len() < 2,
            "all faults with `answers-to` must use the same port, not {}",
            ports.into_iter().collect::<Vec<_>>().join(" and ")
        );
        let end = keyquake_nemesis::validate(&self.faults, nodes, spares)?;
        ensure!(
            end <= self.time,
            "the last fault lasts until {}, but the run ends at {}{}",
            humantime::format_duration(end),
            humantime::format_duration(self.time),
            if self.faults.iter().any(|fault| fault.when.is_some()) {
                "; this assumes that each trigger waits for its full `within` timeout (10s by default)"
            } else {
                ""
            }
        );
        Ok(())
    }
}
