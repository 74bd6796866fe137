//! Changes membership and transfers leadership. Each request goes to the leader, and the caller waits until it has
//! taken effect.

use std::time::Duration;

use elastickv_wire::raft_admin_client::RaftAdminClient;
use elastickv_wire::{
    RaftAdminAddLearnerRequest, RaftAdminAddVoterRequest, RaftAdminPromoteLearnerRequest,
    RaftAdminRemoveServerRequest, RaftAdminTransferLeadershipRequest,
};
use keyquake_cluster::NodeSpec;
use keyquake_operator::{Answer, MemberChange, Outcome};
use tokio::time::Instant;
use tonic::transport::Channel;

use super::admin::CallOptions;
use super::node::{Node, leading};
use super::refusal::AdminResult;
use super::{AdminClient, AdminError, Refusal, outcome_of};
use crate::addresses::GRPC;

/// The timeout for finding a leader that accepts the change, including the time for a joining node to catch up.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for an accepted change to appear in a leader's configuration.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// The overall timeout for a leadership transfer, including retries.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(10);
/// The timeout for a single transfer request. The leader may have been paused in the meantime.
const TRANSFER_REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub struct Membership {
    nodes: Vec<Node>,
}

impl Membership {
    pub fn of(nodes: &[NodeSpec]) -> Self {
        Self::at(nodes, GRPC)
    }

    /// Creates a handle for the Raft group on this port.
    pub fn at(nodes: &[NodeSpec], port: &str) -> Self {
        Self {
            nodes: nodes.iter().map(|node| Node::at(node, port)).collect(),
        }
    }

    /// Sends a single transfer request to a leader. Returns true if the leader reports success.
    pub async fn request_transfer(&self, from: u16, to: u16) -> bool {
        let [from, to] = [from, to].map(|node| &self.nodes[usize::from(node)]);
        let request = tokio::time::timeout(TRANSFER_REQUEST_TIMEOUT, hand_over(from, to));
        request.await.is_ok_and(|result| result.is_ok())
    }

    /// Sends a membership change to the leader, and waits until it appears in a leader's configuration. The request is
    /// retried for a bounded time, as long as a retry is safe and may succeed.
    pub async fn change(&self, change: MemberChange, node: u16) -> Answer {
        let Some(node) = self.nodes.get(usize::from(node)) else {
            return Answer::failed(format!("there is no node with index {node}"));
        };
        let until = Instant::now() + CHANGE_TIMEOUT;
        if change == MemberChange::Promote
            && let Some(leader) = leading(&self.nodes).await
            && let Some(precondition) = ignored_precondition(leader, node).await
        {
            return Answer::failed(format!(
                "{} promoted {} although the request's {precondition} was not met",
                leader.id, node.id
            ));
        }
        let mut may_have_committed = false;
        let (leader, index) = loop {
            let (leader, result) = match leading(&self.nodes).await {
                Some(leader) => {
                    let before = suffrage(leader, node).await;
                    let result = ask(leader, change, node).await;
                    if let (Ok(before), Err(error)) = (before, &result) {
                        may_have_committed |= may_commit(change, before.as_deref(), error);
                    }
                    (&leader.id, result)
                }
                None => (&node.id, Err(no_leader())),
            };
            match result {
                Ok(index) => break (leader, Some(index)),
                Err(AdminError::Refused {
                    refusal: Refusal::NotALearner | Refusal::NotAMember,
                    ..
                }) if may_have_committed => break (leader, None),
                Err(error) if is_retryable(&error) && Instant::now() < until => {
                    tokio::time::sleep_until(until.min(Instant::now() + RETRY_INTERVAL)).await;
                }
                Err(error) => {
                    return Answer {
                        outcome: outcome_of(&error),
                        index: None,
                        first_index: None,
                        key_id: None,
                        evidence: format!("{leader}: {error}"),
                    };
                }
            }
        };
        self.show(change, node, leader, index).await
    }

