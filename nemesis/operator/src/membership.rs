//! The sequence of requests that makes up a `member` step, on every kind of store.

use async_trait::async_trait;
use keyquake_rollout::{MemberChange, Outcome};

use crate::operator::Answer;

/// How a store changes the membership of one node.
///
/// Stores differ in the order of operations: elastickv starts a node and then adds it, whereas etcd must add a member
/// before starting it.
#[async_trait]
pub(crate) trait MemberProtocol: Sync {
    /// Whether a new voter catches up as a learner first.
    fn joins_as_learner(&self) -> bool;

    /// Removes the node from the cluster and stops it.
    async fn remove(&self) -> Answer;

    /// Starts the node and adds it as a learner or a voter. A node that was removed gets an empty disk.
    async fn add(&self, role: MemberChange) -> Answer;

    async fn promote(&self) -> Answer;
}

/// Sends the requests that make up a change, stopping at the first one that is not accepted. Returns the last response,
/// with the combined evidence of all responses.
pub(crate) async fn change_membership(
    protocol: &dyn MemberProtocol,
    change: MemberChange,
) -> Answer {
    use MemberChange::{AddLearner, AddVoter, Promote, Remove, Replace};
    let (first, rest): (_, &[_]) = match (change, protocol.joins_as_learner()) {
        (AddVoter, true) => (AddLearner, &[Promote]),
        (Replace, true) => (Remove, &[AddLearner, Promote]),
        (Replace, false) => (Remove, &[AddVoter]),
        _ => (change, &[]),
    };
    let send = |request| match request {
        Remove => protocol.remove(),
        Promote => protocol.promote(),
        role => protocol.add(role),
    };
    let mut response = send(first).await;
    for &request in rest {
        if response.outcome != Outcome::Accepted {
            break;
        }
        let next = send(request).await;
        response = Answer {
            evidence: format!("{}; then {}", response.evidence, next.evidence),
            ..next
        };
    }
    response
}
