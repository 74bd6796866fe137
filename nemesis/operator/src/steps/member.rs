//! The `member` step: adds, promotes, removes or replaces a node. It is not undone.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{
    Context, Fault, FaultKind, Field, GRACE, HEAL_WITHIN, PlannedFault, Target, Targets,
};
use keyquake_record::{FaultFacts, MembershipFacts, OutcomeFacts, StepSubject};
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
    does: "changes the membership (`change`): add-learner and add-voter start a spare node and add it (a previously \
         removed node gets an empty disk); promote makes a learner a voter; remove takes a member out of the cluster \
         and stops it; replace removes a member, wipes its disk, adds it as a learner and promotes it once it has \
         caught up; a joining node can have its own release and flags",
    needs: "must be scheduled in a plan; a spare node (`spares`) for each node to add",
    proves: "the cluster's configuration shows the change and a joining node serves requests, or the change is \
         rejected with a named error",
    targets: Targets {
        fits: |target| matches!(target, Target::Nodes(nodes) if nodes.len() == 1),
        all: "one named node",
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
    /// Returns the change of a `member` entry, or `None` for any other entry.
    pub fn of(planned: &PlannedFault) -> Option<Self> {
        let is_change = planned.kind == &MEMBER;
        read(&planned.details).ok().filter(|_| is_change)
    }
}

/// The interval at which a joining node's applied index is polled.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

struct MemberStep<'a> {
    supervision: &'a Supervision<'a>,
    nodes: Vec<u16>,
    change: MemberChange,
    /// The flags and release of a joining node.
    roll: Roll,
    expect: Expect,
    /// Whether the joining node was rejected, and [cannot read](lacks_compression) what the members may write.
    is_incompatible: AtomicBool,
    accepted: Option<MembershipFacts>,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    let Member { change, roll } =
        Member::of(entry.planned).ok_or("the step does not specify a valid `change`")?;
    Ok(Box::new(MemberStep {
        supervision,
        nodes: entry.nodes,
        change,
        roll,
        expect: Expect::of(entry.planned),
        is_incompatible: AtomicBool::new(false),
        accepted: None,
    }))
}

