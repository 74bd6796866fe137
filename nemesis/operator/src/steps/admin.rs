//! The `admin` step: sends a call to the store's encryption admin API. It is not undone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_nemesis::{
    ActiveFault, Context, Fault, FaultKind, Field, InFlight, PAUSE, PlannedFault, Seconds, Target,
    Targets,
};
use keyquake_record::{FaultFacts, KeyChangeFacts, OutcomeFacts, RotationFacts, Skip, StepSubject};
use keyquake_rollout::{Call, EpochChoice, Mistake, Outcome, Send, Step};

use super::outcome::OutcomeSubject;
use super::reachability::Reachability;
use super::reported_keys::{changed, is_rotated, keys, may_rotate_on_startup, reactivated};
use super::rotation::Rotation;
use super::standstill::no_halt_rule;
use super::{EXPECT, ResolvedEntry, StepContext, Supervision};
use crate::operator::{Answer, ExitReason, KeyState};
use crate::request::{CallRequest, read};
use crate::rollout::{Expect, Members, StepRule};

pub static ADMIN: FaultKind = FaultKind {
    name: "admin",
    does: "sends an encryption admin call to the leader or a given node: bootstrap, enable-storage-envelope, \
           enable-raft-envelope, rotate-storage, rotate-raft, register-writer, resync, rewrap-deks, rewrite, \
           retire-dek or retire-raft-dek; the call can be sent once, twice, concurrently or again after later calls, \
           and with a short deadline, a different epoch or a deliberately invalid request; the step is never undone",
    proves: "the store accepts the call at a log index and a majority of the nodes report the new key state, or it \
        rejects the call with a named error and no node's keys change; if a fault with a `during` trigger interrupts \
        the call, the only evidence required is that the call was sent; a rotation must also change the active key",
    holds_nodes: false,
    targets: Targets {
        all: "\"leader\" (the default), \"follower\" or one node",
        defaults_to_leader: true,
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
    call: |details, _| details.get("call")?.as_str(),
    ..FaultKind::STEP
};

impl CallRequest {
    /// Returns the call of an `admin` entry, or `None` for any other entry.
    pub fn of(planned: &PlannedFault) -> Option<Self> {
        let is_call = planned.kind == &ADMIN;
        read(&planned.details).ok().filter(|_| is_call)
    }
}

/// How long to wait after a call is rejected before checking that no keys changed.
const SETTLE: Duration = Duration::from_millis(300);
/// The delay before retrying a node that did not respond.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a lagging node may take to report the same keys as the others.
const CATCH_UP: Duration = Duration::from_secs(10);

struct AdminStep<'a> {
    supervision: &'a Supervision<'a>,
    /// The node that receives the call.
    nodes: Vec<u16>,
    /// Whether the plan addresses a specific node, rather than the leader.
    named: bool,
    request: CallRequest,
    expect: Expect,
    flight: InFlight,
    /// Whether the plan injects a fault while the call is in flight, in which case its response may be lost.
    hit: bool,
    result: CallResult,
    /// Set while a call that is meant to rotate a key or to enable an envelope is in progress.
    rotation: Option<Arc<Rotation>>,
    rotated: Option<RotationFacts>,
    key_change: Option<KeyChangeFacts>,
    is_sent_to_leader: bool,
}

/// The result of the call.
enum CallResult {
    Nothing,
    Accepted(u64),
    /// The call had its expected outcome, and there is no log entry to wait for: it was rejected, or accepted without a
    /// log index.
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
        request: CallRequest::of(entry.planned)
            .ok_or("the step does not specify a valid `call`")?,
        expect: Expect::of(entry.planned),
        hit: entry.flight.is_some(),
        flight: entry.flight.cloned().unwrap_or_default(),
        nodes: entry.nodes,
        result: CallResult::Nothing,
        rotation: None,
        rotated: None,
        key_change: None,
        is_sent_to_leader: false,
    }))
}

