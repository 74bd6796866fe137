//! Derives the triggers of the bugs that end a campaign's trials.
//!
//! A trigger is a set of [conditions](super::conditions). One disruption yields a broad guess, and two yield the
//! conditions that they share. The candidates that best separate the disrupted trials from the others are chosen. Finding
//! IDs play no part in this, because a store often fails in several ways at one kind of step.

use std::cmp::Reverse;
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
    // The trials that each kind of entry has disrupted, as long as no chosen trigger covers it.
    let mut unexplained: BTreeMap<&Conditions, BTreeSet<usize>> = BTreeMap::new();
    for (index, trial) in trials.iter().enumerate() {
        for (_, entry) in &trial.disruptions {
            unexplained.entry(entry).or_default().insert(index);
        }
    }
    let candidates = Vec::from_iter(candidates(&unexplained).into_iter().map(|trigger| {
        let survivors = trials.iter().filter(|one| one.survives(&trigger)).count();
        (trigger, survivors)
    }));
    let mut triggers = Triggers::new();
    loop {
        let scored = candidates.iter().filter_map(|(trigger, survivors)| {
            let covered = unexplained
                .iter()
                .filter(|(entry, _)| trigger.is_subset(entry));
            let disrupted = BTreeSet::from_iter(covered.flat_map(|(_, trials)| trials)).len();
            let score = (disrupted * SURVIVORS_MAX).checked_sub(*survivors)?;
            (disrupted > 0).then_some((score, Reverse(trigger.len()), trigger))
        });
        let Some((.., trigger)) = scored.max() else {
            return triggers;
        };
        unexplained.retain(|entry, _| !trigger.is_subset(entry));
        let ids = trials.iter().flat_map(|one| one.findings_of(trigger));
        triggers.insert(trigger.clone(), ids.cloned().collect());
    }
}

fn candidates(disrupted: &BTreeMap<&Conditions, BTreeSet<usize>>) -> BTreeSet<Conditions> {
    let mut all = BTreeSet::from_iter(disrupted.keys().map(|entry| guess(entry)));
    for (entry, trials) in disrupted {
        for (other, other_trials) in disrupted {
            if trials.union(other_trials).count() > 1 {
                all.insert(*entry & *other);
            }
        }
    }
    all.retain(|trigger| trigger.iter().any(Condition::is_action));
    all
}

/// Returns the likely trigger of a single disruption, by dropping the conditions that are usually coincidences.
fn guess(entry: &Conditions) -> Conditions {
    if entry.contains(&Condition::UnusualRequest) {
        return [Condition::UnusualRequest].into();
    }
    let mut trigger = entry.clone();
    trigger.retain(|condition| match condition {
        Condition::Entry(_) => !entry.contains(&Condition::Restart),
        Condition::AfterRotation | Condition::AfterMemberChange | Condition::Groups => false,
        _ => true,
    });
    trigger
}
