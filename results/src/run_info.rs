//! `run.json`: the metadata needed to understand and repeat a run.
//!
//! The file is written at the start of a run, so that it exists even if the run is killed, and again at the end.

use elle_rs::history::words;
use jiff::Timestamp;
use keyquake_record::StoreProgress;
use keyquake_record::counted;
use keyquake_rollout::UNNAMED_RELEASE;
use serde::{Deserialize, Serialize};

use crate::backoff::BackoffPeriod;
use crate::exact_run::ExactRun;

/// The version of `run.json` that this code writes, and the newest that it can read.
pub const RUN_FORMAT: u32 = 1;

/// The configuration and environment of a run. The fields are serialized in this order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunInfo {
    /// The version of the file format. See [`RUN_FORMAT`].
    pub format: u32,
    /// The ID of the run, which is also the name of its directory.
    pub id: String,
    /// The seed of all random choices in the run.
    pub seed: u64,
    /// The command line that repeats the run.
    pub command: String,
    /// The store under test, as it is named in plans.
    pub system: String,
    /// The variant of the store's configuration, if the plan selects one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
    /// The seeded bugs that were enabled in the reference store. Runs that predate this field list them only in the
    /// plan.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bugs: Vec<String>,
    /// The nodes, in the order of the node numbers in the history.
    pub nodes: Vec<NodeInfo>,
    /// The number of Raft groups, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<u16>,
    /// The runtime of the nodes: `process` or `docker`.
    #[serde(default = "process")]
    pub runtime: String,
    /// The network of the nodes, and its limitations.
    pub network: NetworkInfo,
    pub host: HostInfo,
    /// Every binary that the plan starts as a node, including those of rolling upgrades.
    pub binaries: Vec<BinaryInfo>,
    /// Every image that the plan starts nodes in, including those of rolling upgrades. Empty for the process runtime.
    #[serde(default)]
    pub images: Vec<ImageInfo>,
    /// The encryption setup, or `None` if the run has no keys.
    #[serde(default)]
    pub encryption: Option<EncryptionInfo>,
    pub started: Timestamp,
    /// The duration of each phase, in order. Empty until the run has finished.
    #[serde(default)]
    pub phases: Vec<PhaseTiming>,
    /// The reason why the run stopped early, such as `Ctrl-C`.
    #[serde(default)]
    pub ended_early: Option<String>,
    /// The periods in which the load was reduced, because the store could not keep up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backoff: Vec<BackoffPeriod>,
    /// The positions of the workloads that the store stopped serving for much of the overtime, while it served others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalled: Vec<u16>,
    /// What a replay waits for. `None` in unfinished runs and in those of earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<RunProgress>,
    /// The emulated VM of an exact run, or `None` for a run on real hardware.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exact: Option<ExactRun>,
    /// The version of keyquake that recorded the run.
    pub suite_version: String,
}

/// The store's progress during the workloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunProgress {
    /// The progress before each entry of the plan. It is empty for an entry that did not start.
    pub faults: Vec<StoreProgress>,
    /// The number of acknowledged writes when the workloads ended.
    pub writes: u64,
    /// How long the workloads ran.
    pub ms: u64,
}

/// Returns the default runtime for runs that predate the `runtime` field.
fn process() -> String {
    "process".to_owned()
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// The name of the node, such as `n1`.
    pub id: String,
    pub release: String,
}

/// The network that the nodes ran in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkInfo {
    /// `namespace`, `loopback` or `container`.
    pub kind: String,
    /// A sentence that explains which faults could not be injected on this kind of network, and why.
    #[serde(default)]
    pub cost: Option<String>,
}

/// The properties of the host that can affect a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostInfo {
    pub kernel: String,
    /// The CPU model, if the host reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub processor: Option<String>,
    /// The number of CPU cores available to keyquake.
    pub cores: u32,
    pub memory_bytes: u64,
    /// The user that keyquake ran as.
    pub user: String,
}

impl HostInfo {
    /// Describes the hardware, which must match for timings to be comparable: "AMD EPYC 7B13, 2 cores, 24 GB". Returns
    /// `None` if the CPU model is unknown, as it is in files that predate that field.
    pub fn kind(&self) -> Option<String> {
        let cpu = self.processor.as_ref()?;
        // Round to whole gigabytes, because the amount of memory that the kernel reserves varies between hosts.
        let memory = self.memory_bytes as f64 / f64::from(1 << 30);
        let cores = counted(self.cores, "core");
        Some(format!("{cpu}, {cores}, {memory:.0} GB"))
    }
}

