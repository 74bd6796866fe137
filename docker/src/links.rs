//! Cuts and measures the links between containers through their agents.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{
    Diversion, LinkRule, Links, Matrix, NetworkError, PacketSwitch, ProbeSocket, Prober,
    ResponseCounts, Wiring, WithheldResponses, node_name, probe,
};
use tokio::sync::Mutex;

use crate::agent::Agent;
use crate::helper::Helper;

/// The timeout for measuring reachability between all nodes. This is longer than for namespaces because agents are
/// separate processes that have to wait for a CPU on a busy host.
const PROBE_WITHIN: Duration = Duration::from_secs(1);
/// The timeout for new links to start carrying packets.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

pub(crate) struct ContainerLinks {
    agents: Vec<Agent>,
    addresses: Vec<Ipv4Addr>,
    /// Serializes measurements, which share the probe sockets.
    probing: Mutex<()>,
    /// Carries all packets between the nodes. Present only if links can be impaired.
    switch: Option<PacketSwitch>,
    /// keyquake's own address.
    suite: Ipv4Addr,
}

impl ContainerLinks {
    /// Adds a permanent entry for every node to the neighbour tables of all other nodes, so that ARP cannot heal a cut.
    /// Then waits until all links carry packets and keyquake can reach the nodes from its address, `suite`.
    ///
    /// With a `helper`, the clients' packets also pass through the packet switch.
    pub(crate) async fn open(
        agents: Vec<Agent>,
        addresses: Vec<Ipv4Addr>,
        suite: Ipv4Addr,
        wiring: Wiring,
        helper: Option<Arc<Helper>>,
    ) -> Result<Self, NetworkError> {
        let mut links = Self {
            agents,
            addresses,
            probing: Mutex::new(()),
            switch: None,
            suite,
        };
        for (from, to) in Matrix::all_open(links.node_count()).pairs() {
            links.set_link(from, to, LinkRule::Open).await?;
        }
        if wiring != Wiring::Plain {
            links.switch = Some(links.start_switch(wiring, helper).await?);
        }
        links.wait_until_open().await?;
        Ok(links)
    }

    /// Connects the nodes through a packet switch, which takes over the traffic from the engine's bridge.
    async fn start_switch(
        &self,
        wiring: Wiring,
        helper: Option<Arc<Helper>>,
    ) -> Result<PacketSwitch, NetworkError> {
        let io = |source| NetworkError::Io {
            what: "connect the containers to the packet switch".into(),
            source,
        };
        let mut ends = Vec::new();
        for (agent, &own) in self.agents.iter().zip(&self.addresses) {
            let others = self
                .addresses
                .iter()
                .copied()
                .filter(|&other| other != own)
                .chain(helper.as_ref().map(|_| self.suite))
                .collect();
            let device = agent.switch_device(others).await;
            ends.push((own, device.map_err(io)?));
        }
        if let Some(helper) = helper {
            let (own, nodes) = (self.suite, self.addresses.clone());
            let device =
                tokio::task::spawn_blocking(move || helper.switch_device(own, nodes)).await;
            ends.push((
                own,
                device
                    .unwrap_or_else(|error| Err(error.into()))
                    .map_err(io)?,
            ));
        }
        let switch = PacketSwitch::start(ends).map_err(io)?;
        if let Wiring::Proxied { port } = wiring {
            for (end, agent) in self.agents.iter().enumerate() {
                let real = agent.start_proxy(port).await.map_err(io)?;
                switch.divert(end, self.agents.len(), Diversion { asked: port, real });
            }
        }
        Ok(switch)
    }

    fn agent(&self, index: u16) -> Result<&Agent, NetworkError> {
        let nodes = self.node_count();
        let agent = self.agents.get(usize::from(index));
        agent.ok_or(NetworkError::NoSuchNode { index, nodes })
    }

    async fn wait_until_open(&self) -> Result<(), NetworkError> {
        let own = ProbeSocket::at(self.suite).map_err(measuring)?;
        let mut probers = self.probers();
        probers.push(&own);
        let nodes = self.node_count();
        let mut needed = Matrix::all_open(nodes + 1);
        // Don't require that packets from the nodes reach the host. A firewall may block them, and keyquake does not
        // need that direction.
        for node in 0..nodes {
            needed.set(node, nodes, false);
        }
        let deadline = Instant::now() + OPEN_WITHIN;
        loop {
            let seen = probe(&probers, &needed, PROBE_WITHIN)
                .await
                .map_err(measuring)?;
            let missing = needed
                .pairs()
                .any(|(from, to)| needed.is_open(from, to) && !seen.is_open(from, to));
            if !missing {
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

    fn probers(&self) -> Vec<&dyn Prober> {
        self.agents
            .iter()
            .map(|agent| &agent.probe as &dyn Prober)
            .collect()
    }
}

#[async_trait]
impl Links for ContainerLinks {
    fn node_count(&self) -> u16 {
        self.agents.len() as u16
    }

    async fn set_link(&self, from: u16, to: u16, rule: LinkRule) -> Result<(), NetworkError> {
        let nodes = self.node_count();
        let at = |index: u16| {
            let position = usize::from(index);
            let node = self.agents.get(position).zip(self.addresses.get(position));
            node.ok_or(NetworkError::NoSuchNode { index, nodes })
        };
        let ((sender, _), (receiver, address)) = (at(from)?, at(to)?);
        let set = sender.set_link(*address, receiver.mac, rule).await;
        set.map_err(|source| NetworkError::Io {
            what: format!(
                "cut or open the link from {} to {}",
                node_name(from),
                node_name(to)
            ),
            source,
        })
    }

    async fn probe(&self, expected: &Matrix) -> Result<Matrix, NetworkError> {
        let _alone = self.probing.lock().await;
        probe(&self.probers(), expected, PROBE_WITHIN)
            .await
            .map_err(measuring)
    }

    fn switch(&self) -> Option<&PacketSwitch> {
        self.switch.as_ref()
    }

    async fn withhold_responses(
        &self,
        index: u16,
        selection: Option<WithheldResponses>,
    ) -> Result<(), NetworkError> {
        let withheld = self.agent(index)?.withhold(selection).await;
        withheld.map_err(withholding)
    }

    async fn response_counts(&self, index: u16) -> Result<ResponseCounts, NetworkError> {
        self.agent(index)?.withheld().await.map_err(withholding)
    }

    async fn probes(&self, port: u16) -> Result<Vec<Box<dyn Prober>>, NetworkError> {
        let mut probers: Vec<Box<dyn Prober>> = Vec::new();
        for agent in &self.agents {
            let opened = agent.open_probe(port).await;
            probers.push(Box::new(opened.map_err(measuring)?));
        }
        if self
            .switch()
            .is_some_and(|switch| switch.ends() > probers.len())
        {
            let own = ProbeSocket::on_port(self.suite, port);
            probers.push(Box::new(own.map_err(measuring)?));
        }
        Ok(probers)
    }
}

fn measuring(source: io::Error) -> NetworkError {
    NetworkError::Io {
        what: "measure the links".into(),
        source,
    }
}

fn withholding(source: io::Error) -> NetworkError {
    NetworkError::Io {
        what: "withhold responses".into(),
        source,
    }
}
