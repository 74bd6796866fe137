//! The interface of a store to the suite.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{NetworkKind, NodeSpec, node_name};
use keyquake_formats::canary::Canary;
use keyquake_operator::{Maintenance, Operator, Release};
use keyquake_workloads::{Capabilities, ClientError, ClientErrorKind, Connect, Protocol};
use tokio::time::Instant;

use crate::Sharding;

/// The folder of all nodes' data, in a run's folder.
pub(crate) const NODES: &str = "nodes";

/// The most nodes that a plan can have.
const NODES_MAX: u16 = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SystemOptions {
    /// Nodes besides the members that are prepared, and may be added later.
    pub spares: u16,
    /// The first spare's id shares 16 bits with the first member's.
    pub collide: bool,
    /// The release of all nodes; by default the store's newest.
    pub release: Option<String>,
    /// The release of single nodes, by name (`n1`).
    pub node_releases: BTreeMap<String, String>,
    /// Seeded bugs to switch on, in the reference store only.
    pub bugs: Vec<String>,
    /// Start all nodes with the flags of encryption, on the files of
    /// [`KeyFiles`](crate::elastickv::encryption::KeyFiles) in the run's folder.
    pub encryption: bool,
    /// The first port on loopback; by default the suite looks for free ones.
    pub first_port: Option<u16>,
    /// Number of log entries between snapshots; by default the store's own choice.
    pub snapshot_every: Option<u64>,
    /// The Raft groups and their keys, for elastickv and the reference store.
    pub sharding: Sharding,
    pub env: Vec<(String, String)>,
}

impl SystemOptions {
    /// The names of all nodes, the spares behind the members.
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

    /// The release of this node, or the default `or`.
    pub(crate) fn release_of(&self, node: &str, or: &str) -> String {
        let chosen = self.node_releases.get(node).or(self.release.as_ref());
        chosen.cloned().unwrap_or_else(|| or.to_owned())
    }
}

/// The run's folder, as an absolute path for the nodes' flags.
pub(crate) fn absolute(dir: &Path) -> Result<PathBuf, SystemError> {
    std::path::absolute(dir).map_err(|source| SystemError::Io {
        what: format!("find the folder {}", dir.display()),
        source,
    })
}

