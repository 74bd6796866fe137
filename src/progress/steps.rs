//! Describes the steps of a scenario in one line each, from the plan and the events of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keyquake_cluster::node_name;
use keyquake_nemesis::{KILL, PlannedFault, Target, Trigger};
use keyquake_operator::{Call, CallRequest, Outcome, Roll, TRANSFER, UNNAMED_RELEASE};
use keyquake_plan::Plan;
use keyquake_runner::{StepChange, StepEvent};

/// Turns step events into lines. It tracks the release of each node.
pub struct StepLines {
    schedule: Vec<PlannedFault>,
    releases: Vec<String>,
    /// The outcomes that have not been printed yet, by the position of their step in the schedule.
    outcomes: BTreeMap<usize, Vec<Observed>>,
    /// The positions of the kills whose nodes are still down.
    kills: BTreeSet<usize>,
}

struct Observed {
    node: Option<u16>,
    outcome: Outcome,
    is_expected: bool,
}

impl Observed {
    fn has_stopped(&self) -> bool {
        matches!(self.outcome, Outcome::Halts(_) | Outcome::Refused(_))
    }
}

impl StepLines {
    pub fn new(plan: &Plan) -> StepLines {
        let releases =
            (0..plan.all_nodes()).map(|node| plan.cluster.initial_release(node).to_uppercase());
        StepLines {
            schedule: plan.faults.clone(),
            releases: releases.collect(),
            outcomes: BTreeMap::new(),
            kills: BTreeSet::new(),
        }
    }

    /// Returns the lines for an event. Outcomes are held back until their step has finished.
    pub fn describe(&mut self, event: &StepEvent) -> Vec<String> {
        let Some(step) = self.schedule.get(event.step).cloned() else {
            return Vec::new();
        };
        let nodes = names(&event.nodes);
        let headline = match &event.change {
            StepChange::Outcome {
                node,
                outcome,
                is_expected,
            } => {
                self.outcomes.entry(event.step).or_default().push(Observed {
                    node: *node,
                    outcome: outcome.clone(),
                    is_expected: *is_expected,
                });
                return Vec::new();
            }
            StepChange::Applied { after_trigger } => {
                Some(self.applied(&step, event, *after_trigger))
            }
            StepChange::Ineffective { reason } => {
                self.kills.remove(&event.step);
                Some(format!("{} had no effect: {reason}", step.title()))
            }
            StepChange::Healed if self.kills.remove(&event.step) => {
                // A kill is reported as healed even if the node halts on startup, so check the node's outcome to see
                // whether it restarted successfully.
                let outcomes = self.outcomes.get(&event.step);
                let has_stopped = outcomes.is_some_and(|all| all.iter().any(Observed::has_stopped));
                let verb = if has_stopped {
                    "failed to restart"
                } else if step.until.is_some() {
                    "restarted after the other nodes had compacted their logs"
                } else {
                    "restarted"
                };
                Some(format!("{nodes} {verb}"))
            }
            StepChange::HealFailed { .. } if step.kind == &KILL => {
                Some(format!("{nodes} failed to restart"))
            }
            StepChange::HealFailed { reason } => {
                Some(format!("failed to undo {}: {reason}", step.title()))
            }
            _ => None,
        };
        let outcomes = self.outcomes.remove(&event.step).unwrap_or_default();
        let remarks = outcomes.iter().filter_map(|seen| self.remark(seen));
        let kills = event.rotation.iter().flat_map(|rotation| &rotation.kills);
        let kills = kills.map(ToString::to_string);
        headline.into_iter().chain(kills).chain(remarks).collect()
    }

    fn applied(
        &mut self,
        step: &PlannedFault,
        event: &StepEvent,
        after_trigger: Option<Duration>,
    ) -> String {
        let nodes = names(&event.nodes);
        if let Some(roll) = Roll::of(step) {
            let rolled: Vec<String> = (event.nodes.iter())
                .map(|&node| self.rolled(node, &roll))
                .collect();
            rolled.join("; ")
        } else if let Some(request) = CallRequest::of(step) {
            let mut outcomes = self.outcomes.get(&event.step).into_iter().flatten();
            // The first outcome that names no node is the response to the step's request. Later ones describe its side
            // effects.
            let response = outcomes
                .find(|seen| seen.node.is_none())
                .map_or_else(|| "sent".to_owned(), |seen| verb(&seen.outcome));
            let call = call_name(request.call);
            match &event.rotation {
                Some(rotation) => format!("{call} on {nodes}: {response}, {}", rotation.result()),
                None if request.send.is_earlier() => {
                    format!("retry of an earlier {call} on {nodes}: {response}")
                }
                None => format!("{call} on {nodes}: {response}"),
            }
        } else if let Some(rotation) = &event.rotation {
            format!("key rotation on {nodes}: {}", rotation.result())
        } else if step.kind == &TRANSFER {
            format!("{nodes} is the leader")
        } else if step.kind == &KILL {
            let role = match step.target {
                Target::Leader => "leader ",
                Target::Follower => "follower ",
                _ => "",
            };
            self.kills.insert(event.step);
            let timing = timing(step, after_trigger).unwrap_or_default();
            format!("killed {role}{nodes}{timing}")
        } else if event.nodes.is_empty() {
            step.title()
        } else {
            format!("{nodes}: {}", step.title())
        }
    }

