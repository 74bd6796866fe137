//! Link impairments that drop, delay or hold packets. They require a network with a packet switch.
//!
//! The clients together count as one additional link endpoint, whose index follows those of the nodes.

use lossy_switch::{Impairment, LinkCounts};

use super::{Cluster, ClusterError};
use crate::network::LinkProbes;
use crate::responses::{ResponseCounts, WithheldResponses};

impl Cluster {
    /// Returns the endpoint index that represents the clients.
    pub fn clients(&self) -> u16 {
        self.node_count()
    }

    /// Impairs one direction of a link. `None` clears the impairment and immediately delivers held packets in order.
    pub fn impair_link(
        &self,
        link: (u16, u16),
        impairment: Option<Impairment>,
    ) -> Result<(), ClusterError> {
        let (switch, link) = self.network.switched(link)?;
        switch.impair(link, impairment);
        Ok(())
    }

    /// Returns the packet counts of a link since it was impaired, or `None` if it is not impaired.
    pub fn link_counts(&self, link: (u16, u16)) -> Result<Option<LinkCounts>, ClusterError> {
        let (switch, link) = self.network.switched(link)?;
        Ok(switch.counts(link))
    }

    /// Withholds a node's responses to other nodes. `None` stops withholding and delivers the waiting responses.
    /// Requires a network with proxies.
    pub async fn withhold_responses(
        &self,
        node: u16,
        withheld: Option<WithheldResponses>,
    ) -> Result<(), ClusterError> {
        Ok(self.network.withhold_responses(node, withheld).await?)
    }

    /// Returns counts of the node's responses that have been withheld so far.
    pub async fn response_counts(&self, node: u16) -> Result<ResponseCounts, ClusterError> {
        Ok(self.network.response_counts(node).await?)
    }

    /// Opens new probe sockets at all endpoints. They bind to `port`, or to any free port if it is 0.
    pub async fn link_probes(&self, port: u16) -> Result<LinkProbes, ClusterError> {
        Ok(self.network.link_probes(port).await?)
    }
}
