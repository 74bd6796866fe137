//! `admin`: a call of the store's encryption administration. A step: it stays.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_nemesis::{
    ActiveFault, Context, Fault, FaultKind, Field, InFlight, PAUSE, PlannedFault, Seconds, Target,
    Targets,
};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{Call, EpochChoice, Mistake, Outcome, Send, Step};

use super::outcome::OutcomeSubject;
use super::reachability::Reachability;
use super::standstill::no_halt_rule;
use super::{EXPECT, ResolvedEntry, StepContext, Supervision};
use crate::operator::{Answer, ExitReason, KeyState};
use crate::request::{CallRequest, read};
use crate::rollout::{Expect, Members, StepRule};

pub static ADMIN: FaultKind = FaultKind {
    name: "admin",
    does: "makes a call of the encryption administration on the leader or on a node: bootstrap, enable-storage-envelope, enable-raft-envelope, rotate-storage, rotate-raft, register-writer or resync; once, twice, concurrently, or again after others; with the client's deadline cut short, another epoch or a mistake; it stays",
    proves: "the store's answer: accepted at a log index, and shown by a majority of the nodes in their own key state; or refused by name, with the keys of all nodes unchanged; with a fault `during` it, that it was sent",
    holds_nodes: false,
    targets: Targets {
        all: "\"leader\" (which may be left out), \"follower\" or one node",
        leader_if_unsaid: true,
        ..Targets::ONE_NODE
    },
    fields: &[
        Field::of::<Call>("call"),
        Field::of::<Send>("send"),
        Field::of::<Seconds>("deadline"),
        Field::of::<EpochChoice>("epoch"),
        Field::of::<Mistake>("mistake"),
        EXPECT,
    ],
    describe: CallRequest::describe,
    calls: true,
    ..FaultKind::STEP
};

impl CallRequest {
    /// The call that an entry makes, if it is an `admin`.
    pub fn of(planned: &PlannedFault) -> Option<Self> {
        let is_call = planned.kind == &ADMIN;
        read(&planned.details).ok().filter(|_| is_call)
    }
}

/// Time between a refusal and the check that it changed nothing.
const SETTLE: Duration = Duration::from_millis(300);
/// Time until a node that did not answer is asked again.
const AGAIN: Duration = Duration::from_secs(1);
/// How long a node that was behind the others may take to show the keys that they had.
const CATCH_UP: Duration = Duration::from_secs(10);

struct AdminStep<'a> {
    supervision: &'a Supervision<'a>,
    /// The node that gets the call.
    nodes: Vec<u16>,
    /// Whether the plan names the node, rather than the leader.
    named: bool,
    request: CallRequest,
    expect: Expect,
    flight: InFlight,
    /// Whether a fault is to hit the call, so that its answer may be lost.
    hit: bool,
    result: CallResult,
}

/// The result of the call.
enum CallResult {
    Nothing,
    Accepted(u64),
    /// Refused, or accepted without an index, as expected.
    Settled(String),
    Lost,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(AdminStep {
        supervision,
        named: entry.planned.target != Target::Leader,
        request: CallRequest::of(entry.planned).ok_or("it does not say what to call")?,
        expect: Expect::of(entry.planned),
        hit: entry.flight.is_some(),
        flight: entry.flight.cloned().unwrap_or_default(),
        nodes: entry.nodes,
        result: CallResult::Nothing,
    }))
}