    async fn show(
        &self,
        change: MemberChange,
        node: &Node,
        leader: &str,
        index: Option<u64>,
    ) -> Answer {
        let when = index.map_or("in an earlier attempt".to_owned(), |index| {
            format!("at index {index}")
        });
        let until = Instant::now() + CONFIRM_TIMEOUT;
        let mut seen = "there is no leader".to_owned();
        loop {
            if let Some(leader) = leading(&self.nodes).await
                && let Ok(suffrage) = suffrage(leader, node).await
            {
                let suffrage = suffrage.as_deref();
                let shown = suffrage.unwrap_or("not a member");
                seen = format!("{} reports {} as {shown}", leader.id, node.id);
                if suffrage == wanted(change) {
                    return Answer {
                        outcome: Outcome::Accepted,
                        index,
                        first_index: None,
                        key_id: None,
                        evidence: format!("{when}: {seen}"),
                    };
                }
            }
            if Instant::now() >= until {
                return Answer {
                    outcome: Outcome::Indeterminate,
                    index,
                    first_index: None,
                    key_id: None,
                    evidence: format!("{leader} accepted the change {when}, but {seen}"),
                };
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Transfers leadership to a node, and waits until that node reports being the leader.
    pub async fn transfer(&self, to: u16) -> Answer {
        let Some(to) = self.nodes.get(usize::from(to)) else {
            return Answer::failed(format!("there is no node with index {to}"));
        };
        let until = Instant::now() + TRANSFER_DEADLINE;
        let mut last = no_leader();
        loop {
            match leading(&self.nodes).await {
                Some(leader) if leader.id == to.id => {
                    return Answer {
                        outcome: Outcome::Accepted,
                        index: None,
                        first_index: None,
                        key_id: None,
                        evidence: format!("{} is the leader", to.id),
                    };
                }
                Some(leader) if Instant::now() < until => {
                    if let Err(error) = hand_over(leader, to).await {
                        last = error;
                    }
                }
                _ => {}
            }
            if Instant::now() >= until {
                // The node has not become the leader, so the transfer failed even if the response was indeterminate.
                let outcome = match outcome_of(&last) {
                    Outcome::Indeterminate => Outcome::Failed,
                    outcome => outcome,
                };
                return Answer {
                    outcome,
                    index: None,
                    first_index: None,
                    key_id: None,
                    evidence: format!("{} did not become the leader: {last}", to.id),
                };
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns the suffrage (voter or learner) that a leader reports for the node once the change has taken effect, or
/// `None` for a removed node.
fn wanted(change: MemberChange) -> Option<&'static str> {
    match change {
        MemberChange::AddLearner => Some("learner"),
        MemberChange::AddVoter | MemberChange::Promote | MemberChange::Replace => Some("voter"),
        MemberChange::Remove => None,
    }
}

/// Returns the suffrage that a leader reports for a node, or `None` if the node is not a member.
async fn suffrage(leader: &Node, node: &Node) -> AdminResult<Option<String>> {
    let members = leader.queries.members().await?;
    let member = members.into_iter().find(|member| member.id == node.id);
    Ok(member.map(|member| member.suffrage))
}

/// Returns true if a rejected request may still change a node's suffrage from `before`. A leader that steps down
/// rejects its pending changes with the same error as a follower, and the next leader can commit them.
fn may_commit(change: MemberChange, before: Option<&str>, error: &AdminError) -> bool {
    before != wanted(change) && error.refusal() == Some(Refusal::NotLeader)
}

fn no_leader() -> AdminError {
    AdminError::Failed {
        text: "no node reports being the leader".to_owned(),
    }
}

/// Requests promotions whose preconditions cannot hold. Returns the precondition of the first one that is accepted.
async fn ignored_precondition(leader: &Node, node: &Node) -> Option<&'static str> {
    // No run reaches this log index.
    let future = 1 << 40;
    for (precondition, previous_index, min_applied_index) in [
        ("min_applied_index", 0, future),
        ("previous_index", future, 1),
    ] {
        let request = RaftAdminPromoteLearnerRequest {
            id: node.id.clone(),
            previous_index,
            min_applied_index,
            skip_min_applied_check: false,
        };
        let result = exchange(&leader.calls, async |mut client| {
            client.promote_learner(request).await
        });
        match result.await {
            Ok(_) => return Some(precondition),
            Err(AdminError::Refused { .. }) => {}
            // The leader may be unreachable, so don't wait for a second timeout.
            Err(_) => break,
        }
    }
    None
}

/// Sends one request and returns the index of the new configuration.
async fn ask(leader: &Node, change: MemberChange, node: &Node) -> AdminResult<u64> {
    let (id, address) = (node.id.clone(), node.address.to_string());
    // A learner must reach the leader's current applied index before it becomes a voter.
    let min_applied_index = leader.queries.raft_view().await?.applied_index;
    let result = exchange(&leader.calls, async |mut client| match change {
        MemberChange::AddLearner => {
            let request = RaftAdminAddLearnerRequest {
                id,
                address,
                previous_index: 0,
            };
            client.add_learner(request).await
        }
        MemberChange::AddVoter | MemberChange::Replace => {
            let request = RaftAdminAddVoterRequest {
                id,
                address,
                previous_index: 0,
            };
            client.add_voter(request).await
        }
        MemberChange::Promote => {
            let request = RaftAdminPromoteLearnerRequest {
                id,
                previous_index: 0,
                min_applied_index,
                skip_min_applied_check: false,
            };
            client.promote_learner(request).await
        }
        MemberChange::Remove => {
            let request = RaftAdminRemoveServerRequest {
                id,
                previous_index: 0,
            };
            client.remove_server(request).await
        }
    });
    Ok(result.await?.index)
}

async fn hand_over(leader: &Node, to: &Node) -> AdminResult<()> {
    let request = RaftAdminTransferLeadershipRequest {
        target_id: to.id.clone(),
        target_address: to.address.to_string(),
        ..RaftAdminTransferLeadershipRequest::default()
    };
    let done = exchange(&leader.calls, async |mut client| {
        client.transfer_leadership(request).await
    });
    done.await.map(drop)
}

async fn exchange<T>(
    client: &AdminClient,
    rpc: impl AsyncFnOnce(RaftAdminClient<Channel>) -> Result<tonic::Response<T>, tonic::Status>,
) -> AdminResult<T> {
    let options = CallOptions {
        changes: true,
        watched: false,
        timeout: None,
    };
    client
        .exchange(options, async |channel| {
            rpc(RaftAdminClient::new(channel)).await
        })
        .await
}

/// Returns true if a retry is safe and may succeed.
fn is_retryable(error: &AdminError) -> bool {
    match error {
        AdminError::Failed { .. } => true,
        AdminError::Refused { refusal, .. } => matches!(
            refusal,
            Refusal::NotLeader
                | Refusal::LeaderNotVerified
                | Refusal::AnotherChangePending
                | Refusal::ConfigurationChanged
                | Refusal::NotCaughtUp
                | Refusal::RotationPending
                // A joining node does not respond while it is starting.
                | Refusal::MemberUnreachable
        ),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_only_transient_errors() {
        let refused = |refusal| AdminError::Refused {
            refusal,
            text: String::new(),
        };
        let text = String::new;
        for again in [
            refused(Refusal::NotCaughtUp),
            refused(Refusal::AnotherChangePending),
            AdminError::Failed { text: text() },
        ] {
            assert!(is_retryable(&again), "{again}");
        }
        for last in [
            refused(Refusal::MemberNotCapable),
            refused(Refusal::NodeIdCollision),
            refused(Refusal::NotALearner),
            AdminError::Indeterminate { text: text() },
        ] {
            assert!(!is_retryable(&last), "{last}");
        }
    }

    #[test]
    fn change_may_commit_after_its_leader_steps_down() {
        for (change, before, refusal, expected) in [
            (
                MemberChange::Promote,
                Some("learner"),
                Refusal::NotLeader,
                true,
            ),
            (
                MemberChange::Remove,
                Some("voter"),
                Refusal::NotLeader,
                true,
            ),
            (
                MemberChange::Promote,
                Some("voter"),
                Refusal::NotLeader,
                false,
            ),
            (MemberChange::Remove, None, Refusal::NotLeader, false),
            (
                MemberChange::Promote,
                Some("learner"),
                Refusal::NotCaughtUp,
                false,
            ),
        ] {
            let error = AdminError::Refused {
                refusal,
                text: String::new(),
            };
            assert_eq!(
                may_commit(change, before, &error),
                expected,
                "{change} from {before:?}: {error}"
            );
        }
    }

    #[test]
    fn expected_suffrage_per_change() {
        let shown = MemberChange::ALL.map(wanted);
        let voter = Some("voter");
        assert_eq!(shown, [Some("learner"), voter, voter, None, voter]);
    }
}
