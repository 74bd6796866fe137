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
        let descriptor = open_device(DEVICE)?;
        Ok(Self {
            interface: interface_index(DEVICE)?,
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