impl AdminStep<'_> {
    async fn step(&self, context: &StepContext<'_>, reachability: &Reachability) -> Step {
        let at = self.nodes.first().copied().unwrap_or_default();
        let leader = context.run.leader.leader().await;
        Step::Call {
            call: self.request.call,
            at,
            // If the plan names the node, it may be the leader though no node reports one.
            leads: !self.named || leader.is_none_or(|leader| leader == at),
            send: self.request.send,
            epoch: self.request.epoch,
            mistake: self.request.mistake,
            disturbed: self.hit || self.request.deadline.is_some() || context.run.is_disturbed(),
            unreachable: reachability.unreachable_from(at),
        }
    }

    /// Sends the call, and records its outcome.
    async fn send(
        &self,
        context: &StepContext<'_>,
        rule: &StepRule,
        step: &Step,
        reachability: &Reachability,
    ) -> (Answer, String) {
        let judging = context.rollout.judging(rule.members.keys().copied());
        let (ends, before) = (context.log_ends().await, keys(context).await);
        for keys in before.values() {
            context.rollout.observe_keys(keys);
        }
        let open_call = context.rollout.begin_call();
        let mut answer = self.call(context).await;
        let may = rule.consequences(&Outcome::Indeterminate).0;
        let halted = context.detect_halt(&mut answer, &may, &ends).await;
        let later = match rule.allows(&answer.outcome) {
            true => None,
            false => {
                self.rule_after_change(context, step, reachability, &answer.outcome)
                    .await
            }
        };
        let (rule, step) = later.as_ref().map_or((rule, step), |(m, s)| (m, s));
        let about = OutcomeSubject {
            facts: self.facts(context, &answer, &halted),
            node: None,
            expected: &rule.outcomes,
        };
        context.outcome(rule, about, &answer.outcome, &answer.evidence);
        let mut texts = vec![answer.evidence.clone()];
        let (members, unchanged) = rule.consequences(&answer.outcome);
        let is_repeated = self.request.send.is_earlier() && answer.outcome == Outcome::Accepted;
        if unchanged && (is_repeated || matches!(answer.outcome, Outcome::Refused(_))) {
            texts.push(self.unchanged(context, rule, before, is_repeated).await);
        }
        let (mut members, more) = context.members(rule, &members, &ends).await;
        texts.extend(more);
        let halted = halted.into_iter();
        members.extend(halted.map(|(node, reason)| (node, Outcome::Halts(reason.name))));
        context.observe(step, answer.outcome.clone(), members);
        if let (Outcome::Accepted, Some(index)) = (&answer.outcome, answer.index) {
            context.rollout.committed_at(index);
        }
        drop((judging, open_call));
        (answer, texts.join("; "))
    }

    /// The rule for the call on the cluster as it is after it, if that explains the outcome.
    async fn rule_after_change(
        &self,
        context: &StepContext<'_>,
        step: &Step,
        before: &Reachability,
        outcome: &Outcome,
    ) -> Option<(StepRule, Step)> {
        let leader = context.run.leader.leader().await;
        let now = context.reachability();
        // A member that could be asked before the call may be gone after it.
        let away = |at: u16| {
            let mut away = before.unreachable_from(at);
            away.retain(|node| now.unreachable_from(at).contains(node));
            away
        };
        context
            .rollout
            .rule_after_change(step, &self.expect, outcome, (leader, self.named), away)
    }

    /// Returns the facts of the call's outcome. `halted` has the members that it halted.
    fn facts(
        &self,
        context: &StepContext<'_>,
        answer: &Answer,
        halted: &BTreeMap<u16, ExitReason>,
    ) -> OutcomeFacts {
        let node = self.nodes.first().map(|&node| context.run.cluster.id(node));
        OutcomeFacts {
            subject: StepSubject::call(self.request.call, self.request, node),
            log_line: halted
                .values()
                .next_back()
                .map(|reason| reason.line.clone()),
            // A repeated request may be committed later without changing anything.
            log_index: answer.first_index.or(answer.index),
        }
    }

    /// Sends a call without an expected outcome; it only must not halt the cluster.
    async fn call_unjudged(&self, context: &StepContext<'_>) -> Answer {
        let ends = context.log_ends().await;
        let _open_call = context.rollout.begin_call();
        let mut answer = self.call(context).await;
        let halted = context
            .detect_halt(&mut answer, &Members::new(), &ends)
            .await;
        if matches!(answer.outcome, Outcome::Halts(_)) {
            let rule = no_halt_rule();
            let about = OutcomeSubject {
                facts: self.facts(context, &answer, &halted),
                node: None,
                expected: &rule.outcomes,
            };
            context.outcome(&rule, about, &answer.outcome, &answer.evidence);
        }
        answer
    }

    async fn call(&self, context: &StepContext<'_>) -> Answer {
        let at = self.nodes.first().copied().filter(|_| self.named);
        let answer = context.operator.call(&self.request, at, &self.flight).await;
        self.flight.over();
        answer
    }

    /// Whether a call that was refused, or that repeats an earlier one, has left all keys alone.
    async fn unchanged(
        &self,
        context: &StepContext<'_>,
        rule: &StepRule,
        before: BTreeMap<u16, KeyState>,
        is_repeated: bool,
    ) -> String {
        tokio::time::sleep(SETTLE).await;
        let mut after = keys(context).await;
        let silent = |after: &BTreeMap<u16, KeyState>| {
            let reachability = context.reachability();
            let gone = |node: &&u16| reachability.runs(**node) && !after.contains_key(*node);
            before.keys().find(gone).copied()
        };
        // A busy node answers a little later.
        if silent(&after).is_some() {
            tokio::time::sleep(AGAIN).await;
            after = keys(context).await;
        }
        let names = |node: u16| context.run.cluster.id(node).to_owned();
        let is_old = |keys: &KeyState| context.rollout.was_shown(keys);
        // While a node catches up, it passes through keys that the others have left behind.
        let were_apart = before
            .values()
            .any(|keys| before.values().next() != Some(keys));
        let deadline = Instant::now() + CATCH_UP;
        while were_apart && changed(&before, &after, is_old).is_some() && Instant::now() < deadline
        {
            tokio::time::sleep(SETTLE).await;
            after = keys(context).await;
        }
        let (outcome, evidence) = match (changed(&before, &after, is_old), silent(&after)) {
            (Some((node, is)), _) => {
                let was = before.get(&node);
                let was = was.map_or_else(|| "no keys".to_owned(), KeyState::to_string);
                (
                    Outcome::Changed,
                    format!("{}: {was}; then {is}", names(node)),
                )
            }
            (None, Some(node)) => (
                Outcome::Unknown,
                format!("{} showed its keys before, and none after", names(node)),
            ),
            // Nodes without keys show none, and have none to change.
            (None, None) => (
                Outcome::Unchanged,
                format!("{} nodes show the keys they showed before", before.len()),
            ),
        };
        let about = OutcomeSubject {
            facts: OutcomeFacts::of(StepSubject::keys_after(self.request, is_repeated), None),
            node: None,
            expected: &[Outcome::Unchanged],
        };
        context.outcome(rule, about, &outcome, &evidence);
        format!("keys are {outcome}")
    }
}

