//! The network between the nodes, which uses network namespaces, loopback ports or containers.

mod endpoint;
mod enter;
mod hub;
mod impair;
mod inside;
mod measure;
mod namespaces;
mod netlink;
mod private;
mod probe;
mod switched;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use async_trait::async_trait;
use lossy_switch::{Impairment, PacketSwitch};
use serde::{Deserialize, Serialize};

use crate::matrix::Matrix;
use crate::responses::{ResponseCounts, WithheldResponses};
use crate::spec::node_name;
pub use endpoint::Endpoint;
pub use enter::{
    EnterError, allow_own_networks, can_lose_power, check_fuse, check_own_mounts, enter_own_hub,
    enter_own_mounts, enter_own_network,
};
pub use measure::{LinkFigures, LinkProbes};
use namespaces::Namespaces;
pub use netlink::Mac;
pub(crate) use private::PrivateNetwork;
pub use probe::{Burst, ProbeArrival, ProbeSocket, Prober, probe};
pub use switched::switch_device_for_clients;

/// The kind of network that the user requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkMode {
    /// Use namespaces if possible, and loopback otherwise.
    #[default]
    Auto,
    /// Use namespaces, and fail if they are unavailable.
    Namespace,
    /// Use loopback, which does not support link faults.
    Loopback,
}

/// The kind of network that this process actually uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NetworkKind {
    /// The process is in a hub namespace, and each node gets its own namespace.
    Namespace,
    /// All nodes share 127.0.0.1.
    Loopback {
        /// A user-facing explanation of why loopback is used.
        why: String,
    },
    /// Nodes are containers on a network that the container engine creates.
    Container {
        /// The base address of the /24 subnet. The first node gets the base address plus 1.
        subnet: Ipv4Addr,
    },
}

impl NetworkKind {
    /// Returns the IP address of the node at a zero-based position. In namespaces, nodes get `10.77.0.1` and up and
    /// use the same ports. On loopback, they share 127.0.0.1 and use different ports.
    pub fn node_ip(&self, index: u16) -> IpAddr {
        match self {
            NetworkKind::Namespace => IpAddr::V4(namespaces::node_address(index)),
            NetworkKind::Container { subnet } => {
                let first = u32::from(*subnet) + 1;
                IpAddr::V4(Ipv4Addr::from(first + u32::from(index)))
            }
            NetworkKind::Loopback { .. } => IpAddr::V4(Ipv4Addr::LOCALHOST),
        }
    }

    /// Returns the addresses at which nodes may reach keyquake. One of them is assigned to a local interface.
    pub(crate) fn suite_addresses(&self) -> Vec<Ipv4Addr> {
        match self {
            NetworkKind::Namespace => vec![hub::HUB_ADDRESS],
            // If keyquake runs in a container, its address is .253. Otherwise it uses .254, the host's end of the
            // bridge.
            NetworkKind::Container { subnet } => [253, 254]
                .map(|host| Ipv4Addr::from(u32::from(*subnet) + host))
                .into(),
            NetworkKind::Loopback { .. } => vec![Ipv4Addr::LOCALHOST],
        }
    }

    pub fn capabilities(&self) -> Capabilities {
        match self {
            NetworkKind::Namespace | NetworkKind::Container { .. } => Capabilities {
                links: true,
                why_not: None,
            },
            NetworkKind::Loopback { why } => Capabilities {
                links: false,
                why_not: Some(why.clone()),
            },
        }
    }
}

/// The faults that a network supports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether links between nodes can be cut, one direction at a time.
    pub links: bool,
    /// The reason why link faults are unavailable, if they are.
    pub why_not: Option<String>,
}

impl fmt::Display for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.why_not {
            None => write!(f, "process and link faults"),
            Some(why) => write!(f, "process faults only, no partitions: {why}"),
        }
    }
}

/// What happens to the packets from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkRule {
    Open,
    /// Packets are dropped silently, so the sender sees no error.
    Cut,
}

/// How packets get from node to node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wiring {
    /// Over a kernel bridge.
    #[default]
    Plain,
    /// Through a packet switch, so that links can be impaired.
    Switch,
    /// Through a packet switch, with a proxy in front of this port of each node so that individual responses can be
    /// withheld.
    Proxied { port: u16 },
}

#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error(
        "can't {what}: the nodes share the loopback network ({why}); run as root or enable unprivileged user \
         namespaces (--network namespace shows what is missing), or run without partitions (--faults kill,pause)"
    )]
    Unsupported { what: &'static str, why: String },
    #[error(
        "packets from {from} to {to} do not pass through keyquake's packet switch, so they can't be delayed or dropped"
    )]
    NoSwitch { from: String, to: String },
    #[error("{0} has no proxy, so its responses can't be withheld")]
    NoProxy(String),
    #[error("a network supports at most {max} nodes, but {nodes} were requested")]
    TooManyNodes { nodes: u16, max: u16 },
    #[error("there is no node at position {index}: the cluster size is {nodes}")]
    NoSuchNode { index: u16, nodes: u16 },
    #[error("{0} has no link to itself")]
    SameNode(String),
    #[error("can't enter the network of {0} because it belongs to a container")]
    Contained(String),
    #[error("a container network must be created by the container engine")]
    NoEngine,
    #[error(
        "some links still drop packets {seconds} s after the network was created: {seen} (the highest-numbered \
         node in this list is keyquake itself); check whether a firewall applies to new network namespaces"
    )]
    NotOpen {
        seconds: u64,
        /// The reachability that the last probe measured.
        seen: Matrix,
    },
    #[error("failed to {what}: {source}")]
    Io {
        what: String,
        source: std::io::Error,
    },
}

