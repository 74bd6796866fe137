//! The logic shared by all partitions: cuts a set of directed links, and verifies with probes that exactly those
//! links are cut.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{LinkRule, Matrix, node_name};

use crate::fault::{Context, Fault};

/// How long reopened links may take to carry packets again.
const OPEN_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct Partition {
    cuts: Vec<(u16, u16)>,
    /// The links that have been cut so far.
    cut_links: Vec<(u16, u16)>,
}

impl Partition {
    /// Returns a partition that cuts these links.
    pub(super) fn boxed(cuts: Vec<(u16, u16)>) -> Box<dyn Fault> {
        let cut_links = Vec::new();
        Box::new(Self { cuts, cut_links })
    }

    /// Returns the expected connectivity: the cluster's current links minus this fault's cuts.
    fn wanted(&self, context: &Context<'_>) -> Matrix {
        let mut wanted = context.cluster.links();
        for &(from, to) in &self.cuts {
            wanted.set(from, to, false);
        }
        wanted
    }
}

#[async_trait]
impl Fault for Partition {
    fn nodes(&self) -> Vec<u16> {
        let mut nodes = self
            .cuts
            .iter()
            .flat_map(|&(from, to)| [from, to])
            .collect::<Vec<_>>();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn cuts(&self) -> Vec<(u16, u16)> {
        self.cuts.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        for &(from, to) in &self.cuts {
            let cut = context.cluster.set_link(from, to, LinkRule::Cut).await;
            cut.map_err(|error| error.to_string())?;
            self.cut_links.push((from, to));
        }
        Ok(format!("cut {}", names(&self.cuts)))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let wanted = self.wanted(context);
        let mut seen = context
            .cluster
            .probe_matrix()
            .await
            .map_err(|error| error.to_string())?;
        if seen
            .difference(&wanted)
            .iter()
            .any(|&(from, to)| wanted.is_open(from, to))
        {
            // A datagram may arrive late on a busy host, so probe again if an open link appears cut. A cut link that
            // appears open is a definite failure, and does not cause another probe.
            seen = context
                .cluster
                .probe_matrix()
                .await
                .map_err(|error| error.to_string())?;
        }
        match seen.difference(&wanted) {
            wrong if wrong.is_empty() => Ok(format!("measured: {seen}")),
            wrong => Err(format!(
                "measured: {seen}; links in the wrong state: {}",
                names(&wrong)
            )),
        }
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        if self.cut_links.is_empty() {
            return Ok("no link was cut".into());
        }
        for &(from, to) in &self.cut_links {
            let opened = context.cluster.set_link(from, to, LinkRule::Open).await;
            opened.map_err(|error| error.to_string())?;
        }
        let deadline = Instant::now() + OPEN_WITHIN;
        loop {
            let wanted = context.cluster.links();
            let seen = context
                .cluster
                .probe_matrix()
                .await
                .map_err(|error| error.to_string())?;
            if seen == wanted {
                return Ok(format!("measured: {seen}"));
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "measured: {seen}; links still in the wrong state: {}",
                    names(&seen.difference(&wanted))
                ));
            }
        }
    }
}

pub(super) fn both_ways((one, other): (u16, u16)) -> [(u16, u16); 2] {
    [(one, other), (other, one)]
}

fn names(links: &[(u16, u16)]) -> String {
    let name = |&(from, to): &(u16, u16)| format!("{}→{}", node_name(from), node_name(to));
    links.iter().map(name).collect::<Vec<_>>().join(", ")
}
