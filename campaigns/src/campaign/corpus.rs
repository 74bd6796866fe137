//! Keeps the trials that produced new behavior, and mutates them.

use keyquake_nemesis::SeededRng;
use keyquake_plan::generate::PlanOptions;

use super::behavior::Behavior;
use super::chooser::Choice;
use super::named::{Named, NamedKind};

/// The number of trials before the first mutation. Almost all behavior of the first trials is new.
const WARM_UP: usize = 3;

pub struct Corpus {
    rng: SeededRng,
    seen: Behavior,
    trials: usize,
    entries: Vec<Entry>,
}

struct Entry {
    choice: Choice,
    /// The number of new behaviors of the trial, halved each time that it is mutated.
    energy: u64,
}

impl Corpus {
    pub fn new(seed: u64) -> Corpus {
        Corpus {
            rng: SeededRng::new(*b"keyquake campaign ______ muta 01", seed),
            seen: Behavior::new(),
            trials: 0,
            entries: Vec::new(),
        }
    }

    pub fn add(&mut self, choice: Choice, behavior: Behavior) {
        let before = self.seen.len();
        self.seen.extend(behavior);
        self.trials += 1;
        let energy = (self.seen.len() - before) as u64;
        // The first trial has no baseline.
        if energy > 0 && self.trials > 1 {
            self.entries.push(Entry { choice, energy });
        }
    }

    /// Returns the trial to mutate next. Half of all trials are not mutations.
    pub fn parent(&mut self) -> Option<Choice> {
        if self.trials < WARM_UP || self.rng.once_in(2) {
            return None;
        }
        let weights = Vec::from_iter(self.entries.iter().map(|entry| entry.energy));
        let entry = &mut self.entries[self.rng.weighted(&weights)?];
        entry.energy /= 2;
        Some(entry.choice.clone())
    }

    /// Replaces the seed, the faults or the cluster of `parent` with those of `fresh`.
    pub fn mutate(&mut self, parent: &Choice, fresh: Choice) -> Choice {
        let (old, new) = (&parent.shape.cluster, &fresh.shape.cluster);
        if old.variant != new.variant || old.bugs != new.bugs {
            return fresh;
        }
        let (mut child, seed) = match self.rng.below(3) {
            0 => (parent.clone(), fresh.shape.seed),
            1 => (with_faults(parent, &fresh), parent.shape.seed),
            _ => (with_faults(&fresh, parent), parent.shape.seed),
        };
        child.shape.seed = seed;
        child
    }
}

fn with_faults(base: &Choice, donor: &Choice) -> Choice {
    let is_fault = |named: &&Named| matches!(named.kind, NamedKind::Fault | NamedKind::When);
    let kept = base.named.iter().filter(|named| !is_fault(named));
    Choice {
        shape: PlanOptions {
            faults: donor.shape.faults.clone(),
            without: donor.shape.without.clone(),
            ..base.shape.clone()
        },
        when: donor.when.clone(),
        named: kept
            .chain(donor.named.iter().filter(is_fault))
            .cloned()
            .collect(),
    }
}
