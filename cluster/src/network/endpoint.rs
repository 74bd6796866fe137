//! A node's network endpoint. For a process, keyquake opens the endpoint in the node's namespace. For a container, the
//! agent opens it.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

use super::netlink::{Mac, Netlink, interface_index};
use super::probe::ProbeSocket;
use super::switched::SwitchPort;
use super::{LinkRule, NetworkError};

/// A locally administered MAC address that is never assigned to an interface.
const UNUSED_MAC: Mac = [0x02, 0x6b, 0x71, 0xde, 0xad, 0x00];

/// A node's interface, neighbour table and probe socket. It stays bound to the network namespace in which it was
/// opened, regardless of which thread uses it.
pub struct Endpoint {
    pub(super) netlink: Netlink,
    pub(super) interface: u32,
    ip: Ipv4Addr,
    probe: ProbeSocket,
}

impl Endpoint {
    /// Opens the endpoint for `interface` in the network namespace of the calling thread. The background task is
    /// spawned on `runtime`, which may belong to another thread.
    pub fn open(
        runtime: &tokio::runtime::Handle,
        interface: &str,
        ip: Ipv4Addr,
    ) -> io::Result<Self> {
        Ok(Self {
            netlink: Netlink::open(runtime)?,
            interface: interface_index(interface)?,
            ip,
            probe: ProbeSocket::at(ip)?,
        })
    }

    pub fn probe(&self) -> &ProbeSocket {
        &self.probe
    }

    /// Creates a packet switch device and routes all packets for `others` through it. The calling thread must be in
    /// the node's network namespace.
    pub async fn switch_device(&self, others: &[Ipv4Addr]) -> Result<OwnedFd, NetworkError> {
        let port = SwitchPort::open().map_err(|source| NetworkError::Io {
            what: "create a packet switch device".into(),
            source,
        })?;
        let others = others.iter().copied();
        port.connect(&self.netlink, self.ip, others).await
    }

    /// Opens or cuts the link to a neighbour by setting the neighbour table entry to the real MAC address or to an
    /// unused one, respectively.
    pub async fn set_link(
        &self,
        to: Ipv4Addr,
        mac: Mac,
        rule: LinkRule,
    ) -> Result<(), NetworkError> {
        let mac = match rule {
            LinkRule::Open => mac,
            LinkRule::Cut => UNUSED_MAC,
        };
        self.netlink.set_neighbour(self.interface, to, mac).await
    }
}
