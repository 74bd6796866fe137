//! The interface between keyquake and a store.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{Cluster, NetworkKind, NodeSpec, node_name};
use keyquake_formats::canary::Canary;
use keyquake_operator::{Maintenance, Operator};
use keyquake_workloads::{Capabilities, ClientError, ClientErrorKind, Connect, Protocol};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::spelling::{hint, nearest};
use crate::{BuildFeature, KeyInspector, Sharding, StoreFacts};

/// The subdirectory of a run that contains the data of all nodes.
pub(crate) const NODES: &str = "nodes";

/// How long a new cluster may take to serve clients, unless its store sets another timeout.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The usual timeout for a query. Nodes respond in a millisecond or two, and a paused or partitioned node must not delay
/// the caller.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_millis(400);

/// The maximum number of nodes in a plan.
const NODES_MAX: u16 = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SystemOptions {
    /// The number of non-member nodes to prepare, which may be added later.
    pub spares: u16,
    /// Whether the first spare's ID has the same low 16 bits as the first member's.
    pub collide: bool,
    /// The release of all nodes. Defaults to the store's newest.
    pub release: Option<String>,
    /// Release overrides for individual nodes, by name (`n1`).
    pub node_releases: BTreeMap<String, String>,
    /// The seeded bugs to enable. Only the reference store has any.
    pub bugs: Vec<String>,
    /// Whether to start all nodes with the encryption flags, using the
    /// [`KeyFiles`](crate::elastickv::encryption::KeyFiles) in the run directory.
    pub encryption: bool,
    /// The KMS that holds the KEK. By default, the KEK is a file.
    pub kms: Option<keyquake_cluster::KmsKind>,
    /// The first port on loopback. By default, keyquake searches for free ports.
    pub first_port: Option<u16>,
    /// The number of log entries between snapshots. Defaults to the store's own setting.
    pub snapshot_every: Option<u64>,
    /// How keys are assigned to Raft groups. Applies only to elastickv and the reference store.
    pub sharding: Sharding,
    pub env: Vec<(String, String)>,
}

impl SystemOptions {
    /// Returns the names of all nodes, members first and then spares.
    pub(crate) fn node_names(&self, members: u16) -> Result<Vec<String>, SystemError> {
        let all = members.saturating_add(self.spares);
        if members == 0 || all > NODES_MAX {
            return Err(SystemError::NodeCount(all));
        }
        let names: Vec<String> = (0..all).map(node_name).collect();
        let mut with_release = self.node_releases.keys();
        match with_release.find(|node| !names.contains(node)) {
            Some(unknown) => Err(SystemError::NoSuchNode(unknown.clone(), all)),
            None => Ok(names),
        }
    }

    /// Returns the release of this node, or `or` if none is set.
    pub(crate) fn release_of(&self, node: &str, or: &str) -> String {
        let chosen = self.node_releases.get(node).or(self.release.as_ref());
        chosen.cloned().unwrap_or_else(|| or.to_owned())
    }
}

/// Makes the run directory absolute, for use in the nodes' flags.
pub(crate) fn absolute(dir: &Path) -> Result<PathBuf, SystemError> {
    std::path::absolute(dir).map_err(|source| SystemError::Io {
        what: format!("resolve the directory {}", dir.display()),
        source,
    })
}

