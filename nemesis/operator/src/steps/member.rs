//! `member`: a node added to the cluster, given a vote, removed or replaced. A step: it stays.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{
    Context, Fault, FaultKind, Field, GRACE, HEAL_WITHIN, PlannedFault, Target, Targets,
    is_asked_to_end,
};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{MemberChange, Outcome, Step, Tamper};

use super::outcome::OutcomeSubject;
use super::starting::{Start, rolled};
use super::{
    ENCRYPTION, EXPECT, FLAG, KEK, RELEASE, ROTATE_ON_STARTUP, ResolvedEntry, SIDECAR, StepContext,
    Supervision,
};
use crate::membership::{MemberProtocol, change_membership};
use crate::operator::Answer;
use crate::request::{Member, Roll, read};
use crate::rollout::{Expect, StepRule};

pub static MEMBER: FaultKind = FaultKind {
    name: "member",
    does: "changes the membership (`change`): add-learner or add-voter start a spare node and add it (one that was removed before gets an empty disk), promote gives a learner its vote, remove takes a member out and ends it, replace removes a member, wipes its disk, adds it again as a learner, and gives it its vote once it has caught up; a newcomer can have its own release and flags",
    needs: "a plan that names it; spare nodes for those that are added (`spares`)",
    proves: "the cluster's own configuration shows the change, and a newcomer serves; or it is refused by name",
    explains: is_asked_to_end,
    targets: Targets {
        fits: |target| matches!(target, Target::Nodes(nodes) if nodes.len() == 1),
        all: "one node by name",
        ..Targets::NODES
    },
    fields: &[
        RELEASE,
        ENCRYPTION,
        FLAG,
        KEK,
        SIDECAR,
        ROTATE_ON_STARTUP,
        Field::of::<MemberChange>("change"),
        EXPECT,
    ],
    describe: Member::describe,
    ..FaultKind::STEP
};

impl Member {
    /// The change that an entry makes, if it is a `member`.
    pub fn of(planned: &PlannedFault) -> Option<Self> {
        let is_change = planned.kind == &MEMBER;
        read(&planned.details).ok().filter(|_| is_change)
    }
}

/// Time between two looks at a newcomer's applied index.
const LOOK_EVERY: Duration = Duration::from_millis(100);

struct MemberStep<'a> {
    supervision: &'a Supervision<'a>,
    nodes: Vec<u16>,
    change: MemberChange,
    /// Flags and release of a newcomer.
    roll: Roll,
    expect: Expect,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    let Member { change, roll } =
        Member::of(entry.planned).ok_or("it does not say what to change")?;
    Ok(Box::new(MemberStep {
        supervision,
        nodes: entry.nodes,
        change,
        roll,
        expect: Expect::of(entry.planned),
    }))
}

impl MemberStep<'_> {
    /// Carries out the change; returns the answer to its last request.
    async fn perform(&self, context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Answer {
        // Checked first: a store that can't take the node back must not lose it.
        let joining = if self.change.adds() {
            context.operator.joining(spec, self.change)
        } else {
            Ok(spec.clone())
        };
        let joining = match joining {
            Ok(joining) => joining,
            Err(error) => return Answer::failed(error),
        };
        let protocol = OperatorProtocol {
            context,
            node,
            spec,
            joining,
            change: self.change,
        };
        change_membership(&protocol, self.change).await
    }
}

/// Changes the membership through the store's [`Operator`](crate::Operator).
struct OperatorProtocol<'a> {
    context: &'a StepContext<'a>,
    node: u16,
    spec: &'a NodeSpec,
    /// The spec with which the node starts when it is added.
    joining: NodeSpec,
    change: MemberChange,
}

#[async_trait]
impl MemberProtocol for OperatorProtocol<'_> {
    fn joins_as_learner(&self) -> bool {
        self.context
            .operator
            .joins_as_learner(self.spec, self.change)
    }

    async fn remove(&self) -> Answer {
        remove(self.context, self.node, self.spec).await
    }

    async fn add(&self, role: MemberChange) -> Answer {
        match wipe_if_removed(self.context, self.node, self.spec) {
            Ok(()) => {
                add(
                    self.context,
                    (self.node, self.joining.clone()),
                    self.spec,
                    role,
                )
                .await
            }
            Err(error) => Answer::failed(error),
        }
    }

    async fn promote(&self) -> Answer {
        self.context
            .operator
            .member(MemberChange::Promote, self.spec)
            .await
    }
}

