//! Operations on networks with a packet switch, which can impair links and withhold individual responses.

use lossy_switch::PacketSwitch;

use super::{LinkProbes, Network, NetworkError};
use crate::responses::{ResponseCounts, ResponseProxy, WithheldResponses};
use crate::spec::node_name;

impl Network {
    /// Returns the packet switch, and the given link as a pair of switch endpoints. The endpoint of keyquake itself is
    /// numbered after those of the nodes.
    pub fn switched(
        &self,
        (from, to): (u16, u16),
    ) -> Result<(&PacketSwitch, (usize, usize)), NetworkError> {
        let link = (usize::from(from), usize::from(to));
        let switch = self
            .switch()
            .filter(|switch| from != to && link.0.max(link.1) < switch.ends());
        let name = |end| {
            if end == self.node_count() {
                "the clients".to_owned()
            } else {
                node_name(end)
            }
        };
        let found = switch.map(|switch| (switch, link));
        found.ok_or_else(|| NetworkError::NoSwitch {
            from: name(from),
            to: name(to),
        })
    }

    /// Opens new probe sockets at all endpoints of the switch. They bind to `port`, or to any free port if it is 0.
    pub async fn link_probes(&self, port: u16) -> Result<LinkProbes, NetworkError> {
        let probers = match self {
            Network::Namespaces(namespaces) => namespaces.probes(port)?,
            Network::Containers(links) => links.probes(port).await?,
            Network::Loopback { why, .. } => {
                return Err(NetworkError::Unsupported {
                    what: "measure the links",
                    why: why.clone(),
                });
            }
        };
        Ok(LinkProbes::new(probers))
    }

    pub(super) fn switch(&self) -> Option<&PacketSwitch> {
        match self {
            Network::Namespaces(namespaces) => namespaces.switch(),
            Network::Containers(links) => links.switch(),
            Network::Loopback { .. } => None,
        }
    }

    /// Withholds a node's responses to other nodes from now on. `None` stops withholding and delivers the waiting
    /// responses.
    pub async fn withhold_responses(
        &self,
        index: u16,
        withheld: Option<WithheldResponses>,
    ) -> Result<(), NetworkError> {
        match self {
            Network::Containers(links) => links.withhold_responses(index, withheld).await,
            _ => {
                self.proxy(index)?.withhold(withheld);
                Ok(())
            }
        }
    }

    /// Returns counts of the node's responses that have been withheld so far.
    pub async fn response_counts(&self, index: u16) -> Result<ResponseCounts, NetworkError> {
        match self {
            Network::Containers(links) => links.response_counts(index).await,
            _ => Ok(self.proxy(index)?.counts()),
        }
    }

    fn proxy(&self, index: u16) -> Result<&ResponseProxy, NetworkError> {
        let proxy = match self {
            Network::Namespaces(namespaces) => namespaces.proxy(index),
            Network::Containers(_) | Network::Loopback { .. } => None,
        };
        proxy.ok_or_else(|| NetworkError::NoProxy(node_name(index)))
    }
}
