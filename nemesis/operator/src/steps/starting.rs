//! Starts a node and checks the outcome: the node serves requests, refuses to start, or halts.

use std::time::{Duration, Instant};

use keyquake_cluster::{Ending, NodeSpec};
use keyquake_nemesis::{GRACE, HEAL_WITHIN};
use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::{Outcome, Step, Tamper};

use super::StepContext;
use super::kms_start::{KmsStart, is_kms_refusal};
use super::outcome::{OutcomeSubject, StoppedNode, log_end, outcome_of_exit};
use crate::operator::DiskState;
use crate::request::Roll;
use crate::rollout::{Expect, StepRule, must_exit};

/// How long to wait for a node to exit if it is serving requests, but the rollout rules require it to exit.
const EXIT_WITHIN: Duration = Duration::from_secs(15);

/// The parameters of a node start.
pub(crate) struct Start<'a> {
    pub(crate) node: u16,
    /// The node's new spec; `None` keeps the old one.
    pub(crate) spec: Option<NodeSpec>,
    pub(crate) tampers: &'a [Tamper],
    /// Whether the node's disk is copied first.
    pub(crate) saves: bool,
    /// The outcomes that the plan expects.
    pub(crate) expect: &'a Expect,
    /// Whether the start is an operator step of its own, in which case its outcome is always recorded. A start that is
    /// part of another fault is recorded only if the node does not resume serving normally.
    pub(crate) step: bool,
}

/// The outcome of a start.
pub(crate) struct Started {
    pub(crate) pid: u32,
    pub(crate) outcome: Outcome,
    /// Whether the outcome was checked, which requires the plan or the model to specify allowed outcomes.
    pub(crate) checked: bool,
    /// A description of the start, which is recorded in the history.
    pub(crate) evidence: String,
}

/// The observed result of a start.
struct StartResult {
    outcome: Outcome,
    evidence: String,
    stopped: Option<StoppedNode>,
}

impl StartResult {
    fn without_reason(outcome: Outcome, evidence: String) -> Self {
        StartResult {
            outcome,
            evidence,
            stopped: None,
        }
    }
}

