//! `member` on a store that a file describes: the leader is asked for the change, and a node that joins has to serve.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{NodeSpec, NodeStatus};
use keyquake_invariants::Invariant;
use keyquake_nemesis::{
    Context, Fault, GRACE, HEAL_WITHIN, OutcomeRecord, PlannedFault, is_asked_to_end,
};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{MemberChange, Outcome};

use super::last_words;
use crate::membership::{MemberProtocol, change_membership};
use crate::operator::Answer;
use crate::request::{Member, Roll};
use crate::rollout::{Expect, Rollout};

/// How long a change is asked for again: there may be no leader, or another change may be under way.
const ASK_WITHIN: Duration = Duration::from_secs(20);
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// Changes the members of a store that a file describes.
#[async_trait]
pub trait MemberRequests: Send + Sync {
    /// Whether the store can be asked for this change. `replace` consists of others.
    fn has(&self, change: MemberChange) -> bool;

    /// Asks the leader for a change, once. The error: why it may not have been made.
    async fn request(
        &self,
        change: MemberChange,
        node: &NodeSpec,
        leader: &NodeSpec,
    ) -> Result<(), String>;

    /// Whether a node belongs to the members, with a vote or without. `asked` is the leader, or another member, which may
    /// learn of it later.
    async fn is_member(&self, node: &NodeSpec, asked: &NodeSpec) -> Result<bool, String>;

    /// The spec with which a node joins. The members are given by position, and it is one of them.
    fn joining(&self, node: &NodeSpec, members: &[u16]) -> Result<NodeSpec, String>;

    /// Removes all files of a node that is down.
    fn wipe(&self, node: &NodeSpec) -> Result<(), String>;
}

/// Refuses a change that the store can't be asked for.
pub(super) fn check(
    step: &PlannedFault,
    members: Option<&dyn MemberRequests>,
) -> Result<(), String> {
    let members = members.ok_or(
        "this store has no `member`: the file that describes it says nothing of changes of members ([members])",
    )?;
    let Member { change, roll } = Member::of(step).ok_or("it does not say what to change")?;
    if roll != Roll::default() || !Expect::of(step).is_empty() {
        return Err(format!(
            "`{change}` has no further fields on a store that a file describes: name a node's release in [cluster.releases]"
        ));
    }
    let has = |needed: &[MemberChange]| needed.iter().all(|one| members.has(*one));
    let adds_voter = has(&[MemberChange::AddVoter]) || has(&AS_LEARNER);
    let is_known = match change {
        MemberChange::AddVoter => adds_voter,
        MemberChange::Replace => adds_voter && members.has(MemberChange::Remove),
        _ => members.has(change),
    };
    match is_known {
        true => Ok(()),
        false => Err(format!(
            "the store's file does not say how to `{change}`: add the requests for it to [members]"
        )),
    }
}

/// A newcomer may get its vote once it has caught up, so that the others never wait for it.
const AS_LEARNER: [MemberChange; 2] = [MemberChange::AddLearner, MemberChange::Promote];

struct ChangeMembers<'a> {
    members: &'a dyn MemberRequests,
    rollout: &'a Rollout,
    change: MemberChange,
    node: u16,
}

pub(super) fn make<'a>(
    members: Option<&'a dyn MemberRequests>,
    rollout: &'a Rollout,
    step: &PlannedFault,
    nodes: &[u16],
) -> Result<Box<dyn Fault + 'a>, String> {
    check(step, members)?;
    let (members, member) = members.zip(Member::of(step)).ok_or("it changes nothing")?;
    Ok(Box::new(ChangeMembers {
        members,
        rollout,
        change: member.change,
        node: *nodes.first().ok_or("no node is named")?,
    }))
}

