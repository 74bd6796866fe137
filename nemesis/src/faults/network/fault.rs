//! Impairs links, verifies the impairment with probes, and restores the links.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{Affected, Cluster, Impairment, LinkCounts, LinkProbes, NodeSpec};
use keyquake_record::LinkFacts;
use toml::Value;

use super::datagrams::end_names;
use super::fields::{Settings, proxied_port};
use super::healed::{verify_open, verify_released};
use super::proof::Proof;
use crate::fault::{Context, Fault};
use crate::planned::PlannedFault;

/// How long to wait for a packet on the selected port before reporting the port as unused.
const USED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct ImpairedLinks {
    settings: Settings,
    links: Vec<(u16, u16)>,
    cluster_size: u16,
    /// The links that have been impaired so far.
    impaired: Vec<(u16, u16)>,
    /// Whether the last check confirmed the impairment.
    is_shown: bool,
    probes: Option<LinkProbes>,
}

impl ImpairedLinks {
    pub(super) fn new(settings: Settings, links: Vec<(u16, u16)>, cluster_size: u16) -> Self {
        Self {
            settings,
            links,
            cluster_size,
            impaired: Vec::new(),
            is_shown: false,
            probes: None,
        }
    }

    fn proof(&self) -> Proof<'_> {
        Proof {
            links: &self.links,
            impairment: &self.settings.impairment,
            clients: self.cluster_size,
        }
    }

    /// Returns how many of the nodes' packets (excluding probes) have been affected so far.
    fn counts(&self, cluster: &Cluster) -> Result<LinkCounts, String> {
        let mut sum = LinkCounts::default();
        for &link in &self.impaired {
            let counts = cluster
                .link_counts(link)
                .map_err(|e| e.to_string())?
                .unwrap_or_default();
            sum.hit += counts.hit;
            sum.lost += counts.lost;
            sum.reset += counts.reset;
        }
        Ok(sum)
    }

    /// Waits until the nodes send a packet on the selected port. Without such traffic, the fault has no effect.
    async fn uses_port(&self, cluster: &Cluster) -> Result<(), String> {
        let Some(port) = &self.settings.port else {
            return Ok(());
        };
        let deadline = Instant::now() + USED_WITHIN;
        while self.counts(cluster)?.hit == 0 {
            if Instant::now() > deadline {
                let seconds = USED_WITHIN.as_secs();
                return Err(format!(
                    "the nodes sent no packet on port `{port}` over the affected links within {seconds} s"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Fault for ImpairedLinks {
    fn nodes(&self) -> Vec<u16> {
        let ends = self.links.iter().flat_map(|&(from, to)| [from, to]);
        let mut nodes: Vec<_> = ends.filter(|&end| end < self.cluster_size).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn impaired(&self) -> Option<LinkFacts> {
        let links = self.links.iter().copied();
        let (between_nodes, others): (Vec<_>, Vec<_>) =
            links.partition(|&(from, to)| from.max(to) < self.cluster_size);
        let plain_hold = Impairment {
            hold: true,
            ..Impairment::default()
        };
        Some(LinkFacts {
            between_nodes,
            with_clients: others.iter().map(|&(from, to)| from.min(to)).collect(),
            blocks_all: self.settings.port.is_none() && self.settings.impairment == plain_hold,
        })
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let cluster = context.cluster;
        let port = match &self.settings.port {
            None => 0,
            Some(name) => {
                let node = cluster.spec(0).await.map_err(|e| e.to_string())?;
                port_of(&node, name)?
            }
        };
        let impairment = Impairment {
            port: (port != 0).then_some(port),
            ..self.settings.impairment.clone()
        };
        let mut probes = cluster.link_probes(port).await.map_err(|e| e.to_string())?;
        if impairment.affected == Affected::Established {
            verify_open(&mut probes, &[], &impairment).await?;
        }
        self.probes = Some(probes);
        for &link in &self.links {
            let impaired = cluster.impair_link(link, Some(impairment.clone()));
            impaired.map_err(|error| error.to_string())?;
            self.impaired.push(link);
        }
        let names = end_names(&self.links, self.cluster_size);
        Ok(format!("keyquake's packet switch is impairing {names}"))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut probes = self.probes.take().ok_or("no link is impaired")?;
        let shown = self.proof().show(&mut probes).await;
        self.probes = Some(probes);
        self.is_shown = shown.is_ok();
        let shown = shown?;
        self.uses_port(context.cluster).await?;
        Ok(shown)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let Some(probes) = self.probes.as_mut().filter(|_| !self.impaired.is_empty()) else {
            return Ok("no link was impaired".into());
        };
        probes.start();
        let counts = self.counts(context.cluster)?;
        for &link in &self.impaired {
            let opened = context.cluster.impair_link(link, None);
            opened.map_err(|error| error.to_string())?;
        }
        let Impairment { hold, flap, .. } = self.settings.impairment;
        let mut seen = String::new();
        if let Some(probes) = self.probes.as_mut() {
            if hold && flap.is_none() && self.is_shown {
                seen = verify_released(probes, &self.links, self.cluster_size).await? + "; ";
            }
            seen += &verify_open(probes, &self.links, &self.settings.impairment).await?;
        }
        let LinkCounts { hit, lost, reset } = counts;
        let mut text = format!("{seen}; node packets affected: {hit}, lost: {lost}");
        if reset > 0 {
            text += &format!(", reset: {reset}");
        }
        Ok(text)
    }
}

/// Looks up one of the store's ports by name, and returns its port number.
pub fn port_of(node: &NodeSpec, name: &str) -> Result<u16, String> {
    let ports = &node.addresses.ports;
    ports.get(name).copied().ok_or_else(|| {
        let known: Vec<_> = ports.keys().map(String::as_str).collect();
        let known = known.join(", ");
        format!("the store has no port `{name}`; available ports: {known}")
    })
}

/// Rejects a fault on a port that the store's nodes don't have.
pub fn check_port(planned: &PlannedFault, node: &NodeSpec) -> Result<(), String> {
    let port = planned
        .details
        .get("port")
        .and_then(Value::as_str)
        .or(proxied_port(planned))
        .filter(|_| planned.kind.needs_switch);
    port.map_or(Ok(()), |name| port_of(node, name).map(drop))
}