/// The links of a network that another crate creates and controls. The Docker crate implements this trait for
/// containers.
#[async_trait]
pub trait Links: Send + Sync {
    fn node_count(&self) -> u16;

    /// Opens or cuts the link between two nodes in one direction, for both new and established connections.
    async fn set_link(&self, from: u16, to: u16, rule: LinkRule) -> Result<(), NetworkError>;

    /// Measures reachability between all pairs of nodes. See [`probe()`].
    async fn probe(&self, expected: &Matrix) -> Result<Matrix, NetworkError>;

    /// Returns the switch that carries all packets between the nodes, if there is one.
    fn switch(&self) -> Option<&PacketSwitch>;

    /// Opens a new probe socket at each end of the switch on `port`, or on any free port if it is 0.
    async fn probes(&self, port: u16) -> Result<Vec<Box<dyn Prober>>, NetworkError>;

    /// See [`Network::withhold_responses`].
    async fn withhold_responses(
        &self,
        index: u16,
        withheld: Option<WithheldResponses>,
    ) -> Result<(), NetworkError>;

    /// See [`Network::response_counts`].
    async fn response_counts(&self, index: u16) -> Result<ResponseCounts, NetworkError>;
}

pub enum Network {
    Namespaces(Namespaces),
    Loopback { nodes: u16, why: String },
    Containers(Arc<dyn Links>),
}

impl Network {
    /// Creates a network for `nodes` nodes with all links open. Fails for a container network, which the container
    /// engine has to create.
    pub async fn build(kind: &NetworkKind, nodes: u16) -> Result<Network, NetworkError> {
        Self::wired(kind, nodes, Wiring::Plain).await
    }

    /// Like [`Network::build`], but with the given wiring. Loopback ignores the wiring.
    pub async fn wired(
        kind: &NetworkKind,
        nodes: u16,
        wiring: Wiring,
    ) -> Result<Network, NetworkError> {
        match kind {
            NetworkKind::Namespace => {
                let namespaces = Namespaces::build(nodes, wiring).await?;
                Ok(Network::Namespaces(namespaces))
            }
            NetworkKind::Loopback { why } => Ok(Network::Loopback {
                nodes,
                why: why.clone(),
            }),
            NetworkKind::Container { .. } => Err(NetworkError::NoEngine),
        }
    }

    pub fn capabilities(&self) -> Capabilities {
        match self {
            Network::Namespaces(_) | Network::Containers(_) => {
                NetworkKind::Namespace.capabilities()
            }
            Network::Loopback { why, .. } => {
                NetworkKind::Loopback { why: why.clone() }.capabilities()
            }
        }
    }

    pub fn node_count(&self) -> u16 {
        match self {
            Network::Namespaces(namespaces) => namespaces.node_count(),
            Network::Loopback { nodes, .. } => *nodes,
            Network::Containers(links) => links.node_count(),
        }
    }

    /// Returns the network namespace in which to start a node's process.
    pub fn namespace(&self, index: u16) -> Option<BorrowedFd<'_>> {
        match self {
            Network::Namespaces(namespaces) => namespaces.namespace(index),
            Network::Loopback { .. } | Network::Containers(_) => None,
        }
    }

    /// Runs `work` on a separate thread in the node's network. Sockets created there stay in that network. Fails for
    /// containers, whose networks cannot be entered.
    pub fn inside<T: Send>(
        &self,
        index: u16,
        work: impl FnOnce() -> T + Send,
    ) -> Result<T, NetworkError> {
        self.check(index)?;
        if matches!(self, Network::Containers(_)) {
            return Err(NetworkError::Contained(node_name(index)));
        }
        match self.namespace(index) {
            None => Ok(work()),
            Some(namespace) => inside::inside(namespace, work).map_err(|source| NetworkError::Io {
                what: format!("enter the network of {}", node_name(index)),
                source,
            }),
        }
    }

    /// Opens or cuts the link between two nodes in one direction, for both new and established connections. Fails on
    /// loopback.
    pub async fn set_link(&self, from: u16, to: u16, rule: LinkRule) -> Result<(), NetworkError> {
        self.check(from)?;
        self.check(to)?;
        if from == to {
            return Err(NetworkError::SameNode(node_name(from)));
        }
        if let Some(switch) = self.switch() {
            let cut = (rule == LinkRule::Cut).then(Impairment::cut);
            switch.impair((from.into(), to.into()), cut);
            return Ok(());
        }
        match self {
            Network::Namespaces(namespaces) => namespaces.set_link(from, to, rule).await,
            Network::Containers(links) => links.set_link(from, to, rule).await,
            Network::Loopback { why, .. } => Err(NetworkError::Unsupported {
                what: "cut or open a link",
                why: why.clone(),
            }),
        }
    }

    /// Sends probes to measure reachability between all pairs of nodes. This takes at most 250 ms, or 1 s with
    /// containers, and returns early once the result matches `expected`. Fails on loopback.
    pub async fn probe(&self, expected: &Matrix) -> Result<Matrix, NetworkError> {
        match self {
            Network::Namespaces(namespaces) => namespaces.probe(expected).await,
            Network::Containers(links) => links.probe(expected).await,
            Network::Loopback { why, .. } => Err(NetworkError::Unsupported {
                what: "measure the links",
                why: why.clone(),
            }),
        }
    }

    fn check(&self, index: u16) -> Result<(), NetworkError> {
        let nodes = self.node_count();
        if index < nodes {
            Ok(())
        } else {
            Err(NetworkError::NoSuchNode { index, nodes })
        }
    }
}