    fn rolled(&mut self, node: u16, roll: &Roll) -> String {
        let mut changes = Vec::new();
        if let (Some(new), Some(current)) =
            (&roll.release, self.releases.get_mut(usize::from(node)))
        {
            let old = std::mem::replace(current, new.to_uppercase());
            changes.extend((old != *current).then(|| format!("{old} → {current}")));
        }
        if let Some(switch) = roll.flags.encryption.or(roll.flags.flag) {
            changes.push(format!("encryption flag {switch}"));
        }
        changes.extend(
            roll.flags
                .kek
                .map(|key| format!("restart with kek = {key}")),
        );
        if changes.is_empty() {
            return format!("{}: rolling restart", node_name(node));
        }
        format!("{}: {}", node_name(node), changes.join(", "))
    }

    /// Returns a line for a node that stopped serving, and for every outcome that the rollout model does not allow.
    fn remark(&self, seen: &Observed) -> Option<String> {
        let verb = verb(&seen.outcome);
        let qualifier = if seen.is_expected {
            "as expected"
        } else {
            "unexpected"
        };
        match seen.node {
            Some(node) if seen.has_stopped() || !seen.is_expected => {
                let release = self.releases.get(usize::from(node))?;
                let name = node_name(node);
                Some(match &seen.outcome {
                    _ if !release.eq_ignore_ascii_case(UNNAMED_RELEASE) => {
                        format!("{name} on {release} {verb} ({qualifier})")
                    }
                    Outcome::Halts(None) => {
                        format!("{name} keeps running, but does not serve ({qualifier})")
                    }
                    _ => format!("{name} {verb} ({qualifier})"),
                })
            }
            None if !seen.is_expected => Some(format!("unexpected outcome: {verb}")),
            _ => None,
        }
    }
}

fn names(nodes: &[u16]) -> String {
    let names: Vec<String> = nodes.iter().copied().map(node_name).collect();
    names.join(", ")
}

/// Describes when in a call a fault was injected. The text has a leading space.
fn timing(step: &PlannedFault, after_trigger: Option<Duration>) -> Option<String> {
    let name = |call: &str| call.parse().ok().map(call_name);
    match &step.when.as_ref()?.trigger {
        Trigger::During(call) => {
            let millis = after_trigger?.as_secs_f64() * 1e3;
            Some(format!(" {millis:.1} ms into the {}", name(call)?))
        }
        Trigger::Applying(call) if *call == keyquake_operator::ROTATE_KEY.name => {
            Some(" as soon as the new key was visible".to_owned())
        }
        Trigger::Applying(call) => Some(format!(" while it was applying the {}", name(call)?)),
        _ => None,
    }
}

fn call_name(call: Call) -> &'static str {
    match call {
        Call::Bootstrap => "key bootstrap",
        Call::EnableStorageEnvelope => "cutover to encrypted storage",
        Call::EnableRaftEnvelope => "cutover to an encrypted Raft log",
        Call::RotateStorage => "storage key rotation",
        Call::RotateRaft => "Raft key rotation",
        Call::RegisterWriter => "writer registration",
        Call::Resync => "sidecar resync",
        Call::RewrapDeks => "key rewrap",
        Call::Rewrite => "rewrite",
        Call::RetireDek => "key retirement",
        Call::RetireRaftDek => "Raft key retirement",
    }
}

fn verb(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Refused(None) => "refused".to_owned(),
        Outcome::Refused(Some(error)) => format!("refused with {error}"),
        Outcome::Halts(None) => "halted".to_owned(),
        Outcome::Halts(Some(error)) => format!("halted with {error}"),
        Outcome::Indeterminate => "no response".to_owned(),
        other => other.to_string(),
    }
}