/// Returns the capabilities of a store with a single protocol. [`Protocol::Resp`] stands for that protocol, even if it
/// is not the Redis protocol.
pub(crate) fn own_protocol(protocol: Protocol, all: Capabilities) -> Capabilities {
    match protocol {
        Protocol::Resp => all,
        Protocol::Grpc | Protocol::Dynamo | Protocol::S3 | Protocol::Sqs => Capabilities::NONE,
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error(
        "unknown store `{name}`; expected one of {}, or the path of a store file{}",
        .known.join(", "),
        hint(nearest(.name, .known.iter().copied()))
    )]
    UnknownSystem {
        name: String,
        known: Vec<&'static str>,
    },
    #[error(
        "this store is not built in and needs a binary: pass --binary PATH, or test the built-in store with \
         --system reference"
    )]
    BinaryMissing,
    #[error("cannot run {path}: {reason}; pass the path of an executable file", path = .path.display())]
    BadBinary { path: PathBuf, reason: String },
    #[error("system {0} has no seeded bugs: remove --bug, or use --system reference")]
    NoBugs(&'static str),
    #[error("system {0} does not support `snapshot-every`: remove it from the plan")]
    NoSnapshots(&'static str),
    #[error("system {0} does not support disk encryption: remove --encryption")]
    NoEncryption(&'static str),
    #[error("cannot use the store file {file}: {reason}")]
    StoreFile { file: String, reason: String },
    #[error(
        "cannot start {system}: `{program}` was not found in PATH; install it, or pass --binary PATH"
    )]
    NotOnPath {
        system: &'static str,
        program: String,
    },
    /// Each release of the store is a separate binary, and the user did not provide one for this release.
    #[error(
        "no {system} binary for release {release} (available: {}): pass --binary {release}=PATH, or --binary PATH \
         for all other releases",
        .known.join(", ")
    )]
    NoProgram {
        system: &'static str,
        release: String,
        /// The releases that have a binary.
        known: Vec<String>,
    },
    #[error(
        "cannot pass {flag} to {node}, because release {release} does not support it; remove the flag, or use a \
         later release"
    )]
    FlagUnknown {
        node: String,
        flag: &'static str,
        release: String,
    },
    #[error("failed to parse a node's flags: {0}")]
    Flags(String),
    #[error("cannot set a release: there is no node {0:?}; the nodes are n1 to n{1}")]
    NoSuchNode(String, u16),
    #[error("cannot start a cluster of {0} nodes: use 1 to 9")]
    NodeCount(u16),
    #[error(
        "port {address} ({service} of {node}) is in use: stop the process that uses it, or set `first-port` to \
         use other ports ({reason})"
    )]
    PortTaken {
        address: SocketAddr,
        service: String,
        node: String,
        reason: String,
    },
    #[error(
        "failed to find {count} consecutive free ports on 127.0.0.1 between {first} and {last}"
    )]
    NoFreePorts { count: u16, first: u16, last: u16 },
    #[error("{node} is not ready: {waiting_for} (last error: {last}); see its log {log}", last = .last.text, log = .log.display())]
    NotReady {
        node: String,
        /// The condition that the node did not meet.
        waiting_for: &'static str,
        /// The last error from the node.
        last: ClientError,
        /// The node's log.
        log: PathBuf,
    },
    #[error("the cluster has no leader that is serving requests: {0}; see the nodes' logs")]
    NoLeader(String),
    #[error("failed to {what}: {source}")]
    Io {
        /// The action that failed, as a phrase that can follow "failed to".
        what: String,
        source: std::io::Error,
    },
}

impl SystemError {
    /// Returns whether a node is not ready because one of its ports is closed.
    pub fn is_port_closed(&self) -> bool {
        matches!(self, Self::NotReady { last, .. } if last.kind == ClientErrorKind::ConnectionRefused)
    }
}

#[async_trait]
pub trait System: Send + Sync {
    fn facts(&self) -> &StoreFacts;

    /// Builds the specs of the members, followed by the spares: binaries, flags, addresses and directories under
    /// `dir` (`nodes/<id>` for data, `logs` for logs). Nothing is started or created.
    fn prepare(
        &self,
        nodes: u16,
        dir: &Path,
        network: &NetworkKind,
        options: &SystemOptions,
    ) -> Result<Vec<NodeSpec>, SystemError>;

    /// Starts the tasks that initialize the cluster and that follow each start of a node. Call this after
    /// [`System::prepare`] and before the first start. Dropping the result stops the tasks.
    fn start_hooks(&self, _cluster: &Arc<Cluster>) -> Result<JoinSet<()>, SystemError> {
        Ok(JoinSet::new())
    }

    /// Waits until a node responds on its admin and client ports. It may not know a leader yet.
    async fn ready(&self, node: &NodeSpec, deadline: Instant) -> Result<(), SystemError>;

    /// Waits until there is exactly one leader, which is confirmed by a majority and is serving requests. Returns its
    /// index.
    async fn serving(&self, nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError>;

    /// Returns the current leader as the nodes report it. If they disagree, the report with the highest term is used.
    /// This is fast, because nodes that don't respond promptly are skipped.
    async fn leader(&self, nodes: &[NodeSpec]) -> Option<u16> {
        self.leader_within(nodes, QUERY_TIMEOUT).await
    }

    /// Like [`System::leader`], but gives each node this long to respond.
    async fn leader_within(&self, nodes: &[NodeSpec], timeout: Duration) -> Option<u16>;

    /// Returns a connector for these nodes. Its clients write each value with its canary and connect on their first
    /// operation.
    fn connect(&self, nodes: &[NodeSpec], canary: Canary) -> Arc<dyn Connect>;

    /// Returns the function that detects the features of a binary, or `None` if all builds have the same features.
    fn feature_detector(&self) -> Option<FeatureDetector> {
        None
    }

    /// Returns access to the keys and ciphertexts of these nodes, if a store file describes the store's encryption.
    fn key_inspector(&self, _nodes: &[NodeSpec]) -> Option<Arc<dyn KeyInspector>> {
        None
    }

    /// Returns the operator for these nodes, or `None` if the store has no operator steps. Must be called inside a
    /// Tokio runtime. Does not connect yet.
    fn operator(&self, nodes: &[NodeSpec]) -> Option<Arc<dyn Operator>>;

    /// Returns the maintenance interface for these nodes, or `None` if the store is not described by a store file.
    fn maintenance(&self, _nodes: &[NodeSpec]) -> Option<Arc<dyn Maintenance>> {
        None
    }
}

/// Returns the features of a binary, or `None` if its content does not reveal them.
pub type FeatureDetector = fn(&[u8]) -> Option<Vec<BuildFeature>>;
