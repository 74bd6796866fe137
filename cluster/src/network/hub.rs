//! The hub is keyquake's own network namespace, with one bridge that connects all nodes. A bridge on the host would be
//! subject to the host's firewall, in which Docker's rules drop forwarded packets. The hub has no firewall.

use std::net::Ipv4Addr;

use rtnetlink::{LinkBridge, LinkVeth};

use super::NetworkError;
use super::netlink::{Mac, Netlink, interface_index, refused};

/// keyquake's own address, from which clients connect.
pub(super) const HUB_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);
/// The MAC address of the hub's bridge. Bytes 2 and 3 spell "kq".
pub(super) const HUB_MAC: Mac = [0x02, 0x6b, 0x71, 0, 0, 0xfe];
pub(super) const BRIDGE: &str = "kq0";

/// Sets up loopback, the bridge and its address in the namespace of the calling thread.
pub(super) async fn build() -> Result<(), NetworkError> {
    let netlink = open()?;
    netlink.up(index_of("lo")?).await?;
    let bridge = LinkBridge::new(BRIDGE)
        .address(HUB_MAC.to_vec())
        .up()
        .build();
    let request = netlink.handle.link().add(bridge);
    request
        .execute()
        .await
        .map_err(refused(|| format!("create the bridge {BRIDGE}")))?;
    netlink.add_address(index_of(BRIDGE)?, HUB_ADDRESS).await
}

/// Runs [`build`] and also creates a veth pair, to test that the kernel supports everything that nodes need.
pub(super) async fn try_build() -> Result<(), NetworkError> {
    build().await?;
    let pair = LinkVeth::new("kq-try", "kq-try-peer").build();
    let netlink = open()?;
    let request = netlink.handle.link().add(pair).execute();
    request
        .await
        .map_err(refused(|| "create a veth pair".into()))
}

pub(super) fn open() -> Result<Netlink, NetworkError> {
    Netlink::open(&tokio::runtime::Handle::current()).map_err(|source| NetworkError::Io {
        what: "open a netlink socket".into(),
        source,
    })
}

pub(super) fn index_of(name: &str) -> Result<u32, NetworkError> {
    interface_index(name).map_err(|source| NetworkError::Io {
        what: format!("find the interface {name}"),
        source,
    })
}
