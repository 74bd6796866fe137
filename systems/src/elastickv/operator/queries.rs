//! The queries that poll nodes for triggers and evidence: keys, capability, leader and log progress.

use std::fmt::Display;
use std::time::Duration;

use keyquake_operator::Progress;

use super::StoreOperator;
use crate::elastickv::encryption::QueryClient;

const NOTHING: &str = "none";

/// The timeout for a node to report its applied index.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

impl StoreOperator {
    pub(super) fn query_client(&self, node: u16) -> Result<&QueryClient, String> {
        let queries = self
            .queries
            .get(usize::from(node))
            .ok_or_else(|| format!("there is no node with index {node}"))?;
        queries.as_ref().map_err(Clone::clone)
    }

    pub(super) async fn run_query(&self, node: u16, query: &str) -> Result<String, String> {
        let node = self.query_client(node)?;
        Ok(match query {
            "capable" => {
                let capability = node.capability().await?;
                text_of(capability.map(|capability| capability.encryption_capable))
            }
            "leader" => {
                let view = node.raft_view().await?;
                let leader = view.map(|view| view.leader_id).unwrap_or_default();
                if leader.is_empty() {
                    // During an election, a node knows neither the old nor the new leader.
                    return Err("the node reports no leader".to_owned());
                }
                leader
            }
            _ => {
                let state = node.sidecar_state().await?;
                match query {
                    "active-storage-key" => text_of(state.map(|state| state.active_storage_id)),
                    "active-raft-key" => text_of(state.map(|state| state.active_raft_id)),
                    "storage-cutover" => text_of(state.map(|state| state.storage_envelope_active)),
                    "raft-cutover" => text_of(state.map(|state| state.raft_envelope_cutover_index)),
                    _ => return Err(format!("unknown query `{query}`")),
                }
            }
        })
    }

    pub(super) async fn progress_of(&self, node: u16) -> Result<Progress, String> {
        let request = tokio::time::timeout(PROGRESS_TIMEOUT, self.query_client(node)?.raft_view());
        let view = request
            .await
            .map_err(|_| "the request timed out".to_owned())??;
        let view = view.ok_or_else(|| "the node does not report its log status".to_owned())?;
        Ok(Progress {
            leads: view.leads(),
            last_log: view.last_log_index,
            applied: view.applied_index,
            snapshot: view.last_snapshot_index,
        })
    }
}

fn text_of(value: Option<impl Display>) -> String {
    value.map_or_else(|| NOTHING.to_owned(), |value| value.to_string())
}
