//! The netlink requests with which keyquake configures interfaces, routes and neighbours.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use rtnetlink::packet_route::neighbour::NeighbourState;
use rtnetlink::packet_route::route::{RouteAttribute, RouteMetric, RouteScope};
use rtnetlink::{Handle, LinkUnspec, NeighbourMessageBuilder, RouteMessageBuilder};
use tokio::task::AbortHandle;

use super::NetworkError;

pub type Mac = [u8; 6];

/// A netlink socket in one namespace, together with the task that reads from it.
pub(super) struct Netlink {
    pub(super) handle: Handle,
    reader: AbortHandle,
}

impl Netlink {
    /// Opens a socket in the namespace of the calling thread. The reader task is spawned on `runtime`, which may
    /// belong to another thread.
    pub(super) fn open(runtime: &tokio::runtime::Handle) -> io::Result<Self> {
        let _context = runtime.enter();
        let (connection, handle, _) = rtnetlink::new_connection()?;
        Ok(Self {
            handle,
            reader: runtime.spawn(connection).abort_handle(),
        })
    }

    pub(super) async fn add_address(
        &self,
        index: u32,
        address: Ipv4Addr,
    ) -> Result<(), NetworkError> {
        self.add_subnet(index, address, 24).await
    }

    /// Adds an address with a prefix of `bits` bits.
    pub(super) async fn add_subnet(
        &self,
        index: u32,
        address: Ipv4Addr,
        bits: u8,
    ) -> Result<(), NetworkError> {
        let request = self
            .handle
            .address()
            .add_ip(index, IpAddr::V4(address), bits);
        request
            .execute()
            .await
            .map_err(refused(|| format!("add the address {address}")))
    }

    pub(super) async fn up(&self, index: u32) -> Result<(), NetworkError> {
        let request = self
            .handle
            .link()
            .set(LinkUnspec::new_with_ifindex(index).up().build());
        request
            .execute()
            .await
            .map_err(refused(|| format!("enable interface {index}")))
    }

    /// Routes packets for `to` over an interface of the packet switch, with `own` as their source address.
    ///
    /// Connections on this route use Reno instead of the host's congestion control. BBR would keep sending at a link's
    /// limited bandwidth for seconds after the limit is lifted, so the store would appear not to recover.
    pub(super) async fn add_route(
        &self,
        index: u32,
        to: Ipv4Addr,
        own: Ipv4Addr,
    ) -> Result<(), NetworkError> {
        let mut route = RouteMessageBuilder::<Ipv4Addr>::new_static()
            .destination_prefix(to, 32)
            .output_interface(index)
            .pref_source(own)
            .scope(RouteScope::Link)
            .build();
        let reno = RouteMetric::CcAlgo("reno".to_owned());
        route.attributes.push(RouteAttribute::Metrics(vec![reno]));
        let request = self.handle.route().add(route);
        request
            .execute()
            .await
            .map_err(refused(|| format!("add the route to {to}")))
    }

    /// Adds a permanent neighbour entry, which the kernel never replaces with an address that it learns from traffic.
    pub(super) async fn set_neighbour(
        &self,
        index: u32,
        address: Ipv4Addr,
        mac: Mac,
    ) -> Result<(), NetworkError> {
        let neighbour = NeighbourMessageBuilder::new()
            .ifindex(index)
            .destination(IpAddr::V4(address))
            .link_layer_address(&mac)
            .state(NeighbourState::Permanent)
            .build();
        let request = self.handle.neighbour().replace(neighbour);
        request
            .execute()
            .await
            .map_err(refused(|| format!("set the neighbour entry for {address}")))
    }
}

impl Drop for Netlink {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// Converts a netlink error into a [`NetworkError`]. The closure describes the action that failed.
pub(super) fn refused(
    what: impl FnOnce() -> String,
) -> impl FnOnce(rtnetlink::Error) -> NetworkError {
    |error| {
        let source = match error {
            rtnetlink::Error::NetlinkError(message) => message.to_io(),
            other => io::Error::other(other.to_string()),
        };
        NetworkError::Io {
            what: what(),
            source,
        }
    }
}

/// Returns the index of an interface in the namespace of the calling thread.
pub(super) fn interface_index(name: &str) -> io::Result<u32> {
    Ok(nix::net::if_::if_nametoindex(name)?)
}
