//! Steers most trials of a campaign around the [triggers](super::triggers) of the bugs that keep ending its trials, so
//! that they reach the bugs behind them. A trigger is never ruled out: it stays allowed late in a trial, and in a trial
//! that needs it to reach a situation.
//!
//! A steered trial disables snapshots (unless the file sets `snapshot-every`), postpones the matching steps, or picks
//! other faults and settings. Its stored plan includes these changes. No kind of trial is skipped, and every campaign
//! and shard learns only from its own trials.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use keyquake_nemesis::PlannedFault;
use keyquake_operator::{Call, ScheduleFilter};
use keyquake_plan::Plan;
use keyquake_plan::generate::PlanOptions;
use keyquake_plan::untried::OPERATOR;
use keyquake_trials::Features;
use keyquake_trials::situations::Need;
use serde::{Deserialize, Serialize};

use super::agenda::Goal;
use super::conditions::{Condition, Conditions, ROTATIONS, conditions};
use super::file::Combine;
use super::triggers::{ObservedTrial, Triggers, derive};
use crate::findings::masking::NO_SNAPSHOTS;

/// The number of recent trials from which triggers are derived.
const WINDOW: usize = 200;
/// The part of a trial in which triggers are avoided. A later disruption costs little.
const AVOIDED_PART: f64 = 0.7;

/// A trigger, as the summary shows it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AvoidedCombination {
    pub conditions: Vec<String>,
    pub findings: Vec<String>,
}

/// Returns the conditions of the entries in the part of a schedule that avoids triggers.
fn early_conditions(plan: &Plan, schedule: &[PlannedFault]) -> Vec<Conditions> {
    let late = plan.time.mul_f64(AVOIDED_PART);
    let early = schedule.iter().take_while(|entry| entry.at < late).count();
    conditions(plan, &schedule[..early])
}

/// What the next trials should avoid.
#[derive(Default)]
pub struct Avoidance {
    /// The plan features without which accepted findings have never occurred.
    pub(super) of_accepted: Features,
    trials: VecDeque<ObservedTrial>,
    triggers: Triggers,
}

impl Avoidance {
    /// Adds a finished trial with its [disruptions](keyquake_trials::TrialRecord::disruptions). Returns a message for
    /// each trigger that is new or has changed.
    pub(super) fn add(&mut self, plan: &Plan, disruptions: BTreeMap<String, u32>) -> Vec<String> {
        let entries = conditions(plan, &plan.faults);
        self.trials
            .push_front(ObservedTrial::new(entries, disruptions));
        self.trials.truncate(WINDOW);
        let before = self.combinations();
        self.triggers = derive(&self.trials);
        self.combinations()
            .into_iter()
            .filter(|new| before.iter().all(|old| old.conditions != new.conditions))
            .map(|new| {
                let (ids, text) = (new.findings.join(", "), new.conditions.join(", "));
                format!("because of {ids}, most trials will now avoid or postpone this combination: {text}")
            })
            .collect()
    }

    pub(super) fn combinations(&self) -> Vec<AvoidedCombination> {
        Vec::from_iter(
            self.triggers
                .iter()
                .map(|(trigger, ids)| AvoidedCombination {
                    conditions: trigger.iter().map(ToString::to_string).collect(),
                    findings: ids.iter().cloned().collect(),
                }),
        )
    }

    pub(super) fn has_triggers(&self) -> bool {
        !self.triggers.is_empty()
    }

    /// Returns the index of the first entry that matches a trigger, and that trigger.
    fn first_match(&self, plan: &Plan) -> Option<(usize, &Conditions)> {
        early_conditions(plan, &plan.faults)
            .iter()
            .enumerate()
            .find_map(|(index, entry)| {
                let trigger = self.triggers.keys().find(|one| one.is_subset(entry))?;
                Some((index, trigger))
            })
    }

    /// Returns the number of entries from the first trigger to the end of the plan.
    pub(super) fn entries_at_risk(&self, plan: &Plan) -> usize {
        self.first_match(plan)
            .map_or(0, |(index, _)| plan.faults.len() - index)
    }

    /// Changes the options of a plan to rule out its first trigger. Returns `false` if there is no trigger or no such
    /// change. What the `goal` needs is kept.
    pub(super) fn adjust(
        &self,
        options: &mut PlanOptions,
        plan: &Plan,
        combine: &Combine,
        goal: Option<&Goal>,
    ) -> bool {
        let Some((_, trigger)) = self.first_match(plan) else {
            return false;
        };
        let needs = goal.map_or(&[][..], |goal| &goal.situation.needs);
        if trigger.contains(&Condition::Snapshots)
            && !needs
                .iter()
                .any(|need| matches!(need, Need::SnapshotInstalls | Need::Compactions))
            && combine.snapshot_every.is_empty()
        {
            options.cluster.snapshot_every = Some(NO_SNAPSHOTS);
            return true;
        }
        let changes_keys = needs.iter().any(|need| matches!(need, Need::KeyChange(_)));
        // A script ignores the filter, but a random walk might omit the very steps that reach the goal.
        if goal.is_some_and(|goal| goal.reached == 0 && !goal.situation.kind.is_scripted()) {
            return false;
        }
        let has_calls = keyquake_systems::facts(plan.cluster.system).has_rollout
            && options.faults.iter().any(|name| name == OPERATOR);
        if has_calls && options.filter.is_none() {
            options.filter = Some(self.filter(plan.clone()));
            return true;
        }
        // The steps of Raft groups and of the key lifecycle ignore the filter.
        let is_entry = |call: &Call| trigger.contains(&Condition::Entry(call.to_string()));
        let mut calls = Vec::from_iter(Call::ALL.into_iter().filter(is_entry));
        if calls.is_empty() && trigger.contains(&Condition::AfterRotation) {
            calls.extend(ROTATIONS);
        }
        calls.retain(|call| {
            has_calls && !changes_keys && !options.without.contains(&call.to_string())
        });
        options.without.extend(calls.iter().map(Call::to_string));
        !calls.is_empty()
    }