/// A node that shows keys after a refusal which no node showed before. A node that was behind may have caught up, and a
/// node that was away may still have old keys.
fn changed(
    before: &BTreeMap<u16, KeyState>,
    after: &BTreeMap<u16, KeyState>,
    is_old: impl Fn(&KeyState) -> bool,
) -> Option<(u16, KeyState)> {
    let known = |node: &u16, keys: &KeyState| {
        before.values().any(|was| was == keys) || (!before.contains_key(node) && is_old(keys))
    };
    let new = after.iter().find(|(node, keys)| !known(node, keys))?;
    Some((*new.0, *new.1))
}

/// The keys that each node shows; nodes that don't answer are left out.
async fn keys(context: &StepContext<'_>) -> BTreeMap<u16, KeyState> {
    let (mut all, reachability) = (BTreeMap::new(), context.reachability());
    for node in 0..context.run.cluster.node_count() {
        if reachability.runs(node)
            && let Some(keys) = context.operator.keys(node).await
        {
            all.insert(node, keys);
        }
    }
    all
}

#[async_trait]
impl Fault for AdminStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let reachability = context.reachability();
        let step = self.step(context, &reachability).await;
        let (answer, texts, judged) = match context.rollout.rule(&step, &self.expect) {
            Some(rule) => {
                let (answer, texts) = self.send(context, &rule, &step, &reachability).await;
                (answer, texts, true)
            }
            None => {
                let answer = self.call_unjudged(context).await;
                let texts = answer.evidence.clone();
                (answer, texts, false)
            }
        };
        let call = &self.request;
        match (answer.outcome, answer.index) {
            (Outcome::Accepted, Some(index)) => {
                self.result = CallResult::Accepted(index);
                Ok(format!("{call} was accepted: {texts}"))
            }
            (Outcome::Indeterminate, _) if self.hit || self.request.deadline.is_some() => {
                self.result = CallResult::Lost;
                Ok(format!("{call} was sent, and its answer was lost: {texts}"))
            }
            (outcome @ Outcome::Halts(_), _) => {
                self.result = CallResult::Settled(outcome.to_string());
                Ok(format!(
                    "{call} was committed, and halts every node that applies it: {texts}"
                ))
            }
            (outcome @ (Outcome::Accepted | Outcome::Refused(_)), _) if judged => {
                self.result = CallResult::Settled(outcome.to_string());
                Ok(format!("{call}: {outcome}: {texts}"))
            }
            _ => Err(format!("{call} was not done: {texts}")),
        }
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        match &self.result {
            CallResult::Accepted(index) if context.rollout.majority_applies() => {
                let nodes = nodes_that_can_apply(context);
                let applied = context.operator.applied(*index, &nodes).await;
                // Killing a container can take longer than the call, so its victim may have been counted as up.
                let survivors = nodes_that_can_apply(context);
                if applied.is_err() && self.hit && survivors.len() < nodes.len() {
                    return context.operator.applied(*index, &survivors).await;
                }
                applied
            }
            CallResult::Accepted(index) => {
                Ok(format!("no majority can apply index {index}, by design"))
            }
            CallResult::Settled(outcome) => Ok(format!("it came to: {outcome}")),
            CallResult::Lost => Ok("it may have been committed".to_owned()),
            CallResult::Nothing => Err(format!("{} was not accepted", self.request)),
        }
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: keys only ever go forward".to_owned())
    }
}