impl AdminStep<'_> {
    async fn step(&self, context: &StepContext<'_>, reachability: &Reachability) -> Step {
        let at = self.nodes.first().copied().unwrap_or_default();
        let leader = context.run.leader.leader().await;
        Step::Call {
            call: self.request.call,
            at,
            // If no leader is known, assume that the node named in the plan is the leader.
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
        let exit_guard = context.rollout.exit_checks(rule.members.keys().copied());
        let (ends, before) = (context.log_ends().await, keys(context).await);
        for (node, keys) in &before {
            context.rollout.observe_keys(*node, keys);
        }
        let open_call = context.rollout.start_call();
        let kms_failures = affected_kms_requests(context);
        let mut response = self.call(context).await;
        let may = rule.consequences(&Outcome::Indeterminate).0;
        let halted = context.detect_halt(&mut response, &may, &ends).await;
        let later = if rule.allows(&response.outcome)
            && !context.rollout.may_mislead(step, &response.outcome)
        {
            None
        } else {
            self.rule_after_change(context, step, reachability, &response.outcome)
                .await
        };
        let (rule, step) = later.as_ref().map_or((rule, step), |(m, s)| (m, s));
        let about = OutcomeSubject {
            facts: self.outcome_facts(context, &response, &halted),
            node: None,
            expected: &rule.outcomes,
        };
        context.outcome(rule, about, &response.outcome, &response.evidence);
        let mut texts = vec![response.evidence.clone()];
        let (members, unchanged) = rule.consequences(&response.outcome);
        let is_repeated = self.request.send.is_earlier() && response.outcome == Outcome::Accepted;
        let must_keep_keys =
            unchanged && (is_repeated || matches!(response.outcome, Outcome::Refused(_)));
        if must_keep_keys && !open_call.has_overlapped() {
            texts.push(self.unchanged(context, rule, before, is_repeated).await);
        } else if is_repeated {
            texts.extend(self.check_reactivation(context, rule, &before).await);
        } else if must_keep_keys {
            let why = "another call was in flight";
            texts.push(self.skip_keys(context, rule, Skip::ConcurrentKeyChange, why));
        }
        let (mut members, more) = context.members(rule, &members, &ends).await;
        texts.extend(more);
        let halted = halted.into_iter();
        members.extend(halted.map(|(node, reason)| (node, Outcome::Halts(reason.name))));
        let modelled = match &response.outcome {
            // The model would require a halt at every later start, but the entry can be applied once the KMS is back.
            Outcome::Halts(_)
                if rule.allows(&Outcome::Accepted)
                    && affected_kms_requests(context) > kms_failures =>
            {
                Outcome::Accepted
            }
            outcome => outcome.clone(),
        };
        context.observe(step, modelled, members);
        if let (Outcome::Accepted, Some(index)) = (&response.outcome, response.index) {
            context.rollout.committed_at(index);
        }
        drop((exit_guard, open_call));
        (response, texts.join("; "))
    }

    /// Recomputes the allowed outcomes of the call from the current state of the cluster. Returns `None` if they do not
    /// include the observed outcome.
    async fn rule_after_change(
        &self,
        context: &StepContext<'_>,
        step: &Step,
        before: &Reachability,
        outcome: &Outcome,
    ) -> Option<(StepRule, Step)> {
        let leader = context.run.leader.leader().await;
        let now = context.reachability();
        let is_running = |node| context.run.cluster.status(node).is_up();
        context.rollout.wait_for_starts(is_running).await;
        // Include only members that were unreachable both before and after the call. Any other member may have been
        // reachable while the call was in flight.
        let away = |at: u16| {
            let mut away = before.unreachable_from(at);
            away.retain(|node| now.unreachable_from(at).contains(node));
            away
        };
        context
            .rollout
            .rule_after_change(step, &self.expect, outcome, (leader, self.named), away)
    }

    /// Returns the structured details of the call's outcome for the history. `halted` lists the members that halted
    /// because of the call.
    fn outcome_facts(
        &self,
        context: &StepContext<'_>,
        response: &Answer,
        halted: &BTreeMap<u16, ExitReason>,
    ) -> OutcomeFacts {
        let node = self.nodes.first().map(|&node| context.run.cluster.id(node));
        OutcomeFacts {
            subject: StepSubject::call(self.request.call, self.request, node),
            log_line: halted
                .values()
                .next_back()
                .map(|reason| reason.line.clone()),
            // Prefer the index of the first request, because a duplicate may be committed later without any effect.
            log_index: response.first_index.or(response.index),
            key_id: response.key_id,
            skipped: None,
            may_exit: false,
        }
    }

    /// Sends a call that has no expected outcome. The only check is that it does not halt the cluster.
    async fn call_unchecked(&self, context: &StepContext<'_>) -> Answer {
        let ends = context.log_ends().await;
        let _open_call = context.rollout.start_call();
        let mut response = self.call(context).await;
        let halted = context
            .detect_halt(&mut response, &Members::new(), &ends)
            .await;
        // The audit needs to know which key may have been retired.
        if matches!(response.outcome, Outcome::Halts(_)) || response.key_id.is_some() {
            let rule = no_halt_rule();
            let about = OutcomeSubject {
                facts: self.outcome_facts(context, &response, &halted),
                node: None,
                expected: &rule.outcomes,
            };
            context.outcome(&rule, about, &response.outcome, &response.evidence);
        }
        response
    }

    async fn call(&self, context: &StepContext<'_>) -> Answer {
        let at = self.nodes.first().copied().filter(|_| self.named);
        let response = context.operator.call(&self.request, at, &self.flight).await;
        self.flight.over();
        if let (Outcome::Accepted, Some(rotation)) = (&response.outcome, &self.rotation) {
            rotation.mark_acknowledged();
        }
        response
    }

    /// Checks that a majority has applied an accepted call.
    async fn check_applied(&self, context: &StepContext<'_>) -> Result<String, String> {
        match &self.result {
            CallResult::Accepted(index) if context.rollout.majority_applies() => {
                let nodes = nodes_that_can_apply(context);
                let applied = context.operator.applied(*index, &nodes).await;
                // Killing a container can take longer than the call, so `nodes` may include a node that has since been
                // killed. In that case, check again without it.
                let survivors = nodes_that_can_apply(context);
                if applied.is_err() && self.hit && survivors.len() < nodes.len() {
                    return context.operator.applied(*index, &survivors).await;
                }
                applied
            }
            CallResult::Accepted(index) => Ok(format!(
                "as expected, no majority can apply the entry at index {index}"
            )),
            CallResult::Settled(outcome) => Ok(format!("outcome: {outcome}")),
            CallResult::Lost => Ok("the call may have been committed".to_owned()),
            CallResult::Nothing => Err(format!("{} was not accepted", self.request)),
        }
    }

    /// Describes the keys after this call. Both checks of the keys use it, so that their findings share an ID.
    fn keys_subject(&self, is_repeated: bool) -> OutcomeSubject<'static> {
        OutcomeSubject {
            facts: OutcomeFacts::of(StepSubject::keys_after(self.request, is_repeated), None),
            node: None,
            expected: &[Outcome::Unchanged],
        }
    }

    /// Records that the keys after this call were not compared, and returns a description.
    fn skip_keys(
        &self,
        context: &StepContext<'_>,
        rule: &StepRule,
        skip: Skip,
        why: &str,
    ) -> String {
        let mut about = self.keys_subject(self.request.send.is_earlier());
        about.facts.skipped = Some(skip);
        context.outcome(rule, about, &Outcome::Unknown, why);
        format!("keys were not compared, because {why}")
    }

    /// Checks a repeated call after which the keys may differ, such as the retry of an indeterminate rotation. Even
    /// then, no node may return to a key that it has replaced.
    async fn check_reactivation(
        &self,
        context: &StepContext<'_>,
        rule: &StepRule,
        before: &BTreeMap<u16, KeyState>,
    ) -> Option<String> {
        tokio::time::sleep(SETTLE).await;
        let evidence = keys(context).await.into_iter().find_map(|(node, is)| {
            let key = reactivated(&context.rollout.shown_by(node), before.get(&node)?, &is)?;
            let name = context.run.cluster.id(node);
            Some(format!(
                "{name} reactivated key {key}, which it had replaced"
            ))
        })?;
        let about = self.keys_subject(true);
        context.outcome(rule, about, &Outcome::Changed, &evidence);
        Some(evidence)
    }

    /// Checks that a rejected or repeated call left all keys unchanged, and records the result.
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
            let is_unresponsive =
                |node: &&u16| reachability.runs(**node) && !after.contains_key(*node);
            before.keys().find(is_unresponsive).copied()
        };
        // A busy node may need more time to respond.
        if silent(&after).is_some() {
            tokio::time::sleep(RETRY_DELAY).await;
            after = keys(context).await;
        }
        let names = |node: u16| context.run.cluster.id(node).to_owned();
        // If the nodes reported different keys before the call, a lagging node may still be applying earlier key
        // changes. Give it time to catch up.
        let were_apart = before
            .values()
            .any(|keys| before.values().next() != Some(keys));
        let deadline = Instant::now() + CATCH_UP;
        while were_apart && changed(&before, &after).is_some() && Instant::now() < deadline {
            tokio::time::sleep(SETTLE).await;
            after = keys(context).await;
        }
        let reports_late = |keys: &KeyState| {
            let mut late = after.iter().filter(|(node, _)| !before.contains_key(node));
            late.any(|(_, other)| other == keys)
        };
        let (outcome, evidence) = match (changed(&before, &after), silent(&after)) {
            // A new leader may rotate the keys at any time. The disk audit checks how often it does.
            (Some((_, is)), _)
                if is_rotated(&before, is)
                    && !context.rollout.was_shown(&is)
                    && may_rotate_on_startup(context).await =>
            {
                let why = "they were rotated, which rotate-on-startup allows";
                return self.skip_keys(context, rule, Skip::ConcurrentKeyChange, why);
            }
            // A node that has been silent may be ahead of those that reported.
            (Some((_, is)), _) if reports_late(&is) && context.rollout.was_shown(&is) => {
                let why = "a lagging node may have caught up";
                return self.skip_keys(context, rule, Skip::KeysNotReported, why);
            }
            (None, None) if before.is_empty() => {
                let why = "no node reported them before the call";
                return self.skip_keys(context, rule, Skip::KeysNotReported, why);
            }
            (Some((node, is)), _) => {
                let was = before[&node];
                (
                    Outcome::Changed,
                    format!("the keys of {} changed from ({was}) to ({is})", names(node)),
                )
            }
            (None, Some(node)) => (
                Outcome::Unknown,
                format!(
                    "{} reported its keys before the call, but not after it",
                    names(node)
                ),
            ),
            (None, None) => (
                Outcome::Unchanged,
                format!(
                    "all nodes that responded ({}) report the same keys as before",
                    before.len()
                ),
            ),
        };
        let about = self.keys_subject(is_repeated);
        context.outcome(rule, about, &outcome, &evidence);
        format!("keys are {outcome}")
    }
}