    fn filter(&self, plan: Plan) -> ScheduleFilter {
        let triggers = self.triggers.clone();
        ScheduleFilter(Arc::new(move |schedule| {
            early_conditions(&plan, schedule)
                .iter()
                .all(|entry| !triggers.keys().any(|one| one.is_subset(entry)))
        }))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use keyquake_plan::Programs;
    use keyquake_plan::generate::{HostCapabilities, candidate_plan, kinds};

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

    fn fail(avoidance: &mut Avoidance, plan: &Plan, id: &str) -> Vec<String> {
        avoidance.add(plan, [(id.to_owned(), 0)].into())
    }

    /// Returns the state after two encrypted nodes failed to restart.
    pub fn after_failed_restarts() -> Avoidance {
        let mut avoidance = Avoidance::default();
        let messages = fail(&mut avoidance, &plan("kill", "raft"), "F-1");
        assert!(messages[0].ends_with(": a restart, with encryption keys, with snapshots"));
        assert!(fail(&mut avoidance, &plan("restart", "raft"), "F-1").is_empty());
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
    fn different_bugs_keep_their_own_triggers() {
        let mut avoidance = after_failed_restarts();
        let mut standalone = plan("kill", "off");
        standalone.cluster.nodes = 1;
        fail(&mut avoidance, &standalone, "F-2");
        assert_eq!(avoidance.combinations().len(), 2);
        assert_eq!(avoidance.entries_at_risk(&standalone), 2);
        assert_eq!(avoidance.entries_at_risk(&plan("kill", "off")), 0);
        fail(&mut avoidance, &plan("kill", "off"), "F-2");
        assert_eq!(avoidance.entries_at_risk(&plan("restart", "off")), 2);
    }

    #[test]
    fn second_way_into_a_bug_does_not_rule_out_what_trials_survive() {
        let mut avoidance = after_failed_restarts();
        let mut safe = plan("kill", "raft");
        safe.cluster.snapshot_every = Some(NO_SNAPSHOTS);
        avoidance.add(&safe, BTreeMap::new());
        let mut with_groups = safe.clone();
        with_groups.cluster.groups = 3;
        fail(&mut avoidance, &with_groups, "F-1");
        assert_eq!(avoidance.entries_at_risk(&with_groups), 2);
        assert_eq!(avoidance.entries_at_risk(&safe), 0);
    }

    #[test]
    fn trigger_is_allowed_late_in_a_trial() {
        let mut late = plan("kill", "raft");
        late.faults
            .iter_mut()
            .for_each(|entry| entry.at += Duration::from_secs(14));
        assert_eq!(after_failed_restarts().entries_at_risk(&late), 0);
    }

    #[test]
    fn undisturbed_trial_narrows_the_trigger() {
        let mut avoidance = Avoidance::default();
        for _ in 0..2 {
            fail(&mut avoidance, &plan("power-loss", "raft"), "F-1");
        }
        assert_eq!(avoidance.entries_at_risk(&plan("kill", "raft")), 2);
        avoidance.add(&plan("kill", "raft"), BTreeMap::new());
        assert_eq!(avoidance.entries_at_risk(&plan("kill", "raft")), 0);
        assert_eq!(avoidance.entries_at_risk(&plan("power-loss", "raft")), 2);
    }

    #[test]
    fn rollout_omits_the_steps_that_match_a_trigger() {
        let avoidance = after_failed_restarts();
        let host = HostCapabilities {
            network: None,
            power: true,
        };
        let generate = |options: &PlanOptions| {
            candidate_plan(
                &kinds::STEPS,
                options,
                &Programs::default(),
                host,
                &BTreeMap::new(),
            )
            .unwrap()
        };
        // With this setting, the campaign cannot disable snapshots instead.
        let combine = Combine {
            snapshot_every: vec![200],
            ..Combine::default()
        };
        for seed in 0..8 {
            let mut options = PlanOptions {
                seed: Some(seed),
                time: Some(Duration::from_secs(60)),
                faults: ["kill", "pause", OPERATOR].map(str::to_owned).into(),
                ..PlanOptions::new(plan("kill", "raft").cluster)
            };
            options.cluster.snapshot_every = Some(200);
            let unrestricted = generate(&options);
            assert!(avoidance.adjust(&mut options, &unrestricted, &combine, None));
            let restricted = generate(&options);
            assert_eq!(avoidance.entries_at_risk(&restricted), 0, "seed {seed}");
            assert!(
                restricted.faults.len() * 2 > unrestricted.faults.len(),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn rare_bug_is_not_avoided() {
        let mut avoidance = after_failed_restarts();
        for _ in 0..3 {
            assert!(avoidance.has_triggers());
            for fault in ["kill", "restart"] {
                avoidance.add(&plan(fault, "raft"), BTreeMap::new());
            }
        }
        assert!(!avoidance.has_triggers());
    }
}
