//! The leader's side of `rewrap-deks`, the rewrite job and `retire-dek`. Each of them requires every voter and learner
//! to be reachable and to run release 9.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

use super::{EncryptionService, NOT_BOOTSTRAPPED, capability};
use crate::bugs::{self, Bug};
use crate::encryption::{Acceptance, KeyEntry, Purpose, State, UnwrapError, check_retirement};
use crate::peers::Peer;
use crate::release::Release;
use crate::transport::connect;
use crate::wire::key_lifecycle_client::KeyLifecycleClient;
use crate::wire::{KeyUsageRequest, LocalRewriteRequest};

/// How long the leader waits for a member to finish its rewrite job or to report whether it still needs a key.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(7);
/// For `rewrap-stale-keys`: how long the leader waits between reading the keys and proposing the rewrapped ones.
const STALE_FOR: Duration = Duration::from_millis(500);

/// Why a request to a member failed.
enum MemberError {
    /// The member is unreachable or runs an earlier release. Contains the error message.
    Unable(String),
    /// The member did not respond within the timeout. Contains its name.
    TimedOut(String),
}

fn refused(text: impl std::fmt::Display) -> Status {
    Status::failed_precondition(format!("encryption: {text}"))
}

impl EncryptionService {
    /// Rewraps every key with the current KEK, commits the results as one log entry, and returns that entry's index.
    pub(super) async fn rewrap(&self) -> Result<u64, Status> {
        let state = self.state_for_lifecycle().await?;
        capability::poll(
            &self.node.status().membership,
            Release::Stage9,
            "rewrap-deks",
        )
        .await?;
        let kek = self
            .encryption
            .kek()
            .ok_or_else(|| refused("no KEK is configured"))?;
        let keys = state
            .keys
            .iter()
            .filter(|key| state.is_active(key.id) || !bugs::acts(Bug::RewrapActiveOnly));
        let wraps = try_join_all(keys.map(|key| async move {
            let dek = kek.fetch(&key.wrapped).await?;
            Ok::<_, UnwrapError>((key.id, kek.wrap(&dek).await?.into()))
        }));
        let wraps = wraps.await.map_err(|error| match error {
            UnwrapError::Unavailable(_) => refused(error),
            _ => refused(format!("ErrKEKMismatch: {error}")),
        })?;
        if bugs::on(Bug::RewrapStaleKeys) {
            sleep(STALE_FOR).await;
        }
        Ok(self.propose(0x05, KeyEntry::Rewrap(wraps)).await?.index)
    }

    /// Runs the rewrite job on every reachable member, and returns the log index of the last key change, which each
    /// member applies before it starts the job.
    pub(super) async fn rewrite_on_all_members(&self) -> Result<u64, Status> {
        let index = self.state_of_only_group().await?.raft_applied_index;
        let results = self.on_each_member(|mut client| async move {
            client
                .rewrite(LocalRewriteRequest { index })
                .await
                .map(drop)
        });
        for result in results.await {
            result.map_err(|error| match error {
                MemberError::Unable(text) => refused(format!("rewrite is incomplete ({text})")),
                MemberError::TimedOut(name) => {
                    refused(format!("rewrite is still running on {name}; try again"))
                }
            })?;
        }
        Ok(index)
    }

    /// Retires a key that no member needs anymore, and returns the log index of the retirement.
    pub(super) async fn retire(&self, key_id: u32) -> Result<u64, Status> {
        let state = self.state_of_only_group().await?;
        let index = state.raft_applied_index;
        let acceptance = check_retirement(&state, key_id);
        if acceptance.map_err(|error| Status::failed_precondition(error.to_string()))?
            != Acceptance::Propose
        {
            return Ok(index);
        }
        let name = match state.key(key_id).map(|key| key.purpose) {
            Some(Purpose::Raft) => "ErrRaftDEKWALStillReferences",
            _ => "ErrDEKStillInUse",
        };
        let results = self.on_each_member(|mut client| async move {
            let response = client
                .get_key_usage(KeyUsageRequest { index, key_id })
                .await?;
            Ok(response.into_inner().reason)
        });
        for result in results.await {
            let reason = match result {
                Ok((_, None)) => continue,
                Ok(_) if state.is_active(key_id) && bugs::on(Bug::RetireAcceptsActiveKey) => {
                    continue;
                }
                Ok((member, Some(reason))) => format!("on {member}, {reason}"),
                Err(MemberError::TimedOut(member)) => format!("{member} has not caught up"),
                Err(MemberError::Unable(_)) if bugs::acts(Bug::RetireSkipsOffline) => continue,
                Err(MemberError::Unable(text)) => {
                    return Err(refused(format!(
                        "capability check refused retire-dek ({text})"
                    )));
                }
            };
            return Err(refused(format!(
                "{name}: key_id {key_id} is still needed: {reason}"
            )));
        }
        Ok(self.propose(0x05, KeyEntry::Retire(key_id)).await?.index)
    }

    async fn state_for_lifecycle(&self) -> Result<Arc<State>, Status> {
        self.require_mutator(Release::Stage9).await?;
        let state = self.fsm.keys();
        if !state.is_bootstrapped() {
            return Err(Status::failed_precondition(NOT_BOOTSTRAPPED));
        }
        Ok(state)
    }

    async fn state_of_only_group(&self) -> Result<Arc<State>, Status> {
        let state = self.state_for_lifecycle().await?;
        if self.router.group_count() > 1 {
            return Err(refused(
                "rewrite and retire-dek require exactly one shard group",
            ));
        }
        Ok(state)
    }

    /// Sends a request to all members concurrently, including this node. Returns each response with the member's name.
    async fn on_each_member<T, F: Future<Output = Result<T, Status>>>(
        &self,
        request: impl Fn(KeyLifecycleClient<Channel>) -> F,
    ) -> Vec<Result<(String, T), MemberError>> {
        let (members, request) = (self.node.status().membership.clone(), &request);
        let results = members.peers.iter().map(|(&id, peer)| async move {
            let response = timeout(MEMBER_TIMEOUT, async {
                capability::request(id, peer, Release::Stage9).await?;
                let channel = connect(&peer.address)
                    .await
                    .map_err(|error| unreachable(peer, &error))?;
                let response = request(KeyLifecycleClient::new(channel)).await;
                response.map_err(|status| unreachable(peer, &status.message()))
            });
            match response.await {
                Ok(Ok(response)) => Ok((peer.id.clone(), response)),
                Ok(Err(text)) => Err(MemberError::Unable(text)),
                Err(_) => Err(MemberError::TimedOut(peer.id.clone())),
            }
        });
        join_all(results).await
    }
}

fn unreachable(peer: &Peer, error: &impl std::fmt::Display) -> String {
    format!("unreachable member id={:?}: {error}", peer.id)
}
