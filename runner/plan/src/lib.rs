//! The plan: everything that a run does, in one file that people can read and change (`docs/command-line.md`).

#[doc(hidden)]
pub mod checks;
mod disk;
#[doc(hidden)]
pub mod draw;
mod encryption;
mod groups;
mod lines;
mod must;
pub mod names;
mod programs;
mod releases;
mod runtime;
pub mod untried;
pub mod version;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_cluster::{NetworkMode, NodeSpec, Wiring};
use keyquake_nemesis::{PlannedFault, Trigger, answers_port, hits_clients, port_of};
use keyquake_operator::{CATALOGUE, CallRequest, FlagChange, Leaders, Release, Roll};
use keyquake_systems::{SLOTS, SystemName, duration_text, in_folder, text_file};
use keyquake_workloads::{Workload, WorkloadOptions};
use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

pub use self::disk::DiskSize;
pub use self::encryption::Encryption;
pub use self::must::{Expected, Frequency, Must};
pub use self::programs::Programs;
pub use self::runtime::RuntimeName;

/// The version of the plan's format that this binary writes and reads.
pub const FORMAT: u32 = 1;

/// A whole plan, as in `plan.toml`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Version of this file's format.
    pub format: u32,
    /// The seed of all random choices in the run.
    pub seed: u64,
    /// How long the workloads run.
    #[serde(with = "duration_text")]
    pub time: Duration,
    /// Faults that were asked for by name and that the schedule has no time for. They make the run inconclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untried: Vec<String>,
    /// Whether the availability probe sends requests to every node. A plan that needs an idle cluster turns it off.
    #[serde(default = "enabled", skip_serializing_if = "is_enabled")]
    pub probe: bool,
    /// The nodes, and how they are started.
    pub cluster: ClusterPlan,
    /// The workloads of the clients.
    pub workloads: Vec<WorkloadOptions>,
    /// Faults and steps, in the order in which they begin.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "faults"
    )]
    pub faults: Vec<PlannedFault>,
    /// The outcome that `keyquake replay` checks, in a plan that was saved for a bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub must: Option<Must>,
}

/// The cluster of a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterPlan {
    /// The store under test.
    pub system: SystemName,
    /// Number of nodes: n1, n2, ….
    pub nodes: u16,
    /// Number of further nodes that `member` steps can add. Their names follow the others'.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub spares: u16,
    /// Whether the id of the first spare shares its 16 bits with n1's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub collide: bool,
    /// Number of Raft groups. Every node is in all of them.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub groups: u16,
    /// The group of the keys with each remainder of 4. Left out, the groups take turns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slots: Option<[u16; SLOTS]>,
    /// Where the leaders of several groups are kept: `together` or `apart`.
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
    /// How far the cluster is encrypted when the workloads begin.
    #[serde(default)]
    pub encryption: Encryption,
    /// The first port on loopback. Left out, free ports are found.
    #[serde(default, alias = "first-port", skip_serializing_if = "Option::is_none")]
    pub first_port: Option<u16>,
    /// Entries after which a node takes a snapshot and cuts its log. Left out, the store's default.
    #[serde(
        rename = "snapshot-every",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub snapshot_every: Option<u64>,
    /// The size of each node's disk (`256MiB`), which `full-disk` needs. Left out, the data is in the run's folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskSize>,
    /// Seeded bugs of the reference store to switch on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bugs: Vec<String>,
    /// The releases of single nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub releases: BTreeMap<String, String>,
}

impl ClusterPlan {
    /// Returns a cluster with the defaults of a plan file.
    pub fn new(system: SystemName, nodes: u16) -> Self {
        Self {
            system,
            nodes,
            spares: 0,
            collide: false,
            groups: 1,
            slots: None,
            leaders: Leaders::Together,
            runtime: RuntimeName::default(),
            network: NetworkMode::default(),
            release: default_release(),
            encryption: Encryption::default(),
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

/// The release of the reference store if a plan names none.
pub fn default_release() -> String {
    Release::NEWEST.to_string()
}

impl Plan {
    /// Reads a plan from a file, and refuses one that contradicts itself.
    pub fn read(path: &Path) -> anyhow::Result<Plan> {
        let text = text_file::read(path)
            .with_context(|| format!("failed to read the plan {}", path.display()))?;
        // The plan may name the file of a store.
        let folder = path.parent().unwrap_or(Path::new(""));
        let plan = in_folder(folder, || Plan::parse(&text));
        plan.with_context(|| format!("the plan {} can't be used", path.display()))
    }

    /// Reads a plan from its text.
    pub fn parse(text: &str) -> anyhow::Result<Plan> {
        // The version is read first, as all other fields of a newer plan may differ.
        #[derive(Deserialize)]
        struct Head {
            format: u32,
        }
        let head: Head = toml::from_str(text).map_err(|error| names::unknown_in_file(&error))?;
        ensure!(
            head.format <= FORMAT,
            "it has format {}, and this keyquake reads up to {FORMAT}; use the version that wrote it, or a newer one",
            head.format
        );
        let plan: Plan = toml::from_str(text).map_err(|error| names::unknown_in_file(&error))?;
        let valid = plan.validate();
        valid.map_err(|error| lines::with_line(error, text))?;
        Ok(plan)
    }

    /// The plan as the text of `plan.toml`.
    pub fn to_toml(&self) -> anyhow::Result<String> {
        Ok(toml::to_string(self)?)
    }

    /// Whether the cluster has encryption keys at any time of the run.
    pub fn needs_keys(&self) -> bool {
        let turns = |step: &PlannedFault| {
            // A roll may name a KEK or sidecar, so the run must have made it.
            let names =
                |roll: Roll| roll.flags != FlagChange::default() || !roll.tampers.is_empty();
            CallRequest::of(step).is_some() || Roll::of(step).is_some_and(names)
        };
        self.cluster.encryption != Encryption::Off || self.faults.iter().any(turns)
    }

    /// The number of first members and spares.
    pub fn all_nodes(&self) -> u16 {
        self.cluster.nodes + self.cluster.spares
    }

    /// Whether a fault of the plan cuts links between nodes.
    pub fn needs_links(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_links)
    }

    /// Whether a fault of the plan needs a packet switch between the nodes.
    pub fn needs_switch(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_switch)
    }

    /// The way from node to node that the plan's faults need. The nodes know their ports by name.
    pub fn wiring(&self, nodes: &[NodeSpec]) -> Wiring {
        let name = self.faults.iter().find_map(answers_port);
        let port = name.zip(nodes.first());
        match port.and_then(|(name, node)| port_of(node, name).ok()) {
            Some(port) => Wiring::Proxied { port },
            None if self.needs_switch() => Wiring::Switch,
            None => Wiring::Plain,
        }
    }

    /// Whether a fault of the plan limits a node's processor or memory.
    pub fn needs_groups(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_groups)
    }

