//! The `member` step for a store defined by a store file. It sends the membership change to the leader, and checks that
//! a joining node serves requests.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{Ending, NodeSpec, NodeStatus};
use keyquake_invariants::Invariant;
use keyquake_nemesis::{Context, Fault, GRACE, HEAL_WITHIN, OutcomeRecord, PlannedFault};
use keyquake_record::{FaultFacts, MembershipFacts, OutcomeFacts, StepSubject};
use keyquake_rollout::{MemberChange, Outcome};

use super::{Maintenance, exit_log};
use crate::membership::{MemberProtocol, change_membership};
use crate::operator::Answer;
use crate::request::{Member, Roll};
use crate::rollout::{Expect, Rollout};

/// How long a change is retried. There may be no leader, or another change may be in progress.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Changes the membership of a store defined by a store file.
#[async_trait]
pub trait MemberRequests: Send + Sync {
    /// Checks whether the store file defines a request for this change. `replace` is composed of other changes.
    fn has(&self, change: MemberChange) -> bool;

    /// Sends one request for a change to the leader. After an error, the change may or may not have been applied.
    async fn request(
        &self,
        change: MemberChange,
        node: &NodeSpec,
        leader: &NodeSpec,
    ) -> Result<(), String>;

    /// Checks whether a node is a voter or a learner, according to the node `queried`. That node is either the leader
    /// or another member, whose view may be stale.
    async fn is_member(&self, node: &NodeSpec, queried: &NodeSpec) -> Result<bool, String>;

    /// Returns the spec with which a node joins. `members` has the indexes of all members, including the joining
    /// node.
    fn joining(&self, node: &NodeSpec, members: &[u16]) -> Result<NodeSpec, String>;

    /// Removes all files of a node that is down.
    fn wipe(&self, node: &NodeSpec) -> Result<(), String>;
}

/// Rejects a change that the store does not support.
pub(super) fn check(step: &PlannedFault, defined: &[MemberChange]) -> Result<(), String> {
    if defined.is_empty() {
        return Err(
            "this store does not support `member`: its store file has no [members] section"
                .to_owned(),
        );
    }
    let Member { change, roll } =
        Member::of(step).ok_or("the step does not specify a valid `change`")?;
    let other_settings = Roll {
        release: None,
        ..roll
    };
    if other_settings != Roll::default() || !Expect::of(step).is_empty() {
        return Err(format!(
            "`{change}` does not take flags or `expect` if the store is defined by a store file"
        ));
    }
    let has = |needed: &[MemberChange]| needed.iter().all(|one| defined.contains(one));
    let adds_voter = has(&[MemberChange::AddVoter]) || has(&AS_LEARNER);
    let is_known = match change {
        MemberChange::AddVoter => adds_voter,
        MemberChange::Replace => adds_voter && has(&[MemberChange::Remove]),
        _ => has(&[change]),
    };
    if is_known {
        Ok(())
    } else {
        Err(format!(
            "the store file does not define `{change}`; add its requests to [members]"
        ))
    }
}

/// The changes that add a voter in two stages. The node first catches up as a learner, so that the other members never
/// wait for it.
const AS_LEARNER: [MemberChange; 2] = [MemberChange::AddLearner, MemberChange::Promote];

struct ChangeMembers<'a> {
    maintenance: &'a dyn Maintenance,
    members: &'a dyn MemberRequests,
    rollout: &'a Rollout,
    change: MemberChange,
    node: u16,
    /// The release with which the node joins, if it changes.
    release: Option<String>,
    is_accepted: bool,
}

pub(super) fn make<'a>(
    maintenance: &'a dyn Maintenance,
    rollout: &'a Rollout,
    step: &PlannedFault,
    nodes: &[u16],
) -> Result<Box<dyn Fault + 'a>, String> {
    let (members, member) = maintenance
        .membership()
        .zip(Member::of(step))
        .ok_or("the step does not specify a valid `change`")?;
    Ok(Box::new(ChangeMembers {
        maintenance,
        members,
        rollout,
        change: member.change,
        node: *nodes.first().ok_or("the step has no target node")?,
        release: member.roll.release,
        is_accepted: false,
    }))
}

/// Changes the membership with the requests defined in the store file.
struct FileProtocol<'a> {
    step: &'a ChangeMembers<'a>,
    context: &'a Context<'a>,
}

