//! The common part of all partitions: some directed links are cut, and a measured matrix shows
//! exactly those cut.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{LinkRule, Matrix, node_name};

use crate::fault::{Context, Fault};

/// How long opened links may take to carry packets again.
const OPEN_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct Partition {
    cuts: Vec<(u16, u16)>,
    /// The links that were cut so far.
    made: Vec<(u16, u16)>,
}

impl Partition {
    /// A partition that cuts these links.
    pub(super) fn boxed(cuts: Vec<(u16, u16)>) -> Box<dyn Fault> {
        let made = Vec::new();
        Box::new(Self { cuts, made })
    }

    /// The expected links: the cluster's, without this fault's cuts.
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
            self.made.push((from, to));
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
            // On a busy machine a datagram may come late; an open link gets a second chance, a cut
            // one doesn't.
            seen = context
                .cluster
                .probe_matrix()
                .await
                .map_err(|error| error.to_string())?;
        }
        match seen.difference(&wanted) {
            wrong if wrong.is_empty() => Ok(format!("measured: {seen}")),
            wrong => Err(format!(
                "measured: {seen}; not as wanted: {}",
                names(&wrong)
            )),
        }
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        if self.made.is_empty() {
            return Ok("no link was cut".into());
        }
        for &(from, to) in &self.made {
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
                    "measured: {seen}; still not as wanted: {}",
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