/// Returns the number of KMS requests that faults have affected so far.
fn affected_kms_requests(context: &StepContext<'_>) -> u64 {
    let cluster = context.run.cluster;
    let affected = |node| Some(cluster.kms()?.counts(node).affected);
    (0..cluster.node_count()).filter_map(affected).sum()
}

#[async_trait]
impl Fault for AdminStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn rotation(&self) -> Option<RotationFacts> {
        self.rotated.clone()
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            key_change: self.key_change.clone(),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let reachability = context.reachability();
        let step = self.step(context, &reachability).await;
        let rule = context.rollout.rule(&step, &self.expect);
        self.is_sent_to_leader = matches!(step, Step::Call { leads: true, .. });
        // A duplicate or an invalid request tests that the key does not change.
        if !self.request.send.is_earlier()
            && self.request.mistake.is_none()
            && rule
                .as_ref()
                .is_none_or(|rule| rule.allows(&Outcome::Accepted))
            && let Some(&at) = self.nodes.first()
        {
            let rotation = Rotation::start(context, self.request.call, at, self.hit).await;
            self.rotation = rotation.map(|rotation| self.supervision.rotations.add(rotation));
        }
        let (response, texts, checked) = match rule {
            Some(rule) => {
                let (response, texts) = self.send(context, &rule, &step, &reachability).await;
                (response, texts, true)
            }
            None => {
                let response = self.call_unchecked(context).await;
                let texts = response.evidence.clone();
                (response, texts, false)
            }
        };
        let call = &self.request;
        match (response.outcome, response.index) {
            (Outcome::Accepted, Some(index)) => {
                self.result = CallResult::Accepted(index);
                Ok(format!("{call} was accepted: {texts}"))
            }
            (Outcome::Indeterminate, _) if self.hit || self.request.deadline.is_some() => {
                self.result = CallResult::Lost;
                Ok(format!(
                    "{call} was sent, but its response was lost: {texts}"
                ))
            }
            (outcome @ Outcome::Halts(_), _) => {
                self.result = CallResult::Settled(outcome.to_string());
                Ok(format!(
                    "{call} was committed and halts every node that applies it: {texts}"
                ))
            }
            (outcome @ (Outcome::Accepted | Outcome::Refused(_)), _) if checked => {
                self.result = CallResult::Settled(outcome.to_string());
                Ok(format!("{call}: {outcome}: {texts}"))
            }
            _ => Err(format!("{call} did not succeed: {texts}")),
        }
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let applied = self.check_applied(context).await;
        let Some(rotation) = self.rotation.take() else {
            return applied;
        };
        let may_commit = matches!(self.result, CallResult::Accepted(_) | CallResult::Lost);
        let result = rotation.finish(context, may_commit).await;
        self.key_change = Some(KeyChangeFacts {
            call: self.request.call.to_string(),
            is_confirmed: result.key_changed == Some(true),
            crashes: if self.is_sent_to_leader {
                rotation.crashes(result.key_changed)
            } else {
                Vec::new()
            },
        });
        if rotation.is_cutover {
            return applied;
        }
        let facts = self.rotated.insert(result);
        match (&self.result, facts.key_changed) {
            (CallResult::Accepted(_), Some(false)) => {
                Err("the leader still reports the old key".to_owned())
            }
            (CallResult::Lost, _) => Ok(facts.to_string()),
            _ => Ok(format!("{}; {facts}", applied?)),
        }
    }

    async fn heal(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("nothing to undo: key changes are permanent".to_owned())
    }
}

/// Returns the nodes that are up and not paused. A paused node can't apply the entry.
fn nodes_that_can_apply(context: &StepContext<'_>) -> Vec<u16> {
    let paused = |fault: &ActiveFault| fault.kind == &PAUSE;
    let paused: Vec<_> = context.run.others().filter(paused).collect();
    let mut nodes = context.run.nodes_up();
    nodes.retain(|node| !paused.iter().any(|fault| fault.nodes.contains(node)));
    nodes
}
