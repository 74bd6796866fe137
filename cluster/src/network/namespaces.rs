//! One network namespace per node, connected to the hub's bridge by links that can be cut one direction at a time.
//!
//! A link is cut by pointing the sender's neighbour table entry for the receiver at an unused MAC address. Packets
//! are then dropped without an error, even on established connections, and no firewall is needed. The bridge may
//! flood such a frame to every port, but each interface discards it because it is addressed to someone else. All
//! entries are permanent from the start, so ARP cannot heal a cut.
//!
//! If links need to drop or delay packets, traffic goes through a packet switch instead. The switch then also
//! implements link cuts.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::{Duration, Instant};

use lossy_switch::{Diversion, PacketSwitch};
use rtnetlink::packet_route::link::{InfoData, InfoVeth};
use rtnetlink::{LinkUnspec, LinkVeth};
use tokio::sync::Mutex;

use super::endpoint::Endpoint;
use super::netlink::{Mac, Netlink, interface_index, refused};
use super::probe::{ProbeSocket, Prober, probe};
use super::switched::SwitchPort;
use super::{LinkRule, NetworkError, Wiring, hub, inside};
use crate::matrix::Matrix;
use crate::responses::ResponseProxy;
use crate::spec::node_name;

/// Nodes use the addresses 10.77.0.1 to 10.77.0.253, and the hub uses 10.77.0.254.
const MAX_NODES: u16 = 253;
/// The timeout for new links to start carrying packets.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
/// The timeout for measuring reachability between all nodes.
const PROBE_WITHIN: Duration = Duration::from_millis(250);
/// The name of the interface inside a node's namespace.
const INTERFACE: &str = "eth0";

pub struct Namespaces {
    nodes: Vec<NodeNamespace>,
    /// Serializes measurements, which share the probe sockets.
    probing: Mutex<()>,
    /// Carries all packets between the nodes and the hub. Present only if links can be impaired.
    switch: Option<PacketSwitch>,
    /// One proxy per node. Empty unless responses can be withheld.
    proxies: Vec<ResponseProxy>,
}

struct NodeNamespace {
    descriptor: OwnedFd,
    end: Endpoint,
}

pub(super) fn node_address(index: u16) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, u8::try_from(index + 1).unwrap_or(u8::MAX))
}

fn node_mac(index: u16) -> Mac {
    let [high, low] = index.to_be_bytes();
    [0x02, 0x6b, 0x71, 0x01, high, low]
}

impl Namespaces {
    /// Creates and connects the namespaces. The calling thread must be in the hub.
    pub(super) async fn build(count: u16, wiring: Wiring) -> Result<Self, NetworkError> {
        if count > MAX_NODES {
            return Err(NetworkError::TooManyNodes {
                nodes: count,
                max: MAX_NODES,
            });
        }
        let hub = hub::open()?;
        let bridge = hub::index_of(hub::BRIDGE)?;
        let mut nodes = Vec::with_capacity(usize::from(count));
        for index in 0..count {
            nodes.push(NodeNamespace::build(index, count, &hub, bridge).await?);
        }
        let switch = match wiring {
            Wiring::Plain => None,
            _ => Some(start_switch(&nodes, &hub).await?),
        };
        let proxies = match (wiring, &switch) {
            (Wiring::Proxied { port }, Some(switch)) => start_proxies(&nodes, switch, port)
                .map_err(|source| NetworkError::Io {
                    what: format!("start a proxy for port {port} of each node"),
                    source,
                })?,
            _ => Vec::new(),
        };
        let namespaces = Self {
            nodes,
            probing: Mutex::new(()),
            switch,
            proxies,
        };
        namespaces.wait_until_open().await?;
        Ok(namespaces)
    }

    pub(super) fn node_count(&self) -> u16 {
        self.nodes.len() as u16
    }

    pub(super) fn switch(&self) -> Option<&PacketSwitch> {
        self.switch.as_ref()
    }

    pub(super) fn proxy(&self, index: u16) -> Option<&ResponseProxy> {
        self.proxies.get(usize::from(index))
    }

    /// Opens a new probe socket on `port` (0 for any) in each node's network, followed by one in the hub.
    pub(super) fn probes(&self, port: u16) -> Result<Vec<Box<dyn Prober>>, NetworkError> {
        let mut probers: Vec<Box<dyn Prober>> = Vec::new();
        for (index, node) in (0..).zip(&self.nodes) {
            let open = || ProbeSocket::on_port(node_address(index), port);
            let opened = inside::inside(node.descriptor.as_fd(), open);
            probers.push(Box::new(
                opened.and_then(|opened| opened).map_err(measuring)?,
            ));
        }
        let hub = ProbeSocket::on_port(hub::HUB_ADDRESS, port);
        probers.push(Box::new(hub.map_err(measuring)?));
        Ok(probers)
    }