/// Changes the membership with the requests of the store's file.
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
    /// Takes the node out of the members, and ends it.
    async fn remove(&self, context: &Context<'_>) -> Result<String, String> {
        let removed = self.ask(context, MemberChange::Remove).await?;
        self.rollout.left(self.node);
        // From now on its clients need not be served.
        self.record(context, MemberChange::Remove, Outcome::Accepted, &removed)
            .await;
        let stopped = context.cluster.stop(self.node, GRACE).await;
        let stopped = stopped.map_err(|error| format!("{removed}, but {error}"))?;
        let why = match stopped {
            NodeStatus::Exited(ending) if !is_asked_to_end(ending) => {
                last_words::of_node(context, self.node).await
            }
            _ => None,
        };
        let why = why.map_or_else(String::new, |why| format!(": {why}"));
        Ok(format!("{removed}, and the node {stopped}{why}"))
    }

    /// Adds the node to the members, and starts it: a store names its members before it lets one in.
    async fn add(&self, context: &Context<'_>, change: MemberChange) -> Result<String, String> {
        let spec = spec(context, self.node).await?;
        if self.rollout.was_removed(self.node) {
            self.members.wipe(&spec)?;
        }
        let added = self.ask(context, change).await?;
        let members = self.members_now(context).await?;
        self.wait_until_known(context, &spec, &members).await;
        let joining = self.members.joining(&spec, &members)?;
        match context.cluster.restart(self.node, joining).await {
            Ok(pid) => Ok(format!("{added}, and the node was started as pid {pid}")),
            Err(error) => Err(format!("{added}, but {error}")),
        }
    }

    /// Waits until the other members know of the node: it may ask any of them for the members when it starts.
    async fn wait_until_known(&self, context: &Context<'_>, node: &NodeSpec, members: &[u16]) {
        let wait = async {
            for &member in members.iter().filter(|member| **member != self.node) {
                let Ok(other) = spec(context, member).await else {
                    continue;
                };
                while context.cluster.status(member).is_up()
                    && !matches!(self.members.is_member(node, &other).await, Ok(true))
                {
                    tokio::time::sleep(ASK_AGAIN).await;
                }
            }
        };
        // One that a fault holds back is not waited for.
        let _ = tokio::time::timeout(ASK_WITHIN, wait).await;
    }

    /// Gives a learner its vote once the store allows it, which is when it has caught up.
    async fn promote(&self, context: &Context<'_>) -> Result<String, String> {
        let promoted = self.ask(context, MemberChange::Promote).await?;
        self.serves(context, promoted).await
    }

    /// Waits until a node with a vote serves, and records whether it does.
    async fn serves(&self, context: &Context<'_>, seen: String) -> Result<String, String> {
        // From now on it has to serve.
        self.rollout.joined(self.node);
        let begun = Instant::now();
        let (observed, evidence) = match context.serves(self.node, begun + HEAL_WITHIN).await {
            Ok(()) => {
                let ms = begun.elapsed().as_millis();
                (Outcome::Serves, format!("{seen}; it serves after {ms} ms"))
            }
            Err(error) => (
                Outcome::Halts(None),
                format!("{seen}, but it doesn't serve: {error}"),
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
            MemberChange::Remove => (Outcome::Accepted, "a member can be removed"),
            _ => (
                Outcome::Serves,
                "a node that the cluster has taken in serves",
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

    /// Asks the leader for a change until it is made. A request without an answer may have been carried out, so the
    /// members are looked at before each one.
    async fn ask(&self, context: &Context<'_>, change: MemberChange) -> Result<String, String> {
        let (name, node) = (
            context.cluster.id(self.node),
            spec(context, self.node).await?,
        );
        let until = Instant::now() + ASK_WITHIN;
        let (mut was_asked, mut is_accepted) = (false, false);
        let mut last = "no node is known to lead".to_owned();
        while Instant::now() < until {
            if let Some(leader) = leader(context).await {
                let is_member = self.members.is_member(&node, &leader).await;
                let is_made = match change {
                    MemberChange::Remove => is_member.map(|is_member| !is_member),
                    MemberChange::Promote => Ok(is_accepted),
                    _ => is_member,
                };
                match is_made {
                    Ok(true) if was_asked => {
                        return Ok(format!(
                            "`{change}` of {name} was accepted by {}",
                            leader.id
                        ));
                    }
                    Ok(true) if change == MemberChange::Remove => {
                        return Err(format!("{name} can't be removed: it is no member"));
                    }
                    Ok(true) => return Err(format!("{name} can't be added: it is a member")),
                    Ok(false) if is_accepted => last = "the members are as before".to_owned(),
                    Ok(false) => {
                        was_asked = true;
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
            tokio::time::sleep(ASK_AGAIN).await;
        }
        let seconds = ASK_WITHIN.as_secs();
        Err(format!(
            "`{change}` of {name} was not made within {seconds} s: {last}"
        ))
    }

    /// The members by the leader's account, learners included.
    async fn members_now(&self, context: &Context<'_>) -> Result<Vec<u16>, String> {
        let leader = leader(context).await.ok_or("no node is known to lead")?;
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

async fn spec(context: &Context<'_>, node: u16) -> Result<NodeSpec, String> {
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

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        // What comes of the node is recorded here.
        let _judging = self.rollout.judging([self.node]);
        let protocol = FileProtocol {
            step: self,
            context,
        };
        let response = change_membership(&protocol, self.change).await;
        match response.outcome {
            Outcome::Accepted => Ok(response.evidence),
            _ => Err(response.evidence),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("it stays".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: the membership stays".to_owned())
    }
}
