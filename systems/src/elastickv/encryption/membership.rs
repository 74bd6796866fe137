//! Changes the members and the leader: asks the leader, and waits until the change is in force.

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

/// How long the search for a leader that makes the change may last, and a newcomer's catching up.
const CHANGE_WITHIN: Duration = Duration::from_secs(20);
/// How long an accepted change may take until a leader shows it.
const SHOW_WITHIN: Duration = Duration::from_secs(10);
/// How long a transfer may take, all tries together.
const TRANSFER_WITHIN: Duration = Duration::from_secs(10);
/// How long a leader that is asked only once may take: it may have been paused meanwhile.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(3);
const TRY_AGAIN: Duration = Duration::from_millis(100);

pub struct Membership {
    nodes: Vec<Node>,
}

impl Membership {
    pub fn of(nodes: &[NodeSpec]) -> Self {
        Self::at(nodes, GRPC)
    }

    /// The members of the Raft group at this port.
    pub fn at(nodes: &[NodeSpec], port: &str) -> Self {
        Self {
            nodes: nodes.iter().map(|node| Node::at(node, port)).collect(),
        }
    }

    /// Asks a leader once to hand over; whether it says that it has.
    pub async fn ask_to_transfer(&self, from: u16, to: u16) -> bool {
        let [from, to] = [from, to].map(|node| &self.nodes[usize::from(node)]);
        let asked = tokio::time::timeout(HAND_OVER_WITHIN, hand_over(from, to));
        asked.await.is_ok_and(|answer| answer.is_ok())
    }

    /// Asks the leader for the change, and waits until a leader shows it. Repeats the request, for
    /// a bounded time, as long as certainly nothing was done and a later attempt may succeed.
    pub async fn change(&self, change: MemberChange, node: u16) -> Answer {
        let Some(node) = self.nodes.get(usize::from(node)) else {
            return Answer::failed(format!("there is no node at position {node}"));
        };
        let until = Instant::now() + CHANGE_WITHIN;
        let (leader, index) = loop {
            let (leader, answer) = match leading(&self.nodes).await {
                Some(leader) => (&leader.id, ask(leader, change, node).await),
                None => (&node.id, Err(no_leader())),
            };
            match answer {
                Ok(index) => break (leader, index),
                Err(error) if nothing_done_yet(&error) && Instant::now() < until => {
                    tokio::time::sleep_until(until.min(Instant::now() + TRY_AGAIN)).await;
                }
                Err(error) => {
                    return Answer {
                        outcome: outcome_of(&error),
                        index: None,
                        first_index: None,
                        evidence: format!("{leader}: {error}"),
                    };
                }
            }
        };
        self.show(change, node, leader, index).await
    }

    async fn show(&self, change: MemberChange, node: &Node, leader: &str, index: u64) -> Answer {
        let until = Instant::now() + SHOW_WITHIN;
        let mut seen = "there is no leader".to_owned();
        loop {
            if let Some(leader) = leading(&self.nodes).await
                && let Ok(members) = leader.queries.members().await
            {
                let member = members.iter().find(|member| member.id == node.id);
                let suffrage = member.map(|member| member.suffrage.as_str());
                let shown = suffrage.unwrap_or("no member");
                seen = format!("{} shows {} as {shown}", leader.id, node.id);
                if suffrage == wanted(change) {
                    return Answer {
                        outcome: Outcome::Accepted,
                        index: Some(index),
                        first_index: None,
                        evidence: format!("at index {index}: {seen}"),
                    };
                }
            }
            if Instant::now() >= until {
                return Answer {
                    outcome: Outcome::Indeterminate,
                    index: Some(index),
                    first_index: None,
                    evidence: format!("{leader} accepted it at index {index}, but {seen}"),
                };
            }
            tokio::time::sleep(TRY_AGAIN).await;
        }
    }

    /// Hands the leadership to a node, and waits until it says itself that it leads.
    pub async fn transfer(&self, to: u16) -> Answer {
        let Some(to) = self.nodes.get(usize::from(to)) else {
            return Answer::failed(format!("there is no node at position {to}"));
        };
        let until = Instant::now() + TRANSFER_WITHIN;
        let mut last = no_leader();
        loop {
            match leading(&self.nodes).await {
                Some(leader) if leader.id == to.id => {
                    return Answer {
                        outcome: Outcome::Accepted,
                        index: None,
                        first_index: None,
                        evidence: format!("{} leads", to.id),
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
                // Whatever the answer to the request was, the node does not lead.
                let outcome = match outcome_of(&last) {
                    Outcome::Indeterminate => Outcome::Failed,
                    outcome => outcome,
                };
                return Answer {
                    outcome,
                    index: None,
                    first_index: None,
                    evidence: format!("{} does not lead: {last}", to.id),
                };
            }
            tokio::time::sleep(TRY_AGAIN).await;
        }
    }
}

/// The suffrage that a leader shows for the node once the change is in force; `None` for a removed
/// node.
fn wanted(change: MemberChange) -> Option<&'static str> {
    match change {
        MemberChange::AddLearner => Some("learner"),
        MemberChange::AddVoter | MemberChange::Promote | MemberChange::Replace => Some("voter"),
        MemberChange::Remove => None,
    }
}

fn no_leader() -> AdminError {
    AdminError::Failed {
        text: "no node says that it leads".to_owned(),
    }
}

/// Sends one request; returns the index of the new configuration.
async fn ask(leader: &Node, change: MemberChange, node: &Node) -> AdminResult<u64> {
    let (id, address) = (node.id.clone(), node.address.to_string());
    // A learner must have applied what the leader has applied at this moment, before it gets a
    // vote.
    let min_applied_index = leader.queries.raft_view().await?.applied_index;
    let answer = exchange(&leader.calls, async |mut client| match change {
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
    Ok(answer.await?.index)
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
    ask: impl AsyncFnOnce(RaftAdminClient<Channel>) -> Result<tonic::Response<T>, tonic::Status>,
) -> AdminResult<T> {
    let options = CallOptions {
        changes: true,
        watched: false,
        patience: None,
    };
    client
        .exchange(options, async |channel| {
            ask(RaftAdminClient::new(channel)).await
        })
        .await
}

/// Whether certainly nothing was done, and a later attempt may succeed.
fn nothing_done_yet(error: &AdminError) -> bool {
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
                // A newcomer that is starting does not answer yet.
                | Refusal::MemberUnreachable
        ),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_possible_later_is_asked_again() {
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
            assert!(nothing_done_yet(&again), "{again}");
        }
        for last in [
            refused(Refusal::MemberNotCapable),
            refused(Refusal::NodeIdCollision),
            refused(Refusal::NotALearner),
            AdminError::Indeterminate { text: text() },
        ] {
            assert!(!nothing_done_yet(&last), "{last}");
        }
    }

    #[test]
    fn each_change_shows_in_the_configuration() {
        let shown = MemberChange::ALL.map(wanted);
        let voter = Some("voter");
        assert_eq!(shown, [Some("learner"), voter, voter, None, voter]);
    }
}