    pub(super) fn namespace(&self, index: u16) -> Option<BorrowedFd<'_>> {
        self.nodes
            .get(usize::from(index))
            .map(|node| node.descriptor.as_fd())
    }

    pub(super) async fn set_link(
        &self,
        from: u16,
        to: u16,
        rule: LinkRule,
    ) -> Result<(), NetworkError> {
        let sender = &self.nodes[usize::from(from)];
        sender
            .end
            .set_link(node_address(to), node_mac(to), rule)
            .await
    }

    /// Waits until all links carry packets, including those to the hub, where clients connect from.
    ///
    /// Under load, the bridge can take a while to start forwarding on a new link. If the first packet of a connection
    /// were lost, it would not be retransmitted until a second later.
    async fn wait_until_open(&self) -> Result<(), NetworkError> {
        let hub = ProbeSocket::at(hub::HUB_ADDRESS).map_err(measuring)?;
        let mut probers = self.probers();
        probers.push(&hub);
        let open = Matrix::all_open(self.node_count() + 1);
        let deadline = Instant::now() + OPEN_WITHIN;
        loop {
            let seen = probe(&probers, &open, PROBE_WITHIN)
                .await
                .map_err(measuring)?;
            if seen == open {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(NetworkError::NotOpen {
                    seconds: OPEN_WITHIN.as_secs(),
                    seen,
                });
            }
        }
    }

    pub(super) async fn probe(&self, expected: &Matrix) -> Result<Matrix, NetworkError> {
        let _alone = self.probing.lock().await;
        probe(&self.probers(), expected, PROBE_WITHIN)
            .await
            .map_err(measuring)
    }

    fn probers(&self) -> Vec<&dyn Prober> {
        self.nodes
            .iter()
            .map(|node| node.end.probe() as &dyn Prober)
            .collect()
    }
}

fn measuring(source: io::Error) -> NetworkError {
    NetworkError::Io {
        what: "measure the links".into(),
        source,
    }
}

impl NodeNamespace {
    async fn build(
        index: u16,
        count: u16,
        hub: &Netlink,
        bridge: u32,
    ) -> Result<Self, NetworkError> {
        let name = node_name(index);
        let io = |source| NetworkError::Io {
            what: format!("create the network namespace of {name}"),
            source,
        };
        let descriptor = inside::create().map_err(io)?;
        plug_in(&name, index, descriptor.as_fd(), hub, bridge).await?;
        hub.set_neighbour(bridge, node_address(index), node_mac(index))
            .await?;

        let runtime = tokio::runtime::Handle::current();
        let (end, loopback) = inside::inside(descriptor.as_fd(), || {
            let end = Endpoint::open(&runtime, INTERFACE, node_address(index))?;
            io::Result::Ok((end, interface_index("lo")?))
        })
        .and_then(|namespaces| namespaces)
        .map_err(io)?;

        let (netlink, interface) = (&end.netlink, end.interface);
        netlink.up(loopback).await?;
        netlink.add_address(interface, node_address(index)).await?;
        netlink.up(interface).await?;
        netlink
            .set_neighbour(interface, hub::HUB_ADDRESS, hub::HUB_MAC)
            .await?;
        for other in (0..count).filter(|&other| other != index) {
            netlink
                .set_neighbour(interface, node_address(other), node_mac(other))
                .await?;
        }
        Ok(Self { descriptor, end })
    }
}

/// Connects all nodes and the hub through a packet switch, which takes over the traffic from the veth links.
async fn start_switch(
    nodes: &[NodeNamespace],
    hub: &Netlink,
) -> Result<PacketSwitch, NetworkError> {
    let io = |source| NetworkError::Io {
        what: "connect the nodes to the packet switch".into(),
        source,
    };
    let own = (0..).take(nodes.len()).map(node_address);
    let all: Vec<Ipv4Addr> = own.chain([hub::HUB_ADDRESS]).collect();
    let mut ends = Vec::new();
    for (index, &own) in all.iter().enumerate() {
        let others = all.iter().copied().filter(|&other| other != own);
        let (port, netlink) = match nodes.get(index) {
            Some(node) => {
                let port = inside::inside(node.descriptor.as_fd(), SwitchPort::open);
                (port.and_then(|port| port), &node.end.netlink)
            }
            None => (SwitchPort::open(), hub),
        };
        let connected = port.map_err(io)?.connect(netlink, own, others);
        ends.push((own, connected.await?));
    }
    PacketSwitch::start(ends).map_err(io)
}

/// Starts a proxy for port `public_port` of each node. The switch redirects connections from other nodes to the proxy,
/// while client connections bypass it.
fn start_proxies(
    nodes: &[NodeNamespace],
    switch: &PacketSwitch,
    public_port: u16,
) -> io::Result<Vec<ResponseProxy>> {
    let start = |(index, node): (u16, &NodeNamespace)| {
        let at = |port| SocketAddr::from((node_address(index), port));
        let listener = inside::inside(node.descriptor.as_fd(), || TcpListener::bind(at(0)))??;
        let (namespace, address) = (node.descriptor.try_clone()?, at(public_port));
        let dial = move || inside::inside(namespace.as_fd(), || TcpStream::connect(address))?;
        let proxy = ResponseProxy::start(listener, dial)?;
        let real = proxy.port();
        switch.divert(
            index.into(),
            nodes.len(),
            Diversion {
                asked: public_port,
                real,
            },
        );
        Ok(proxy)
    };
    (0..).zip(nodes).map(start).collect()
}

/// Creates a veth pair with one end on the hub's bridge and the other in the node's namespace.
async fn plug_in(
    name: &str,
    index: u16,
    namespace: BorrowedFd<'_>,
    hub: &Netlink,
    bridge: u32,
) -> Result<(), NetworkError> {
    let inner = LinkUnspec::new_with_name(INTERFACE)
        .address(node_mac(index).to_vec())
        .setns_by_fd(namespace.as_raw_fd())
        .build();
    let cable = LinkVeth::new(format!("kq-{name}"), INTERFACE)
        .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(inner)]))
        .controller(bridge)
        .up()
        .build();
    let request = hub.handle.link().add(cable).execute();
    request
        .await
        .map_err(refused(|| format!("connect {name} to the bridge")))
}