    /// Whether clocks of nodes are changed.
    pub fn needs_clocks(&self) -> bool {
        self.faults.iter().any(|planned| planned.kind.needs_clocks)
    }

    /// Whether a fault of the plan needs disks that can lose their power, or waits for a step on a disk.
    pub fn needs_power(&self) -> bool {
        self.faults.iter().any(|planned| {
            let trigger = planned.when.as_ref().map(|when| &when.trigger);
            planned.kind.needs_power || matches!(trigger, Some(Trigger::File { .. }))
        })
    }

    /// Whether this process mounts disks for the nodes, and so needs mounts of its own
    /// ([`enter_own_mounts`](keyquake_cluster::enter_own_mounts)).
    pub fn mounts_disks(&self) -> bool {
        (self.cluster.disk.is_some() || self.needs_power()) && self.cluster.runtime.is_process()
    }

    /// Refuses a plan that contradicts itself. [`Plan::check`] also compares it with store and workloads.
    fn validate(&self) -> anyhow::Result<()> {
        let nodes = self.cluster.nodes;
        ensure!(
            self.cluster.runtime.is_process()
                || (self.cluster.network == NetworkMode::Auto && self.cluster.first_port.is_none()),
            "with runtime docker, Docker makes the network: leave out network and first-port"
        );
        ensure!(
            (1..=9).contains(&nodes),
            "a cluster has 1 to 9 nodes, not {nodes}"
        );
        let spares = self.cluster.spares;
        ensure!(
            spares <= 9 - nodes,
            "{nodes} nodes and {spares} spares are more than the 9 that a cluster can have"
        );
        ensure!(
            !self.cluster.collide || spares > 0,
            "`collide` is for the first spare node, and there is none: add `spares = 1`"
        );
        groups::check(self)?;
        let all = nodes + spares;
        ensure!(
            self.time >= Duration::from_secs(1) && self.time <= Duration::from_secs(7 * 24 * 3600),
            "the time must be from 1s to 7days, not {}",
            humantime::format_duration(self.time)
        );
        ensure!(
            !self.workloads.is_empty(),
            "there is no workload, so nothing could be judged; name one: {}",
            Workload::names().join(", ")
        );
        let names: BTreeSet<_> = self
            .workloads
            .iter()
            .map(|one| (one.name.name, one.protocol, one.large_values))
            .collect();
        ensure!(
            names.len() == self.workloads.len(),
            "a workload is in the plan twice; it can be there once for each protocol, and once more with `large-values`"
        );
        for node in self.cluster.releases.keys() {
            let known = (0..all)
                .map(keyquake_cluster::node_name)
                .any(|name| name == *node);
            ensure!(
                known,
                "a release is given for {node}, but the nodes are n1 to n{all}"
            );
        }
        ensure!(
            self.cluster.snapshot_every != Some(0),
            "snapshot-every counts entries of the log, so it must be 1 or more"
        );
        let fills = |planned: &&PlannedFault| planned.kind.needs_disks;
        if let (Some(planned), None) = (self.faults.iter().find(fills), self.cluster.disk) {
            anyhow::bail!(
                "{} needs disks that can be full: put disk = \"256MiB\" into [cluster]",
                planned.kind
            );
        }
        ensure!(
            self.cluster.runtime.is_process() || !self.faults.iter().any(hits_clients),
            "clients of containers use the machine's own network, so their links can't be impaired: leave out \
             `with`, or use runtime process"
        );
        let ports: BTreeSet<_> = self.faults.iter().filter_map(answers_port).collect();
        ensure!(
            ports.len() < 2,
            "faults with `answers-to` must all be about one port, not {}",
            ports.into_iter().collect::<Vec<_>>().join(" and ")
        );
        let end = keyquake_nemesis::validate(&self.faults, nodes, spares)?;
        ensure!(
            end <= self.time,
            "the last fault is held until {}, after the end of the run at {}{}",
            humantime::format_duration(end),
            humantime::format_duration(self.time),
            match self.faults.iter().any(|fault| fault.when.is_some()) {
                true => "; a trigger may come as late as its `within`, by default 10s",
                false => "",
            }
        );
        Ok(())
    }
}
