//! Estimates the events that a plan will cause in the store, without running it. The estimates are used to choose
//! between plans.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::{MEMBER, Member, ROLL, ROTATE_KEY, Roll, SAVE, TASK, TRANSFER};

use crate::{Encryption, Plan};

/// The estimated number of times that each event occurs in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ExpectedEvents {
    pub elections: f64,
    /// Snapshots that are sent to a lagging node.
    pub snapshots_sent: f64,
    /// Node restarts in a cluster that has encryption keys.
    pub restarts_with_keys: f64,
    /// Node restarts on a different release, in a cluster that has encryption keys.
    pub rolls_with_keys: f64,
    /// Nodes that catch up from the log after being down or isolated.
    pub catch_ups: f64,
    /// Operator steps that run while a fault is active.
    pub steps_in_faults: f64,
    /// Key changes that a node receives through a snapshot.
    pub keys_by_snapshot: f64,
}

impl ExpectedEvents {
    /// Returns the name and count of each event.
    pub fn counts(&self) -> [(&'static str, f64); 7] {
        [
            ("elections", self.elections),
            ("snapshots sent", self.snapshots_sent),
            ("restarts with keys", self.restarts_with_keys),
            ("rolls with keys", self.rolls_with_keys),
            ("catch-ups", self.catch_ups),
            ("steps in faults", self.steps_in_faults),
            ("keys by snapshot", self.keys_by_snapshot),
        ]
    }

    /// Returns the plan's score, which is used to choose between candidate plans. A plan with a few events of every
    /// kind scores higher than a plan with many events of one kind.
    fn worth(&self) -> f64 {
        self.counts().iter().map(|(_, count)| count.sqrt()).sum()
    }
}

/// Returns the plan that omits the fewest requested faults and, among those, has the highest score. The first plan
/// wins a tie.
pub fn most_eventful(plans: impl Iterator<Item = Plan>) -> Option<Plan> {
    let mut best: Option<(usize, f64, Plan)> = None;
    for plan in plans {
        let (missing, worth) = (plan.untried.len(), expected_events(&plan).worth());
        let is_better = |(least, most, _): &(usize, f64, Plan)| {
            missing < *least || (missing == *least && worth > *most)
        };
        if best.as_ref().is_none_or(is_better) {
            best = Some((missing, worth, plan));
        }
    }
    best.map(|(_, _, plan)| plan)
}

/// Estimates the plan's write rate, assuming that half of all operations are writes.
pub(super) fn writes_per_second(plan: &Plan) -> f64 {
    let rates = plan.workloads.iter().map(|workload| workload.rate);
    rates.sum::<f64>() / 2.0
}

/// Estimates the events in a run of the plan, assuming that all calls are accepted.
pub fn expected_events(plan: &Plan) -> ExpectedEvents {
    let nodes = f64::from(plan.cluster.nodes.max(1));
    let mut has_keys = plan.cluster.encryption != Encryption::Off;
    let mut events = ExpectedEvents::default();
    let mut fault_until = Duration::ZERO;
    // The time until which a node is down or isolated, and the probability that it then needs a snapshot.
    let mut away = (Duration::ZERO, 0.0);
    for planned in &plan.faults {
        let (hit, leader) = nodes_hit(planned, nodes);
        let kind = planned.kind;
        let call = planned
            .call()
            .filter(|_| kind != &TASK && kind != &ROTATE_KEY);
        if kind.step {
            events.steps_in_faults += f64::from(u8::from(planned.at < fault_until));
            if call.is_some_and(changes_keys) && planned.at < away.0 {
                events.keys_by_snapshot += away.1;
            }
        } else if planned.when.is_some() {
            // A fault with a trigger is injected during the preceding operator step.
            events.steps_in_faults += 1.0;
        } else {
            fault_until = planned.at + planned.hold;
        }
        has_keys |= call == Some("bootstrap");
        let restarts = match kind {
            _ if kind == &ROLL => hit,
            _ if kind == &SAVE && !planned.details.contains_key("live") => hit,
            _ if kind.terminates_nodes => hit,
            _ => 0.0,
        };
        let is_away = !kind.step && (kind.isolates.is_some() || kind.needs_links);
        if restarts > 0.0 || is_away {
            let missed = planned.hold.as_secs_f64() * writes_per_second(plan);
            let every = plan.cluster.snapshot_every;
            let cut = every.map_or(0.0, |entries| (missed / entries as f64).min(1.0));
            events.elections += leader;
            events.snapshots_sent += hit * cut;
            events.catch_ups += hit * (1.0 - cut);
            if !kind.step {
                away = (planned.at + planned.hold, cut);
            }
        }
        if kind == &TRANSFER {
            events.elections += 1.0;
        }
        if Member::of(planned).is_some_and(|member| member.change.adds()) && kind == &MEMBER {
            events.snapshots_sent += 1.0;
        }
        if has_keys {
            events.restarts_with_keys += restarts;
            let has_release = Roll::of(planned).is_some_and(|roll| roll.release.is_some());
            events.rolls_with_keys += restarts * f64::from(u8::from(has_release));
        }
    }
    events
}

/// Checks whether an admin call creates or activates a key.
fn changes_keys(call: &str) -> bool {
    let starts = ["bootstrap", "enable-", "rotate-"];
    starts.iter().any(|start| call.starts_with(start))
}

/// Returns how many nodes a fault or step affects, and the probability that the leader is among them.
fn nodes_hit(planned: &PlannedFault, nodes: f64) -> (f64, f64) {
    let some = |count: usize| (count as f64, (count as f64 / nodes).min(1.0));
    match &planned.target {
        Target::Leader | Target::LeaderOf(_) => (1.0, 1.0),
        Target::Follower => (1.0, 0.0),
        Target::All => (nodes, 1.0),
        Target::Nodes(named) => some(named.len()),
        // In a partition, the affected nodes are those of the smallest group, because it cannot keep a leader.
        Target::Groups(groups) => some(groups.iter().map(Vec::len).min().unwrap_or_default()),
        Target::Cuts(_) => some(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(faults: &str) -> Plan {
        let text = format!(
            "format = 1\nseed = 1\ntime = \"20s\"\nfaults = [\n{faults}]\n\
             [cluster]\nsystem = \"reference\"\nnodes = 3\nencryption = \"raft\"\nsnapshot-every = 100\n\
             [[workloads]]\nname = \"register\"\nrate = 100.0\n"
        );
        Plan::parse(&text).expect("a plan")
    }

    #[test]
    fn counts_events_of_faults_and_steps() {
        let events = expected_events(&plan(
            "{ at = \"1s\", for = \"2s\", fault = \"kill\", target = \"leader\" },\n\
             { at = \"2s\", fault = \"admin\", call = \"rotate-storage\" },\n\
             { at = \"5s\", fault = \"roll\", target = \"all\", release = \"6e\" },\n\
             { at = \"8s\", for = \"2s\", fault = \"slow-cpu\", target = \"n1\" },\n\
             { at = \"9s\", fault = \"transfer\", target = \"n2\" },\n",
        ));
        let expected = ExpectedEvents {
            elections: 3.0,
            snapshots_sent: 1.0,
            restarts_with_keys: 4.0,
            rolls_with_keys: 3.0,
            catch_ups: 3.0,
            steps_in_faults: 2.0,
            keys_by_snapshot: 1.0,
        };
        assert_eq!(events, expected);
    }

    #[test]
    fn prefers_complete_plan_over_more_eventful_one() {
        let quiet = plan("");
        let pause = plan("{ at = \"1s\", for = \"1s\", fault = \"pause\", target = \"n1\" },\n");
        let all = [quiet.clone(), pause.clone(), pause.clone()];
        assert_eq!(most_eventful(all.into_iter()), Some(pause.clone()));
        let missing = Plan {
            untried: vec!["kill".to_owned()],
            ..pause
        };
        let both = [missing, quiet.clone()];
        assert_eq!(most_eventful(both.into_iter()), Some(quiet));
    }
}
