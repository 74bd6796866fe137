//! Connects a node to the packet switch, which then carries its packets instead of the veth link.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;

use lossy_switch::open_device;

use super::NetworkError;
use super::netlink::{Netlink, interface_index};

/// The name of the device in the node's network.
const DEVICE: &str = "kq-switch";

/// A TUN device whose other end belongs to the switch.
pub(super) struct SwitchPort {
    interface: u32,
    descriptor: OwnedFd,
}

impl SwitchPort {
    /// Creates the device in the network of the calling thread.
    pub(super) fn open() -> io::Result<Self> {
        Self::named(DEVICE)
    }

    fn named(name: &str) -> io::Result<Self> {
        let descriptor = open_device(name)?;
        Ok(Self {
            interface: interface_index(name)?,
            descriptor,
        })
    }

    /// Routes all packets for `others` through the switch. Returns the switch's end of the device.
    pub(super) async fn connect(
        self,
        netlink: &Netlink,
        own: Ipv4Addr,
        others: impl IntoIterator<Item = Ipv4Addr>,
    ) -> Result<OwnedFd, NetworkError> {
        netlink.up(self.interface).await?;
        for other in others {
            netlink.add_route(self.interface, other, own).await?;
        }
        Ok(self.descriptor)
    }
}

/// Creates a device through which the calling thread's network, in which keyquake has the address `own`, reaches
/// `nodes`. Returns the switch's end. Closing it removes the device and its routes.
///
/// That network may be the host's, so the name of the device is derived from the address, which is unique there.
pub async fn switch_device_for_clients(
    own: Ipv4Addr,
    nodes: &[Ipv4Addr],
) -> Result<OwnedFd, NetworkError> {
    let failed = |source| NetworkError::Io {
        what: "create a packet switch device for the clients".into(),
        source,
    };
    let netlink = Netlink::open(&tokio::runtime::Handle::current()).map_err(failed)?;
    let port = SwitchPort::named(&format!("kq-{:08x}", u32::from(own))).map_err(failed)?;
    // Docker masquerades packets that leave its subnet through another device, using the address of that device.
    netlink.add_subnet(port.interface, own, 32).await?;
    port.connect(&netlink, own, nodes.iter().copied()).await
}
