//! Learns what triggers the bugs that keep ending a campaign's trials, so that most later trials can avoid it and reach
//! the bugs behind them.
//!
//! A bug's trigger is the set of [conditions](super::conditions) that all of its occurrences share. If that includes a
//! coincidence, a later trial avoids only the coincidence, hits the bug again, and so corrects the trigger.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use keyquake_operator::Call;
use keyquake_plan::Plan;
use keyquake_plan::generate::PlanOptions;
use keyquake_plan::untried::OPERATOR;
use keyquake_trials::Features;

use super::conditions::{Condition, Conditions, ROTATIONS, conditions};
use super::file::Combine;
use crate::findings::masking::NO_SNAPSHOTS;

/// The number of trials that a bug must disrupt before it is avoided.
const OCCURRENCES_MIN: usize = 2;
/// A bug is avoided only if it disrupts at least one in this many trials with its trigger. Avoiding a rarer bug would
/// cost more coverage than the bug does.
const RATE_MIN: usize = 3;
/// The number of recent trials from which triggers are derived.
const WINDOW: usize = 200;

/// What the next trials should avoid.
#[derive(Default)]
pub struct Avoidance {
    /// The plan features without which accepted findings have never occurred.
    pub(super) of_accepted: Features,
    trials: VecDeque<ObservedTrial>,
    /// The trigger of each finding that is avoided, by ID.
    triggers: BTreeMap<String, Conditions>,
}

struct ObservedTrial {
    entries: Vec<Conditions>,
    disruptions: BTreeMap<String, u32>,
}

impl Avoidance {
    /// Adds a finished trial with its [disruptions](keyquake_trials::TrialRecord::disruptions). Returns a message for
    /// each trigger that is new or has changed.
    pub(super) fn add(&mut self, plan: &Plan, disruptions: BTreeMap<String, u32>) -> Vec<String> {
        let entries = conditions(plan);
        self.trials.push_front(ObservedTrial {
            entries,
            disruptions,
        });
        self.trials.truncate(WINDOW);
        let ids = BTreeSet::from_iter(self.trials.iter().flat_map(|one| one.disruptions.keys()));
        let triggers = BTreeMap::from_iter(
            ids.into_iter()
                .filter_map(|id| Some((id.clone(), self.trigger_of(id)?))),
        );
        let before = std::mem::replace(&mut self.triggers, triggers);
        let changed = self
            .triggers
            .iter()
            .filter(|(id, trigger)| before.get(*id) != Some(trigger));
        changed
            .map(|(id, trigger)| {
                let text = Vec::from_iter(trigger.iter().map(ToString::to_string)).join(", ");
                format!(
                    "{id} keeps disrupting trials, so most will now avoid this combination: {text}"
                )
            })
            .collect()
    }

    fn trigger_of(&self, id: &str) -> Option<Conditions> {
        let mut occurrences = Vec::from_iter(
            self.trials
                .iter()
                .filter_map(|trial| trial.entries.get(*trial.disruptions.get(id)? as usize)),
        );
        // A node that fails after a delay is attributed to an unrelated entry, so keep the most common action.
        let actions = occurrences
            .iter()
            .copied()
            .flatten()
            .filter(|one| one.is_action());
        let action = actions.max_by_key(|action| {
            occurrences
                .iter()
                .filter(|one| one.contains(*action))
                .count()
        })?;
        occurrences.retain(|one| one.contains(action));
        let mut trigger = occurrences[0].clone();
        trigger.retain(|condition| occurrences.iter().all(|one| one.contains(condition)));
        let exposed = self
            .trials
            .iter()
            .filter(|trial| trial.entries.iter().any(|entry| trigger.is_subset(entry)));
        let count = occurrences.len();
        (count >= OCCURRENCES_MIN && count * RATE_MIN >= exposed.count()).then_some(trigger)
    }

    pub(super) fn has_triggers(&self) -> bool {
        !self.triggers.is_empty()
    }

    /// Returns the index of the first entry that matches a trigger, and that trigger.
    fn first_match(&self, plan: &Plan) -> Option<(usize, &Conditions)> {
        conditions(plan)
            .iter()
            .enumerate()
            .find_map(|(index, entry)| {
                let trigger = self.triggers.values().find(|one| one.is_subset(entry))?;
                Some((index, trigger))
            })
    }

    /// Returns the number of entries from the first trigger to the end of the plan.
    pub(super) fn entries_at_risk(&self, plan: &Plan) -> usize {
        self.first_match(plan)
            .map_or(0, |(index, _)| plan.faults.len() - index)
    }

    /// Changes the options of a plan to rule out its first trigger, while keeping its faults. Returns `false` if there
    /// is no trigger or no such change.
    pub(super) fn adjust(&self, options: &mut PlanOptions, plan: &Plan, combine: &Combine) -> bool {
        let Some((_, trigger)) = self.first_match(plan) else {
            return false;
        };
        if trigger.contains(&Condition::Snapshots) && combine.snapshot_every.is_empty() {
            options.cluster.snapshot_every = Some(NO_SNAPSHOTS);
            return true;
        }
        let has_calls = keyquake_systems::system(plan.cluster.system).has_rollout()
            && options.faults.iter().any(|name| name == OPERATOR);
        let is_entry = |call: &Call| trigger.contains(&Condition::Entry(call.to_string()));
        let mut calls = Vec::from_iter(Call::ALL.into_iter().filter(is_entry));
        if calls.is_empty() && trigger.contains(&Condition::AfterRotation) {
            calls.extend(ROTATIONS);
        }
        calls.retain(|call| has_calls && !options.without.contains(&call.to_string()));
        options.without.extend(calls.iter().map(Call::to_string));
        !calls.is_empty()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn plan(fault: &str, encryption: &str) -> Plan {
        let text = format!(
            "format = 1\nseed = 1\ntime = '20s'\nworkloads = [{{ name = 'register' }}]\n\
             cluster = {{ system = 'reference', nodes = 3, encryption = '{encryption}' }}\n\
             faults = [{{ at = '1s', for = '1s', fault = '{fault}', target = 'n1' }},\n\
             {{ at = '4s', for = '1s', fault = 'pause', target = 'n2' }}]"
        );
        Plan::parse(&text).unwrap()
    }

    /// Returns the state after two encrypted nodes failed to restart.
    pub fn after_failed_restarts() -> Avoidance {
        let mut avoidance = Avoidance::default();
        let mut fail =
            |fault, entry| avoidance.add(&plan(fault, "raft"), [("F-1".to_owned(), entry)].into());
        assert!(fail("kill", 0).is_empty());
        assert!(fail("kill", 1).is_empty());
        assert!(
            fail("restart", 0)[0].ends_with(": a restart, with encryption keys, with snapshots")
        );
        avoidance
    }

    #[test]
    fn trigger_is_what_the_occurrences_share() {
        let avoidance = after_failed_restarts();
        assert_eq!(avoidance.entries_at_risk(&plan("power-loss", "keys")), 2);
        assert_eq!(avoidance.entries_at_risk(&plan("kill", "off")), 0);
        assert_eq!(avoidance.entries_at_risk(&plan("pause", "raft")), 0);
    }

    #[test]
    fn rare_bug_is_not_avoided() {
        let mut avoidance = after_failed_restarts();
        for _ in 0..4 {
            assert!(avoidance.has_triggers());
            avoidance.add(&plan("kill", "raft"), BTreeMap::new());
        }
        assert!(!avoidance.has_triggers());
    }
}