impl Start<'_> {
    /// Stops the node if it is up, tampers with its files, and starts it.
    pub(crate) async fn perform(&self, context: &StepContext<'_>) -> Result<Started, String> {
        let node = self.node;
        let name = context.run.cluster.id(node);
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let before = context.run.cluster.spec(node).await.map_err(|e| text(&e))?;
        let status = context.run.cluster.status(node);
        let was = format!("{}, {status}", before.release);
        let spec = self.spec.clone().unwrap_or_else(|| before.clone());
        // Don't restore the original files if the node has run on the tampered ones, because it has acknowledged writes
        // that the restored files would not contain.
        let stays = self.tampers.contains(&Tamper::Undone) && context.rollout.has_run_on_disk(node);
        let mut tampers = self.tampers.to_vec();
        tampers.retain(|what| !stays || *what != Tamper::Undone);
        let is_retrying = context.operator.is_retrying_registration(node);
        context.rollout.ends(node, is_retrying);
        let step = self.step(context, &spec, &tampers)?;
        let mut rule = context.rollout.rule(&step, self.expect);
        let members = rule.iter().flat_map(|rule| rule.members.keys().copied());
        let exit_guard = context.rollout.exit_checks(members.chain([node]));
        let mut ends = context.log_ends().await;
        // Ignore everything that the node has logged up to this point.
        let own = ends.remove(&node).unwrap_or_else(|| log_end(&before));
        let stopped = context.run.cluster.stop(node, GRACE).await;
        stopped.map_err(|error| format!("failed to stop {name} (previously {was}): {error}"))?;
        let mut done = Vec::new();
        if self.saves {
            let saved = context.operator.save(&spec);
            done.push(
                saved.map_err(|error| format!("failed to save the files of {name}: {error}"))?,
            );
            context.rollout.saved(node);
        }
        if stays {
            done.push(
                "its original files were not restored, because the node has run since the tampering and restoring them \
                 would lose acknowledged writes"
                    .to_owned(),
            );
        }
        if !tampers.is_empty() {
            let from = context.rollout.last_saved_other(node);
            let did = context.operator.tamper(&spec, &tampers, from);
            done.extend(
                did.map_err(|error| format!("failed to tamper with the files of {name}: {error}"))?,
            );
            context.rollout.forget_halt(node);
            if tampers.first() != Some(&Tamper::Undone) {
                context.rollout.tampered(node);
            }
        }
        // Reading the disk is slow, and is only needed to check a refused start.
        let kms_start = KmsStart::begin(context, &spec).filter(|_| self.expect.is_empty());
        let may_refuse = rule.as_ref().is_some_and(may_refuse)
            || kms_start.as_ref().is_some_and(|start| start.was_impaired);
        let disk = may_refuse.then(|| context.operator.disk_state(&spec));
        let start_time = Instant::now();
        context.rollout.started(node);
        // Such a node may serve at first, and notice the mistake only when the leader contacts it.
        let loses_data = |what: &Tamper| matches!(what, Tamper::DataWiped | Tamper::DataCloned);
        if self.expect.is_empty()
            && (tampers.iter().any(loses_data) || self.step && context.rollout.was_removed(node))
        {
            context.rollout.allow_exit(node);
        }
        let started = context.run.cluster.restart(node, spec.clone()).await;
        let pid = started
            .map_err(|error| format!("failed to restart {name} (previously {was}): {error}"))?;
        let done: String = done.iter().map(|did| format!("; {did}")).collect();
        let how = if self.step {
            format!("{name} (previously {was}{done}) was restarted as pid {pid}")
        } else {
            format!("{name} was restarted (pid {pid})")
        };
        let StartResult {
            outcome,
            evidence,
            stopped,
        } = self
            .wait_for_result(context, (&step, &mut rule), start_time, own)
            .await;
        let tests_kms = match (&kms_start, &mut rule) {
            (Some(start), Some(rule)) => start.adjust(context, rule, &outcome).await,
            _ => false,
        };
        // A refusal caused by the KMS is not permanent, because the node can start once the KMS is available again.
        let lacks_kms = tests_kms && is_kms_refusal(&outcome);
        let log_line = stopped.as_ref().and_then(StoppedNode::log_line);
        let reason = stopped.and_then(|stopped| stopped.reason);
        // Another fault may have killed and restarted the node in the meantime.
        let pid = context.run.cluster.status(node).pid().unwrap_or(pid);
        let and = if outcome == Outcome::Serves {
            "and "
        } else {
            ""
        };
        let evidence = format!("{how}, {and}{evidence}");
        if matches!(outcome, Outcome::Refused(_) | Outcome::Halts(_)) {
            context.rollout.exited(node);
            // A crash may not recur on the next start, so it does not mark the node as unable to recover.
            if let Some(reason) = reason
                .as_ref()
                .filter(|reason| !reason.crashed && !lacks_kms)
            {
                context
                    .rollout
                    .lose(node, Some(context.run.fault), &reason.line);
            }
        }
        if !matches!(outcome, Outcome::Refused(_)) {
            context.rollout.ran_on_disk(node);
        }
        let mut texts = vec![evidence];
        match outcome {
            Outcome::Halts(_) => texts.extend(context.halted(node, reason.as_ref()).await),
            Outcome::Serves => {
                context.rollout.forget_halt(node);
                context.rollout.served(node);
            }
            _ => {}
        }
        if let Some(rule) = &rule {
            let plain =
                !self.step && !tests_kms && outcome == Outcome::Serves && rule.allows(&outcome);
            if !plain {
                let about = OutcomeSubject {
                    facts: OutcomeFacts {
                        may_exit: context.rollout.may_exit(node),
                        ..OutcomeFacts::of(StepSubject::start(name), log_line)
                    },
                    node: Some(node),
                    expected: &rule.outcomes,
                };
                context.outcome(rule, about, &outcome, &texts[0]);
            }
            if let Some(disk) = disk
                && rule.consequences(&outcome).1
                && matches!(outcome, Outcome::Refused(_))
            {
                texts.push(self.unchanged(context, rule, disk));
            }
        }
        let mut others = std::collections::BTreeMap::new();
        if let Some(rule) = &rule {
            let (seen, more) = context
                .members(rule, &rule.consequences(&outcome).0, &ends)
                .await;
            others = seen;
            texts.extend(more);
        }
        if lacks_kms {
            context.mark_down(node);
        } else {
            context.observe(&step, outcome.clone(), others);
        }
        drop(exit_guard);
        Ok(Started {
            pid,
            outcome,
            checked: rule.is_some(),
            evidence: texts.join("; "),
        })
    }

    fn step(
        &self,
        context: &StepContext<'_>,
        spec: &NodeSpec,
        tampers: &[Tamper],
    ) -> Result<Step, String> {
        if self.saves {
            return Ok(Step::Save { node: self.node });
        }
        let setup = context.setup(spec)?;
        Ok(Step::Start {
            node: self.node,
            setup,
            tampers: tampers.to_vec(),
            cloned: context.rollout.last_saved_other(self.node),
            // Only a node that halted or refused to start was not serving requests. A node that a fault terminated was
            // serving until then.
            was_serving: !context.rollout.has_exited(self.node),
        })
    }

    /// Recomputes the allowed outcomes for a node that is serving requests but was expected to exit. The node may have
    /// resumed from an earlier applied index than the model assumed, which can change the allowed outcomes.
    async fn rule_by_state(
        &self,
        context: &StepContext<'_>,
        step: &Step,
        log: u64,
    ) -> Option<StepRule> {
        let spec = context.run.cluster.spec(self.node).await.ok()?;
        let applied = context.operator.resumed_at(&spec, log)?;
        context.rollout.resumed_at(self.node, applied);
        context.rollout.rule(step, self.expect)
    }

    /// Waits for the outcome of the start. Updates `rule` if the node resumed from an earlier applied index than the
    /// model assumed.
    async fn wait_for_result(
        &self,
        context: &StepContext<'_>,
        (step, rule): (&Step, &mut Option<StepRule>),
        started: Instant,
        log: u64,
    ) -> StartResult {
        let node = self.node;
        let mut deadline = started + HEAL_WITHIN;
        if context.run.cluster.kms().is_some() {
            deadline += context.operator.kms_timeout();
        }
        let ready = loop {
            let exit_status = tokio::select! {
                ready = context.run.health.wait_ready(node, deadline) => break ready,
                exit_status = context.run.cluster.wait_exit(node) => exit_status,
            };
            if !context.run.was_taken_down_since(node).await {
                return self
                    .handle_exit(context, exit_status.map_err(|e| e.to_string()), false, log)
                    .await;
            }
        };
        if let Err(error) = ready {
            return StartResult::without_reason(
                Outcome::Unknown,
                format!("but is not serving requests: {error}"),
            );
        }
        let serves = format!(
            "was serving requests after {} ms",
            started.elapsed().as_millis()
        );
        let has_to_end =
            |rule: &Option<StepRule>| rule.as_ref().is_some_and(|rule| must_exit(&rule.outcomes));
        if has_to_end(rule)
            && let Some(by_state) = self.rule_by_state(context, step, log).await
        {
            *rule = Some(by_state);
        }
        if !has_to_end(rule) {
            return match context.run.cluster.status(node) {
                status if status.is_up() => StartResult::without_reason(Outcome::Serves, serves),
                _ => {
                    let exit_status = context.run.cluster.wait_exit(node).await;
                    self.handle_exit(context, exit_status.map_err(|e| e.to_string()), true, log)
                        .await
                }
            };
        }
        match context.ends(node, log, Instant::now() + EXIT_WITHIN).await {
            Ok(Some(stopped)) => StartResult {
                outcome: outcome_of_exit(stopped.reason.as_ref(), true),
                evidence: format!("served requests, but then {stopped}"),
                stopped: Some(stopped),
            },
            Ok(None) => StartResult::without_reason(
                Outcome::Serves,
                format!(
                    "{serves} and was still serving {} s later",
                    EXIT_WITHIN.as_secs()
                ),
            ),
            Err(error) => StartResult::without_reason(Outcome::Unknown, error),
        }
    }

    async fn handle_exit(
        &self,
        context: &StepContext<'_>,
        exit_status: Result<Ending, String>,
        served: bool,
        log: u64,
    ) -> StartResult {
        let exit_status = match exit_status {
            Ok(exit_status) => exit_status,
            Err(error) => return StartResult::without_reason(Outcome::Unknown, error),
        };
        let reason = context.exit_reason(self.node, Some(log)).await;
        let when = if served {
            "served requests, but then"
        } else {
            "but is not serving requests: it"
        };
        // The exit of a process that was killed externally reveals nothing about the store.
        let outcome = match exit_status {
            Ending::Signal(_) | Ending::Unknown => Outcome::Unknown,
            _ => outcome_of_exit(reason.as_ref(), served),
        };
        let exit_status = Some(exit_status);
        let stopped = StoppedNode {
            exit_status,
            reason,
        };
        StartResult {
            outcome,
            evidence: format!("{when} {stopped}"),
            stopped: Some(stopped),
        }
    }

    /// Checks that a refused start did not modify any file that a later start reads, and records the result.
    fn unchanged(
        &self,
        context: &StepContext<'_>,
        rule: &StepRule,
        before: Result<Box<dyn DiskState>, String>,
    ) -> String {
        let changed = before.and_then(|before| Ok((before.changed()?, before.describe())));
        let (outcome, evidence) = match changed {
            Ok((None, texts)) => (Outcome::Unchanged, texts),
            Ok((Some(how), texts)) => (
                Outcome::Changed,
                format!("{how}; before the start: {texts}"),
            ),
            Err(error) => (Outcome::Unknown, error),
        };
        let name = context.run.cluster.id(self.node);
        let about = OutcomeSubject {
            facts: OutcomeFacts::of(StepSubject::disk_after_start(name), None),
            node: Some(self.node),
            expected: &[Outcome::Unchanged],
        };
        context.outcome(rule, about, &outcome, &evidence);
        format!("its disk is {outcome}")
    }
}

/// Checks whether the rule allows the node to refuse to start.
fn may_refuse(rule: &StepRule) -> bool {
    let refuses = |may: &Outcome| matches!(may, Outcome::Refused(_) | Outcome::Any);
    rule.outcomes.iter().any(refuses)
}

/// Returns the node's spec after a `roll` step, and creates the files that the node will need.
pub(super) async fn rolled(
    context: &StepContext<'_>,
    node: u16,
    roll: &Roll,
) -> Result<NodeSpec, String> {
    let spec = context
        .run
        .cluster
        .spec(node)
        .await
        .map_err(|error| error.to_string())?;
    let rolled = context.operator.rolled(&spec, roll)?;
    context.operator.provide_files(&rolled, roll)?;
    Ok(rolled)
}