/// What a store offers that has one protocol. Workloads ask for it as [`Protocol::Resp`], whatever it is.
pub(crate) fn own_protocol(protocol: Protocol, all: Capabilities) -> Capabilities {
    match protocol {
        Protocol::Resp => all,
        Protocol::Grpc | Protocol::Dynamo | Protocol::S3 | Protocol::Sqs => Capabilities::NONE,
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("there is no store `{name}`; there are {known}, or the path of a file that describes one", known = .known.join(", "))]
    UnknownSystem {
        name: String,
        known: Vec<&'static str>,
    },
    #[error(
        "a store that is not built in needs its program: pass --binary PATH, or test the built-in one with --system reference"
    )]
    BinaryMissing,
    #[error("the program {path} can't be started: {reason}; pass the path of an executable file", path = .path.display())]
    BadBinary { path: PathBuf, reason: String },
    #[error("system {0} has no seeded bugs: leave out --bug, or use --system reference")]
    NoBugs(&'static str),
    #[error("system {0} has no `snapshot-every`: leave it out of the plan")]
    NoSnapshots(&'static str),
    #[error("system {0} can't encrypt its disk: leave out --encryption")]
    NoEncryption(&'static str),
    #[error("the store's file {file} can't be used: {reason}")]
    StoreFile { file: String, reason: String },
    #[error(
        "found no program `{program}` on the PATH to start {system} with: install it, or give it with --binary PATH"
    )]
    NotOnPath {
        system: &'static str,
        program: String,
    },
    /// The store's releases are separate programs, and the user gave none for this one.
    #[error(
        "there is no program of {system} for release {release} (there is one for {}): give it with \
         --binary {release}=PATH, or one for all other releases with --binary PATH",
        .known.join(", ")
    )]
    NoProgram {
        system: &'static str,
        release: String,
        /// The releases with a program.
        known: Vec<String>,
    },
    #[error(
        "{node} can't be given {flag} on release {release}, whose program doesn't know it; leave \
         the flag out, or use a later release"
    )]
    FlagUnknown {
        node: String,
        flag: &'static str,
        release: String,
    },
    #[error("the flags of a node can't be read: {0}")]
    Flags(String),
    #[error("there is no node {0:?} to give a release to: nodes are n1 to n{1}")]
    NoSuchNode(String, u16),
    #[error("a cluster of {0} nodes can't be started: use 1 to 9")]
    NodeCount(u16),
    #[error(
        "port {address} ({service} of {node}) is taken: end the process that has it, or choose another first port ({reason})"
    )]
    PortTaken {
        address: SocketAddr,
        service: String,
        node: String,
        reason: String,
    },
    #[error("found no {count} free ports in a row on 127.0.0.1 between {first} and {last}")]
    NoFreePorts { count: u16, first: u16, last: u16 },
    #[error("{node} is not ready: {waiting_for} (last seen: {last}); see its log {log}", last = .last.text, log = .log.display())]
    NotReady {
        node: String,
        /// The condition that the node did not meet.
        waiting_for: &'static str,
        /// The last observation of the node.
        last: ClientError,
        /// The node's log.
        log: PathBuf,
    },
    #[error("the cluster has no leader that serves: {0}; see the nodes' logs")]
    NoLeader(String),
    #[error("failed to {what}: {source}")]
    Io {
        /// The action that failed.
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
    /// Prepares the nodes, and behind them the spares: programs, flags, addresses, folders under
    /// `dir` (`nodes/<id>` for data, `logs` for logs). Nothing is started or created.
    fn prepare(
        &self,
        nodes: u16,
        dir: &Path,
        network: &NetworkKind,
        options: &SystemOptions,
    ) -> Result<Vec<NodeSpec>, SystemError>;

    /// Waits until a node answers on its administration and client ports. It may not know a leader
    /// yet.
    async fn ready(&self, node: &NodeSpec, deadline: Instant) -> Result<(), SystemError>;

    /// Waits until exactly one node leads, a majority confirms it, and it serves. Returns its
    /// position.
    async fn serving(&self, nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError>;

    /// The current leader, as the nodes report it; the highest term wins. Quick: nodes that don't
    /// answer at once are passed over.
    async fn leader(&self, nodes: &[NodeSpec]) -> Option<u16>;

    /// Clients of these nodes, which write each value with its canary. They connect with their
    /// first operation.
    fn connect(&self, nodes: &[NodeSpec], canary: Canary) -> Arc<dyn Connect>;

    /// The operations that the store offers over a protocol.
    fn capabilities(&self, protocol: Protocol) -> Capabilities;

    /// How long after the last fault operations may still fail.
    fn recovery_bound(&self) -> Duration;

    /// The longest wait of a node before it tries again to connect to an unreachable peer.
    fn max_backoff(&self) -> Duration {
        Duration::ZERO
    }

    /// How long a node may take no part in a failover after it was paused, slowed, or given a wrong clock.
    fn stall_recovery(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether the store, in all its releases, is part of keyquake's own binary.
    fn is_built_in(&self) -> bool {
        false
    }

    /// Whether the user must provide a binary or image for each release, because the store is neither built in nor
    /// looked up in `PATH`.
    fn needs_binaries(&self) -> bool {
        false
    }

    /// Whether the store has the staged encryption rollout, with its releases, encryption levels and operator calls.
    fn has_rollout(&self) -> bool {
        false
    }

    /// Whether the store can run several Raft groups.
    fn has_raft_groups(&self) -> bool {
        false
    }

    /// The first release of the rollout in which a member can be replaced.
    fn replaces_members_since(&self) -> Release {
        Release::NEWEST
    }

    /// Whether an older release refuses to start on a disk that is past a cutover that it does not know.
    fn refuses_downgrades(&self) -> bool {
        false
    }

    /// Whether the number of log entries between snapshots can be chosen.
    fn takes_snapshots(&self) -> bool {
        true
    }

    /// Whether the other nodes refuse changes by design, so that this is no outage.
    fn changes_at_leader_only(&self) -> bool {
        false
    }

    /// Whether only the leader promises reads of the latest value.
    fn reads_late_at_followers(&self) -> bool {
        false
    }

    /// Whether a former leader may answer reads with older values, until it hears of the next one.
    fn reads_late_at_former_leaders(&self) -> bool {
        false
    }

    /// The operator's steps on these nodes; `None` for a store that has no such steps. Needs a
    /// tokio runtime around it, and connects to nothing yet.
    fn operator(&self, nodes: &[NodeSpec]) -> Option<Arc<dyn Operator>>;

    /// Maintenance of these nodes; `None` for a store that no file describes.
    fn maintenance(&self, _nodes: &[NodeSpec]) -> Option<Arc<dyn Maintenance>> {
        None
    }
}
