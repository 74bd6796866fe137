//! Delays or drops the responses to one gRPC method, using a proxy in front of each responding node.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{Cluster, ResponseCounts, WithheldResponses};
use keyquake_record::counted;

use super::datagrams::end_names;
use super::fields::Settings;
use crate::fault::{Context, Fault};

/// How long to wait for the first matching response. There may be none until a step sends the request.
const HIT_WITHIN: Duration = Duration::from_secs(10);
/// How long released responses may take to be delivered.
const DELIVERED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct DelayedResponses {
    method: String,
    /// The delay, or `None` to hold responses until the fault is healed.
    delay: Option<Duration>,
    loss: f64,
    /// The affected links, from the responding node to the requesting node.
    links: Vec<(u16, u16)>,
    /// The responding nodes, each with the number of responses that were withheld before this fault.
    baselines: Vec<(u16, u64)>,
}

impl DelayedResponses {
    pub(super) fn new(method: String, settings: &Settings, links: Vec<(u16, u16)>) -> Self {
        let impairment = &settings.impairment;
        Self {
            method,
            delay: (!impairment.hold).then_some(impairment.delay),
            loss: impairment.loss,
            links,
            baselines: Vec::new(),
        }
    }

    /// Returns the counts of responses that this fault has withheld so far, over all links.
    async fn counts(&self, cluster: &Cluster) -> Result<ResponseCounts, String> {
        let mut sum = ResponseCounts {
            goes_on: true,
            ..ResponseCounts::default()
        };
        for &(node, before) in &self.baselines {
            let counts = cluster
                .response_counts(node)
                .await
                .map_err(|error| error.to_string())?;
            sum.withheld += counts.withheld - before;
            sum.waiting += counts.waiting;
            sum.goes_on &= counts.goes_on;
        }
        Ok(sum)
    }
}

#[async_trait]
impl Fault for DelayedResponses {
    fn nodes(&self) -> Vec<u16> {
        let ends = self.links.iter().flat_map(|&(from, to)| [from, to]);
        let mut nodes: Vec<_> = ends.collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let cluster = context.cluster;
        for node in self.nodes() {
            let mut from = Vec::new();
            for (_, asker) in self
                .links
                .iter()
                .filter(|(responder, _)| *responder == node)
            {
                let asker = cluster.spec(*asker).await.map_err(|e| e.to_string())?;
                from.push(asker.addresses.ip);
            }
            if from.is_empty() {
                continue;
            }
            let before = cluster
                .response_counts(node)
                .await
                .map_err(|error| error.to_string())?
                .withheld;
            self.baselines.push((node, before));
            let responder = WithheldResponses {
                method: self.method.clone(),
                from,
                delay: self.delay,
                loss: self.loss,
            };
            let withheld = cluster.withhold_responses(node, Some(responder)).await;
            withheld.map_err(|error| error.to_string())?;
        }
        let names = end_names(&self.links, cluster.clients());
        Ok(format!(
            "a proxy is withholding responses to {} on {names}",
            self.method
        ))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let deadline = Instant::now() + HIT_WITHIN;
        loop {
            let counts = self.counts(context.cluster).await?;
            let ResponseCounts {
                withheld, goes_on, ..
            } = counts;
            if !goes_on {
                return Err(format!(
                    "the proxy withheld {}, but is no longer withholding any",
                    counted(withheld, "response")
                ));
            }
            if withheld > 0 {
                return Ok(format!("{} withheld", counted(withheld, "response")));
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "waited {} s, but no response to {} was sent over the affected links",
                    HIT_WITHIN.as_secs(),
                    self.method
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        for &(node, _) in &self.baselines {
            let released = context.cluster.withhold_responses(node, None).await;
            released.map_err(|error| error.to_string())?;
        }
        let deadline = Instant::now() + DELIVERED_WITHIN;
        loop {
            let counts = self.counts(context.cluster).await?;
            let ResponseCounts {
                withheld, waiting, ..
            } = counts;
            match waiting {
                0 => {
                    return Ok(format!("all withheld responses ({withheld}) were released"));
                }
                _ if Instant::now() > deadline => {
                    return Err(format!("withheld responses still queued: {waiting}"));
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}