impl MemberStep<'_> {
    /// Performs the change and returns the response to its last request.
    async fn perform(&self, context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Answer {
        // First check that the store supports joining, so that a node is not removed if it cannot be added back.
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
            is_incompatible: &self.is_incompatible,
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
    is_incompatible: &'a AtomicBool,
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
            Ok(()) => add(self, role).await,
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

/// Removes a member from the cluster and stops it.
async fn remove(context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Answer {
    let response = context.operator.member(MemberChange::Remove, spec).await;
    if response.outcome != Outcome::Accepted {
        return response;
    }
    // Record the removal, so that the node is never restarted on its old disk.
    context.rollout.left(node);
    if let Err(error) = context.run.cluster.stop(node, GRACE).await {
        return Answer::failed(error.to_string());
    }
    context.rollout.exited(node);
    response
}

/// Wipes the disk of a removed node, so that it rejoins as a new member.
fn wipe_if_removed(context: &StepContext<'_>, node: u16, spec: &NodeSpec) -> Result<(), String> {
    if context.rollout.was_removed(node) {
        context.operator.tamper(spec, &[Tamper::DataWiped], None)?;
        context.rollout.forget_halt(node);
        context.rollout.ran_on_disk(node);
    }
    Ok(())
}

/// Starts a node and requests that it be added to the cluster.
async fn add(protocol: &OperatorProtocol<'_>, change: MemberChange) -> Answer {
    let &OperatorProtocol {
        context,
        node,
        spec,
        ..
    } = protocol;
    let joining = protocol.joining.clone();
    context.rollout.started(node);
    if let Err(error) = context.run.cluster.restart(node, joining).await {
        return Answer::failed(error.to_string());
    }
    // The leader may ask the node for its capabilities. A majority may also need a new voter: the cluster has no leader
    // until that voter responds, and the voter may need a leader to finish starting.
    wait_until_applied(context, node, 0).await;
    let response = context.operator.member(change, spec).await;
    if response.outcome != Outcome::Accepted {
        if matches!(response.outcome, Outcome::Refused(_)) && lacks_compression(context, node).await
        {
            protocol.is_incompatible.store(true, Ordering::Relaxed);
        }
        context.rollout.exited(node);
        let _ = context.run.cluster.stop(node, GRACE).await;
        return response;
    }
    match context.run.serves(node, Instant::now() + HEAL_WITHIN).await {
        Ok(()) => {
            context.rollout.joined(node);
            catch_up(context, node).await;
            response
        }
        Err(error) => {
            // Mark the exit as checked now, because it might not be noticed until after this step has finished.
            context.rollout.exited(node);
            let reason = context.exit_reason(node, None).await;
            let line = reason.map(|reason| reason.line).unwrap_or_default();
            let evidence = format!(
                "{}, but the node is not serving requests: {error} {line}",
                response.evidence
            );
            Answer {
                outcome: Outcome::Halts(None),
                evidence,
                ..response
            }
        }
    }
}

/// Returns whether a member can read compressed envelopes, but the joining node cannot.
async fn lacks_compression(context: &StepContext<'_>, node: u16) -> bool {
    for member in context.run.members() {
        if context.operator.reads_compressed(member).await == Some(true) {
            return context.operator.reads_compressed(node).await == Some(false);
        }
    }
    false
}

/// Waits until a joining node has applied all entries that the other nodes had when it joined. The checks of later
/// steps rely on this.
async fn catch_up(context: &StepContext<'_>, node: u16) {
    let mut goal = 0;
    for other in context.run.nodes_up() {
        let progress = context.operator.progress(other).await;
        goal = goal.max(progress.map_or(0, |progress| progress.applied));
    }
    wait_until_applied(context, node, goal).await;
}

/// Waits until a node reports an applied index of at least `index`. Gives up if the node exits or the time runs out.
async fn wait_until_applied(context: &StepContext<'_>, node: u16, index: u64) {
    let until = Instant::now() + HEAL_WITHIN;
    while Instant::now() < until && context.run.cluster.status(node).is_up() {
        let progress = context.operator.progress(node).await;
        if progress.is_ok_and(|progress| progress.applied >= index) {
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[async_trait]
impl Fault for MemberStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            membership: self.accepted,
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let node = *self.nodes.first().ok_or("the step has no target node")?;
        let name = context.run.cluster.id(node);
        let spec = rolled(context, node, &self.roll).await?;
        let mut step = Step::Member {
            change: self.change,
            node,
            setup: context.setup(&spec)?,
            collides: context.operator.collides(&spec),
            disturbed: context.run.is_disturbed(),
        };
        context.record_exits();
        let rule = context.rollout.rule(&step, &self.expect);
        let members = rule.iter().flat_map(|rule| rule.members.keys().copied());
        let exit_guard = context.rollout.exit_checks(members.chain([node]));
        let ends = context.log_ends().await;
        let response = self.perform(context, node, &spec).await;
        self.accepted = (response.outcome == Outcome::Accepted).then_some(MembershipFacts {
            log_index: response.index,
        });
        // Compression depends on the build, which the model does not know. A disturbed step may be rejected.
        if let Step::Member { disturbed, .. } = &mut step
            && rule
                .as_ref()
                .is_some_and(|rule| !rule.allows(&response.outcome))
        {
            *disturbed |= self.is_incompatible.load(Ordering::Relaxed);
        }
        // Update the model first, because an exit during the step can explain the outcome. For example, a learner that
        // has exited can't be promoted.
        context.record_exits();
        let later = context.rollout.rule(&step, &self.expect);
        let is_explained = |rule: &StepRule| rule.allows(&response.outcome);
        let rule = if rule.as_ref().is_none_or(is_explained) {
            rule
        } else {
            later.filter(is_explained).or(rule)
        };
        let mut texts = vec![response.evidence.clone()];
        let mut seen = Default::default();
        if let Some(rule) = &rule {
            let log_line = match response.outcome {
                Outcome::Halts(_) => context.run.log_line(node).await,
                _ => None,
            };
            let about = OutcomeSubject {
                facts: OutcomeFacts::of(StepSubject::membership(self.change, name), log_line),
                node: None,
                expected: &rule.outcomes,
            };
            context.outcome(rule, about, &response.outcome, &response.evidence);
            let (members, more) = context
                .members(rule, &rule.consequences(&response.outcome).0, &ends)
                .await;
            seen = members;
            texts.extend(more);
        }
        context.observe(&step, response.outcome.clone(), seen);
        // The checker finds the failures of this node among its recorded processes.
        context.rollout.account_for_exits(node);
        drop(exit_guard);
        let was_learner = self.change != MemberChange::AddLearner
            && self.change.adds()
            && context.operator.joins_as_learner(&spec, self.change);
        if was_learner && response.outcome == Outcome::Accepted {
            // Restart the node without the flags for joining, because its disk now lists the other members.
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
            response.outcome,
            texts.join("; ")
        );
        match response.outcome {
            Outcome::Accepted => Ok(texts),
            Outcome::Refused(_) | Outcome::Halts(_) if rule.is_some() => Ok(texts),
            _ => Err(texts),
        }
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the change is permanent".to_owned())
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: membership changes are permanent".to_owned())
    }
}