/// The nodes that are up and not paused, as a paused node can't apply the entry.
fn nodes_that_can_apply(context: &StepContext<'_>) -> Vec<u16> {
    let paused = |fault: &ActiveFault| fault.kind == &PAUSE;
    let paused: Vec<_> = context.run.others().filter(paused).collect();
    let mut nodes = context.run.nodes_up();
    nodes.retain(|node| !paused.iter().any(|fault| fault.nodes.contains(node)));
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(keys: &[(u16, u32)]) -> BTreeMap<u16, KeyState> {
        let state = |&(node, storage_key): &(u16, u32)| {
            let state = KeyState {
                storage_key,
                ..KeyState::default()
            };
            (node, state)
        };
        keys.iter().map(state).collect()
    }

    #[test]
    fn keys_that_no_node_had_before_are_a_change() {
        let is_old = |keys: &KeyState| keys.storage_key == 3;
        let node = |before: &[(u16, u32)], after: &[(u16, u32)]| {
            changed(&shown(before), &shown(after), is_old).map(|(node, _)| node)
        };
        let before = [(0, 7), (1, 7), (2, 5)];
        assert_eq!(
            node(&before, &[(0, 7), (1, 7), (2, 7)]),
            None,
            "it has caught up"
        );
        assert_eq!(node(&before, &[(0, 7)]), None);
        assert_eq!(node(&before, &[(0, 7), (1, 9)]), Some(1));
        assert_eq!(node(&[(0, 7)], &[(0, 7), (1, 3)]), None, "it was away");
        assert_eq!(node(&[(0, 7)], &[(0, 3)]), Some(0), "old keys are back");
        assert_eq!(node(&[], &[(2, 7)]), Some(2));
        assert_eq!(node(&[], &[]), None);
    }
}