#[async_trait]
impl MemberProtocol for FileProtocol<'_> {
    fn joins_as_learner(&self) -> bool {
        let members = self.step.members;
        match self.step.change {
            MemberChange::Replace => AS_LEARNER.iter().all(|one| members.has(*one)),
            _ => !members.has(MemberChange::AddVoter),
        }
    }

    async fn remove(&self) -> Answer {
        response(self.step.remove(self.context).await)
    }

    async fn add(&self, role: MemberChange) -> Answer {
        response(match self.step.add(self.context, role).await {
            Ok(added) if role == MemberChange::AddVoter => {
                self.step.serves(self.context, added).await
            }
            result => result,
        })
    }

    async fn promote(&self) -> Answer {
        response(self.step.promote(self.context).await)
    }
}

fn response(result: Result<String, String>) -> Answer {
    match result {
        Ok(evidence) => Answer {
            outcome: Outcome::Accepted,
            ..Answer::failed(evidence)
        },
        Err(error) => Answer::failed(error),
    }
}

impl ChangeMembers<'_> {
    /// Removes the node from the cluster and stops it.
    async fn remove(&self, context: &Context<'_>) -> Result<String, String> {
        let removed = self.request_change(context, MemberChange::Remove).await?;
        self.rollout.left(self.node);
        // From this point on, the node is not required to serve its clients.
        self.record(context, MemberChange::Remove, Outcome::Accepted, &removed)
            .await;
        let stopped = context
            .cluster
            .stop(self.node, GRACE)
            .await
            .map_err(|error| format!("{removed}, but {error}"))?;
        let why = match stopped {
            NodeStatus::Exited(Ending::Code(1..)) => exit_log::of_node(context, self.node).await,
            _ => None,
        };
        let why = why.map_or_else(String::new, |why| format!(": {why}"));
        Ok(format!("{removed}; the node {stopped}{why}"))
    }

    /// Adds the node to the cluster and then starts it, because stores such as etcd let a node join only after it has
    /// been added as a member.
    async fn add(&self, context: &Context<'_>, change: MemberChange) -> Result<String, String> {
        let mut spec = spec(context, self.node).await?;
        if let Some(release) = &self.release {
            spec = self.maintenance.with_release(&spec, release)?;
        }
        if self.rollout.was_removed(self.node) {
            self.members.wipe(&spec)?;
        }
        let added = self.request_change(context, change).await?;
        let members = self.members_now(context).await?;
        self.wait_until_known(context, &spec, &members).await;
        let joining = self.members.joining(&spec, &members)?;
        match context.cluster.restart(self.node, joining).await {
            Ok(pid) => Ok(format!("{added}; the node was started (pid {pid})")),
            Err(error) => Err(format!("{added}, but {error}")),
        }
    }

    /// Waits until the other members know about the node, because it may query any of them for the membership when it
    /// starts.
    async fn wait_until_known(&self, context: &Context<'_>, node: &NodeSpec, members: &[u16]) {
        let wait = async {
            for &member in members.iter().filter(|member| **member != self.node) {
                let Ok(other) = spec(context, member).await else {
                    continue;
                };
                while context.cluster.status(member).is_up()
                    && !matches!(self.members.is_member(node, &other).await, Ok(true))
                {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        };
        // Ignore a timeout, because a fault may be blocking a member.
        let _ = tokio::time::timeout(CHANGE_TIMEOUT, wait).await;
    }

    /// Promotes a learner. The store allows this once the learner has caught up.
    async fn promote(&self, context: &Context<'_>) -> Result<String, String> {
        let promoted = self.request_change(context, MemberChange::Promote).await?;
        self.serves(context, promoted).await
    }

    /// Waits until a new voter serves requests, and records the outcome.
    async fn serves(&self, context: &Context<'_>, seen: String) -> Result<String, String> {
        // The node is now a member, so it is required to serve requests.
        self.rollout.joined(self.node);
        let started = Instant::now();
        let (observed, evidence) = match context.serves(self.node, started + HEAL_WITHIN).await {
            Ok(()) => {
                let ms = started.elapsed().as_millis();
                (
                    Outcome::Serves,
                    format!("{seen}; the node was serving requests after {ms} ms"),
                )
            }
            Err(error) => (
                Outcome::Halts(None),
                format!("{seen}, but the node is not serving requests: {error}"),
            ),
        };
        if observed != Outcome::Serves && context.is_disturbed() {
            return Err(evidence);
        }
        self.record(context, self.change, observed, &evidence).await;
        Ok(evidence)
    }

    async fn record(
        &self,
        context: &Context<'_>,
        change: MemberChange,
        observed: Outcome,
        seen: &str,
    ) {
        let (expected, because) = match change {
            MemberChange::Remove => (Outcome::Accepted, "removing a member must succeed"),
            _ => (
                Outcome::Serves,
                "a node that has joined the cluster must serve requests",
            ),
        };
        let subject = StepSubject::membership(change, context.cluster.id(self.node));
        let log_line = match observed {
            Outcome::Halts(_) => context.log_line(self.node).await,
            _ => None,
        };
        context.sink.outcome(OutcomeRecord {
            fault: context.fault,
            invariant: Invariant::RolMember,
            facts: OutcomeFacts::of(subject, log_line),
            node: Some(self.node),
            expected: vec![expected.to_string()],
            because: because.to_owned(),
            observed: observed.to_string(),
            evidence: seen.to_owned(),
        });
    }

    /// Requests a change from the leader until it has been applied. A request without a response may still have been
    /// applied, so the membership is checked before each attempt.
    async fn request_change(
        &self,
        context: &Context<'_>,
        change: MemberChange,
    ) -> Result<String, String> {
        let (name, node) = (
            context.cluster.id(self.node),
            spec(context, self.node).await?,
        );
        let until = Instant::now() + CHANGE_TIMEOUT;
        let (mut was_requested, mut is_accepted) = (false, false);
        let mut last = "there is no known leader".to_owned();
        while Instant::now() < until {
            if let Some(leader) = leader(context).await {
                let is_member = self.members.is_member(&node, &leader).await;
                let is_applied = match change {
                    MemberChange::Remove => is_member.map(|is_member| !is_member),
                    MemberChange::Promote => Ok(is_accepted),
                    _ => is_member,
                };
                match is_applied {
                    Ok(true) if was_requested => {
                        return Ok(format!(
                            "`{change}` of {name} was accepted by {}",
                            leader.id
                        ));
                    }
                    Ok(true) if change == MemberChange::Remove => {
                        return Err(format!("cannot remove {name}: it is not a member"));
                    }
                    Ok(true) => return Err(format!("cannot add {name}: it is already a member")),
                    Ok(false) if is_accepted => last = "the membership has not changed".to_owned(),
                    Ok(false) => {
                        was_requested = true;
                        match self.members.request(change, &node, &leader).await {
                            Ok(()) => {
                                is_accepted = true;
                                continue;
                            }
                            Err(error) => last = error,
                        }
                    }
                    Err(error) => last = error,
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let seconds = CHANGE_TIMEOUT.as_secs();
        Err(format!(
            "`{change}` of {name} was not applied within {seconds} s: {last}"
        ))
    }

    /// Returns the members according to the leader, including learners.
    async fn members_now(&self, context: &Context<'_>) -> Result<Vec<u16>, String> {
        // The query for the leader can time out on a busy host, and a change may cause an election.
        let until = Instant::now() + CHANGE_TIMEOUT;
        let leader = loop {
            match leader(context).await {
                Some(leader) => break leader,
                None if Instant::now() < until => tokio::time::sleep(RETRY_INTERVAL).await,
                None => {
                    return Err("failed to list the members: there is no known leader".to_owned());
                }
            }
        };
        let mut members = Vec::new();
        for node in 0..context.cluster.node_count() {
            if self
                .members
                .is_member(&spec(context, node).await?, &leader)
                .await?
            {
                members.push(node);
            }
        }
        Ok(members)
    }
}

pub(super) async fn spec(context: &Context<'_>, node: u16) -> Result<NodeSpec, String> {
    let spec = context.cluster.spec(node).await;
    spec.map_err(|error| error.to_string())
}

async fn leader(context: &Context<'_>) -> Option<NodeSpec> {
    spec(context, context.leader.leader().await?).await.ok()
}

#[async_trait]
impl Fault for ChangeMembers<'_> {
    fn nodes(&self) -> Vec<u16> {
        vec![self.node]
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            membership: self.is_accepted.then(MembershipFacts::default),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        // This step records the node's outcome, so an exit must not be reported a second time.
        let _exit_guard = self.rollout.exit_checks([self.node]);
        let protocol = FileProtocol {
            step: self,
            context,
        };
        let response = change_membership(&protocol, self.change).await;
        self.rollout.account_for_exits(self.node);
        self.is_accepted = response.outcome == Outcome::Accepted;
        match response.outcome {
            Outcome::Accepted => Ok(response.evidence),
            _ => Err(response.evidence),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the change is permanent".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: membership changes are permanent".to_owned())
    }
}