/// A binary that was started as a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BinaryInfo {
    pub path: String,
    /// `sha256:` followed by 64 hex digits. See [`crate::digest_file`].
    pub digest: String,
    /// The commit or version in Go's build information.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The releases that the binary was used for.
    #[serde(default)]
    pub releases: Vec<String>,
    /// Whether the user passed the binary to replace the built-in store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_built_in: bool,
}

/// An image that nodes were started in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageInfo {
    /// The release that the image was used for.
    pub release: String,
    pub name: String,
    /// The image ID: `sha256:` followed by 64 hex digits.
    pub id: String,
    /// The digest of the image's layers and runtime configuration. Unlike the ID, it is the same for equal builds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// The repository digests (`name@sha256:…`). Empty if the image was never in a registry.
    #[serde(default)]
    pub digests: Vec<String>,
    /// The commit or version in the image's labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl ImageInfo {
    /// Returns the digest that identifies the build in this image.
    pub fn identity(&self) -> &str {
        self.content.as_ref().unwrap_or(&self.id)
    }
}

impl RunInfo {
    /// Returns the images that the user has supplied. keyquake has built the others from one of `binaries`, which
    /// identifies that build.
    pub fn given_images(&self) -> impl Iterator<Item = &ImageInfo> {
        let is_built = |release: &String| {
            self.binaries
                .iter()
                .any(|one| one.releases.contains(release))
        };
        self.images
            .iter()
            .filter(move |image| !is_built(&image.release))
    }
}

/// The encryption keys of a run, and the steps that activated them before the workloads started. Paths are relative to
/// the run directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionInfo {
    /// The encryption level that was set up: `off`, `keys`, `storage` or `raft`.
    pub level: String,
    /// The path of the key-encryption key, which unwraps all other keys.
    pub kek: String,
    /// The path of each node's sidecar, in node order.
    pub sidecars: Vec<String>,
    /// The encryption key changes made during setup, in order. Those made by the plan are recorded in the history
    /// instead.
    #[serde(default)]
    pub steps: Vec<KeyStep>,
}

/// An encryption key change that the store accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyStep {
    /// The name of the change, such as `bootstrap` or `enable-storage-envelope`.
    pub change: String,
    pub applied_index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PhaseTiming {
    /// The phase (`start`, `main`, `final`, `judge`, `report`).
    pub name: String,
    pub ms: u64,
}

impl RunInfo {
    /// Returns the name of a node, given its zero-based index in the history.
    pub fn node_name(&self, node: u16) -> String {
        match self.nodes.get(usize::from(node)) {
            Some(info) => info.id.clone(),
            None => words::node(node).to_string(),
        }
    }

    /// Returns the store with its releases and its variant, if any: `NAME RELEASE, variant VARIANT`.
    pub fn store_label(&self) -> String {
        let store = match self.releases().as_str() {
            UNNAMED_RELEASE => self.system.clone(),
            releases => format!("{} {releases}", self.system),
        };
        match &self.variant {
            Some(variant) => format!("{store}, variant {variant}"),
            None => store,
        }
    }

    /// Returns a label such as "seeded bug stale-read", or `None` if no bug is enabled. The label shows that the
    /// run's violations were injected deliberately.
    pub fn seeded_bugs(&self) -> Option<String> {
        let names = self.bugs.join(", ");
        match self.bugs.len() {
            0 => None,
            1 => Some(format!("seeded bug {names}")),
            _ => Some(format!("seeded bugs {names}")),
        }
    }

    /// Returns the release if all nodes have the same one, and otherwise a list with the release of each node.
    pub fn releases(&self) -> String {
        match self.nodes.split_first() {
            Some((first, rest)) if rest.iter().all(|node| node.release == first.release) => {
                first.release.clone()
            }
            _ => self
                .nodes
                .iter()
                .map(|node| format!("{}={}", node.id, node.release))
                .collect::<Vec<_>>()
                .join(", "),
        }
    }
}
