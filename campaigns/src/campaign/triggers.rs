//! Derives the triggers of the bugs that end a campaign's trials.
//!
//! A trigger is a set of [conditions](super::conditions): those that the disruptions by one finding share. That is the
//! narrowest combination that explains them. Different findings never widen each other's triggers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::conditions::{Condition, Conditions};

/// A trigger is avoided only if at most this many trials survive it for each one that it disrupts. Avoiding a rarer bug
/// would cost more coverage than the bug does.
const SURVIVORS_MAX: usize = 2;

/// Each trigger, and the IDs of the findings that it caused.
pub(super) type Triggers = BTreeMap<Conditions, BTreeSet<String>>;

pub(super) struct ObservedTrial {
    /// The conditions of the entries before the first disruption.
    survived: BTreeSet<Conditions>,
    /// The conditions of the entry at which each finding occurred, by ID.
    disruptions: Vec<(String, Conditions)>,
}

impl ObservedTrial {
    pub fn new(entries: Vec<Conditions>, disruptions: BTreeMap<String, u32>) -> ObservedTrial {
        let first = disruptions
            .values()
            .min()
            .map_or(entries.len(), |at| *at as usize);
        ObservedTrial {
            disruptions: disruptions
                .into_iter()
                .filter_map(|(id, at)| Some((id, entries.get(at as usize)?.clone())))
                .collect(),
            survived: entries.into_iter().take(first).collect(),
        }
    }

    fn findings_of<'a>(&'a self, trigger: &'a Conditions) -> impl Iterator<Item = &'a String> {
        self.disruptions
            .iter()
            .filter_map(|(id, entry)| trigger.is_subset(entry).then_some(id))
    }

    fn survives(&self, trigger: &Conditions) -> bool {
        self.findings_of(trigger).next().is_none()
            && self.survived.iter().any(|entry| trigger.is_subset(entry))
    }
}

pub(super) fn derive(trials: &VecDeque<ObservedTrial>) -> Triggers {
    let is_frequent = |trigger: &Conditions| {
        let disrupted = trials
            .iter()
            .filter(|one| one.findings_of(trigger).next().is_some());
        let survivors = trials.iter().filter(|one| one.survives(trigger));
        trigger.iter().any(Condition::is_action)
            && survivors.count() <= disrupted.count() * SURVIVORS_MAX
    };
    // Triggers are widened only as long as no trial has survived what that adds.
    let may_widen = |narrow: &[&Conditions], wide: &Conditions| {
        let refutes = |one: &ObservedTrial| {
            one.survives(wide) && !narrow.iter().any(|trigger| one.survives(trigger))
        };
        is_frequent(wide) && !trials.iter().any(refutes)
    };
    let mut by_finding: BTreeMap<&String, Vec<Conditions>> = BTreeMap::new();
    for (id, entry) in trials.iter().rev().flat_map(|trial| &trial.disruptions) {
        let known = by_finding.entry(id).or_default();
        match known
            .iter_mut()
            .find(|trigger| may_widen(&[trigger, entry], &(&**trigger & entry)))
        {
            Some(trigger) => trigger.retain(|condition| entry.contains(condition)),
            None => known.push(entry.clone()),
        }
    }
    let mut triggers = Triggers::new();
    for (id, known) in by_finding {
        for trigger in known.into_iter().filter(is_frequent) {
            // The many ways to restart a node, or to send a wrong request, are usually alike.
            let mut unnamed = trigger.clone();
            unnamed.retain(|condition| !matches!(condition, Condition::Entry(_)));
            let is_alike = may_widen(&[&trigger], &unnamed);
            triggers
                .entry(if is_alike { unnamed } else { trigger })
                .or_default()
                .insert(id.clone());
        }
    }
    triggers
}
