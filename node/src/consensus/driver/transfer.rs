//! Transfers leadership and reports the outcome.

use std::time::{Duration, Instant};

use super::Driver;
use crate::consensus::RequestRejection;
use crate::consensus::handle::Responder;
use crate::peers;

/// The timeout for a transfer. raft-rs aborts a transfer after one election timeout, and it then takes additional time
/// for the new leader to become known.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(2_000);

/// A requested leadership transfer.
#[derive(Clone, Debug, Default)]
pub struct TransferRequest {
    /// The name and address of the new leader. `None` selects the most up-to-date member.
    pub target: Option<(String, String)>,
    /// Whether to enforce the `max_lag` limit on the target.
    pub gated: bool,
    /// The maximum number of entries by which the target may lag.
    pub max_lag: u64,
    /// Restricts the choice to these members if there is no `target`. Empty means no restriction.
    pub candidates: Vec<String>,
}

/// A transfer in progress.
pub(super) struct Transfer {
    target: u64,
    deadline: Instant,
    responder: Responder<()>,
}

impl Driver {
    pub(super) fn start_transfer(&mut self, request: &TransferRequest, responder: Responder<()>) {
        match self.transfer_target(request) {
            Ok(target) if target == self.node.raft.id => drop(responder.send(Ok(()))),
            Ok(target) => {
                self.node.transfer_leader(target);
                self.transfer = Some(Transfer {
                    target,
                    deadline: Instant::now() + TRANSFER_TIMEOUT,
                    responder,
                });
            }
            Err(text) => drop(responder.send(Err(RequestRejection::Admin(text)))),
        }
    }

    fn transfer_target(&self, request: &TransferRequest) -> Result<u64, &'static str> {
        let raft = &self.node.raft;
        if !self.is_leader() {
            return Err("is not leader");
        }
        if raft.lead_transferee.is_some() || self.transfer.is_some() {
            return Err("leadership transfer is in progress");
        }
        let voters = &self.membership.state.voters;
        let target = match &request.target {
            Some((id, address)) => {
                let raft_id = peers::raft_id(id);
                let known = self.membership.peers.get(&raft_id);
                if !voters.contains(&raft_id) || known.is_none_or(|p| p.address != *address) {
                    return Err("leadership transfer was rejected by raft (target is not a voter)");
                }
                raft_id
            }
            None => {
                let named: Vec<u64> = request
                    .candidates
                    .iter()
                    .map(|id| peers::raft_id(id))
                    .collect();
                voters
                    .iter()
                    .filter(|&&id| id != raft.id)
                    .filter(|id| named.is_empty() || named.contains(id))
                    .filter_map(|&id| Some((raft.prs().get(id)?, id)))
                    .filter(|(progress, _)| progress.recent_active)
                    .max_by_key(|(progress, _)| progress.matched)
                    .map(|(_, id)| id)
                    .ok_or("leadership transfer has no healthy target")?
            }
        };
        let matched = raft
            .prs()
            .get(target)
            .map_or(0, |progress| progress.matched);
        let lag = raft.raft_log.last_index().saturating_sub(matched);
        if request.gated && lag > request.max_lag {
            return Err("leadership transfer target is not caught up");
        }
        Ok(target)
    }

    pub(super) fn finish_transfer(&mut self, now: Instant) {
        let raft = &self.node.raft;
        let Some(transfer) = &self.transfer else {
            return;
        };
        let outcome = if raft.leader_id == transfer.target {
            Ok(())
        } else if (self.is_leader() && raft.lead_transferee.is_none())
            || (!self.is_leader() && raft.leader_id != 0)
            || now >= transfer.deadline
        {
            Err(RequestRejection::Admin("leadership transfer aborted"))
        } else {
            return;
        };
        if let Some(transfer) = self.transfer.take() {
            let _ = transfer.responder.send(outcome);
        }
    }
}