/// Takes a member out and ends it.
async fn remove(context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Answer {
    let answer = context.operator.member(MemberChange::Remove, spec).await;
    if answer.outcome != Outcome::Accepted {
        return answer;
    }
    // A node that left is never started on its old disk.
    context.rollout.left(node);
    if let Err(error) = context.run.cluster.stop(node, GRACE).await {
        return Answer::failed(error.to_string());
    }
    context.rollout.ended(node);
    answer
}

/// Wipes the disk of a node that was removed from the cluster: it comes back as a newcomer.
fn wipe_if_removed(context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Result<(), String> {
    if context.rollout.was_removed(node) {
        context.operator.tamper(spec, &[Tamper::DataWiped], None)?;
        context.rollout.forget_halt(node);
        context.rollout.ran_on_disk(node);
    }
    Ok(())
}

/// Starts a node and asks for it to be a member.
async fn add(
    context: &StepContext<'_>,
    (node, joining): (u16, NodeSpec),
    spec: &NodeSpec,
    change: MemberChange,
) -> Answer {
    context.rollout.started(node);
    if let Err(error) = context.run.cluster.restart(node, joining).await {
        return Answer::failed(error.to_string());
    }
    let answer = context.operator.member(change, spec).await;
    if answer.outcome != Outcome::Accepted {
        context.rollout.ended(node);
        let _ = context.run.cluster.stop(node, GRACE).await;
        return answer;
    }
    match context.run.serves(node, Instant::now() + HEAL_WITHIN).await {
        Ok(()) => {
            context.rollout.joined(node);
            catch_up(context, node).await;
            answer
        }
        Err(error) => {
            // That its process is gone may be noticed only when this step is over.
            context.rollout.ended(node);
            let reason = context.exit_reason(node, None).await;
            let line = reason.map(|reason| reason.line).unwrap_or_default();
            let evidence = format!("{}, but it does not serve: {error} {line}", answer.evidence);
            Answer {
                outcome: Outcome::Halts(None),
                evidence,
                ..answer
            }
        }
    }
}

/// Waits until a newcomer has applied the entries that the others had when it joined, as later steps are judged by that.
async fn catch_up(context: &StepContext<'_>, node: u16) {
    let mut goal = 0;
    for other in context.run.nodes_up() {
        let progress = context.operator.progress(other).await;
        goal = goal.max(progress.map_or(0, |progress| progress.applied));
    }
    let until = Instant::now() + HEAL_WITHIN;
    while Instant::now() < until && context.run.cluster.status(node).is_up() {
        let progress = context.operator.progress(node).await;
        if progress.is_ok_and(|progress| progress.applied >= goal) {
            return;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

#[async_trait]
impl Fault for MemberStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let node = *self.nodes.first().ok_or("no node is named")?;
        let name = context.run.cluster.id(node);
        let spec = rolled(context, node, &self.roll).await?;
        let step = Step::Member {
            change: self.change,
            node,
            setup: context.operator.setup(&spec)?,
            collides: context.operator.collides(&spec),
            disturbed: context.run.is_disturbed(),
        };
        context.note_ends();
        let rule = context.rollout.rule(&step, &self.expect);
        let members = rule.iter().flat_map(|rule| rule.members.keys().copied());
        let judging = context.rollout.judging(members.chain([node]));
        let ends = context.log_ends().await;
        let answer = self.perform(context, node, &spec).await;
        // A learner that has ended meanwhile could not be promoted.
        context.note_ends();
        let later = context.rollout.rule(&step, &self.expect);
        let is_explained = |rule: &StepRule| rule.allows(&answer.outcome);
        let rule = match rule.as_ref().is_none_or(is_explained) {
            true => rule,
            false => later.filter(is_explained).or(rule),
        };
        let mut texts = vec![answer.evidence.clone()];
        let mut seen = Default::default();
        if let Some(rule) = &rule {
            let log_line = match answer.outcome {
                Outcome::Halts(_) => context.run.log_line(node).await,
                _ => None,
            };
            let about = OutcomeSubject {
                facts: OutcomeFacts::of(StepSubject::membership(self.change, name), log_line),
                node: None,
                expected: &rule.outcomes,
            };
            context.outcome(rule, about, &answer.outcome, &answer.evidence);
            let (members, more) = context
                .members(rule, &rule.consequences(&answer.outcome).0, &ends)
                .await;
            seen = members;
            texts.extend(more);
        }
        context.observe(&step, answer.outcome.clone(), seen);
        drop(judging);
        let was_learner = self.change != MemberChange::AddLearner
            && self.change.adds()
            && context.operator.joins_as_learner(&spec, self.change);
        if was_learner && answer.outcome == Outcome::Accepted {
            // From now on its disk names the other members.
            let joined = Start {
                node,
                spec: Some(context.operator.joined(&spec)),
                tampers: &[],
                saves: false,
                expect: &Expect::default(),
                step: false,
            };
            texts.push(joined.perform(context).await?.evidence);
        }
        let texts = format!(
            "{} {name}: {}: {}",
            self.change,
            answer.outcome,
            texts.join("; ")
        );
        match answer.outcome {
            Outcome::Accepted => Ok(texts),
            Outcome::Refused(_) | Outcome::Halts(_) if rule.is_some() => Ok(texts),
            _ => Err(texts),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("it stays".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: the membership stays".to_owned())
    }
}
