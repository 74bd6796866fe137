//! Decides the kind of each trial, and the situations that it aims at.
//!
//! This precedes the comparison of candidate plans by coverage, which on its own prefers the plans with the most
//! features. Those trials are the most expensive, and they can't test the rollout.
//!
//! Plans that caused new log lines, errors or event orders are not mutated, because such feedback found fewer bugs.

use std::collections::BTreeMap;

use keyquake_nemesis::SeededRng;
use keyquake_plan::generate::kinds::KINDS;
use keyquake_plan::generate::{Aim, TrialKind};
use keyquake_trials::TrialRecord;
use keyquake_trials::situations::{SITUATIONS, Situation};

use super::file::{CampaignFile, Combine};
use super::needs::settings;

/// One in this many trials is of the kind that the least reached situation needs. The others follow the kinds' shares.
const AIMED_EVERY: usize = 3;
/// A situation that has not been reached precedes all others until this many trials have aimed at it.
const URGENT_ATTEMPTS: usize = 3;

/// Of the trials that need no particular load, one in this many has the full one, because races need it.
const FULL_LOAD_EVERY: usize = 16;
/// A campaign's shares are of CPU time, of which a trial with the full load needs this many times as much.
const FULL_LOAD_COST: f64 = 3.0;

/// What the next trial should do.
pub(super) struct Assignment {
    pub kind: &'static TrialKind,
    /// The kind's least reached situation.
    pub goal: Option<Goal>,
    /// The aims of all situations of the kind, least reached first.
    pub aims: Vec<Aim>,
    pub is_light: bool,
}

/// A situation that the campaign file allows.
#[derive(Clone)]
pub(super) struct Goal {
    pub situation: &'static Situation,
    pub settings: Combine,
    /// The number of trials that reached it.
    pub reached: usize,
    /// The number of trials that aimed at it first.
    attempts: usize,
}

#[derive(Clone, Copy, Default)]
struct KindCounts {
    started: usize,
    running: usize,
}

pub(super) struct Agenda {
    /// The kinds that apply to the store, each with its share.
    shares: Vec<(&'static TrialKind, usize)>,
    counts: BTreeMap<&'static str, KindCounts>,
    goals: Vec<Goal>,
}

impl Agenda {
    pub fn new(file: &CampaignFile) -> Agenda {
        let store = keyquake_systems::facts(file.system);
        let goal = |situation| {
            Some(Goal {
                situation,
                settings: settings(file, situation).ok()?,
                reached: 0,
                attempts: 0,
            })
        };
        let goals = Vec::from_iter(
            SITUATIONS
                .iter()
                .filter(|one| one.applies_to(&store))
                .filter_map(goal),
        );
        let has_goal = |kind: &TrialKind| goals.iter().any(|goal| goal.situation.kind == kind);
        let kinds = KINDS
            .iter()
            .filter(|kind| !kind.is_scripted() || has_goal(kind));
        let shares = kinds.map(|&kind| (kind, (kind.share)(&store)));
        Agenda {
            shares: shares.filter(|(_, share)| *share > 0).collect(),
            counts: BTreeMap::new(),
            goals,
        }
    }

    /// Returns the next trial of a gate, whose plans must not depend on the results of earlier trials.
    pub fn next_for_gate(&mut self, rng: &mut SeededRng) -> Assignment {
        let kind = self.furthest_behind(rng, |kind| kind.is_in_gates.then_some(1.0));
        self.start(kind);
        Assignment {
            kind,
            goal: None,
            aims: Vec::new(),
            is_light: false,
        }
    }

    pub fn next(&mut self, rng: &mut SeededRng) -> Assignment {
        let mut order = rng.shuffled(&Vec::from_iter(0..self.goals.len()));
        order.sort_by_key(|&index| {
            let Goal {
                situation,
                reached,
                attempts,
                ..
            } = self.goals[index];
            let is_urgent = reached == 0 && attempts < URGENT_ATTEMPTS;
            // A running trial may reach all situations of its kind.
            (
                !is_urgent,
                self.counts(situation.kind).running,
                reached + attempts,
            )
        });
        let started: usize = self.counts.values().map(|counts| counts.started).sum();
        let kind = match order.first() {
            Some(&first) if (started + 1).is_multiple_of(AIMED_EVERY) => {
                self.goals[first].situation.kind
            }
            _ => self.furthest_behind(rng, |kind| {
                Some(if kind.keeps_load { FULL_LOAD_COST } else { 1.0 })
            }),
        };
        self.start(kind);
        order.retain(|&index| self.goals[index].situation.kind == kind);
        let aims = order
            .iter()
            .filter_map(|&index| self.goals[index].situation.aim)
            .collect();
        let goal = order.first().map(|&index| {
            self.goals[index].attempts += 1;
            self.goals[index].clone()
        });
        // The offset keeps a short campaign from giving the full load to the first trial of every kind.
        let turn = self.counts(kind).started
            + KINDS
                .iter()
                .position(|one| *one == kind)
                .unwrap_or_default();
        let is_light = !kind.keeps_load && !turn.is_multiple_of(FULL_LOAD_EVERY);
        Assignment {
            kind,
            goal,
            aims,
            is_light,
        }
    }

    /// Records the end of a trial that [`Self::next`] returned.
    pub fn end(&mut self, kind: &TrialKind) {
        let counts = self.counts.entry(kind.name).or_default();
        counts.running = counts.running.saturating_sub(1);
    }

    /// Records the situations that any trial has reached.
    pub fn add(&mut self, trial: &TrialRecord) {
        for goal in &mut self.goals {
            goal.reached += usize::from(trial.tally(&goal.situation.id).reached > 0);
        }
    }

    /// Returns the number of situations that were reached, and the number of all.
    pub fn progress(&self) -> (usize, usize) {
        (
            self.goals.iter().filter(|goal| goal.reached > 0).count(),
            self.goals.len(),
        )
    }

    fn counts(&self, kind: &TrialKind) -> KindCounts {
        self.counts.get(kind.name).copied().unwrap_or_default()
    }

    fn start(&mut self, kind: &TrialKind) {
        let counts = self.counts.entry(kind.name).or_default();
        counts.started += 1;
        counts.running += 1;
    }

    /// Returns the kind that is furthest behind its share, by the Sainte-Laguë method. Unlike a random order, this gives
    /// even a short campaign the kinds with the largest shares. A kind without a `cost` is excluded.
    fn furthest_behind(
        &self,
        rng: &mut SeededRng,
        cost: fn(&TrialKind) -> Option<f64>,
    ) -> &'static TrialKind {
        let due = |(kind, share): (&'static TrialKind, usize)| {
            Some((
                kind,
                (self.counts(kind).started as f64 + 0.5) * cost(kind)? / share as f64,
            ))
        };
        let kinds = rng.shuffled(&self.shares).into_iter().filter_map(due);
        let (kind, _) = kinds
            .min_by(|(_, one), (_, other)| one.total_cmp(other))
            .expect("some kinds apply to every store");
        kind
    }
}

#[cfg(test)]
mod tests {
    use keyquake_plan::generate::kinds::ROTATION_CRASHES;
    use keyquake_systems::SystemName;

    use super::*;
    use crate::campaign::example::tests::example;
    use crate::findings::tracked::tests::trial;

    /// Simulates a campaign whose trials reach all situations of their kind, except the `blocked` one.
    fn campaign(system: SystemName, trials: usize, blocked: &str) -> Vec<Assignment> {
        let (mut agenda, mut rng) = (Agenda::new(&example(system)), SeededRng::new([1; 32], 1));
        Vec::from_iter((0..trials).map(|_| {
            let next = agenda.next(&mut rng);
            let mut record = trial("1", &[]);
            let reached = SITUATIONS
                .iter()
                .filter(|one| one.kind == next.kind && one.id != blocked);
            record.situations = reached.map(|one| (one.id.clone(), 1.into())).collect();
            agenda.end(next.kind);
            agenda.add(&record);
            next
        }))
    }

    #[test]
    fn every_store_gets_its_kinds_and_regular_crashes_in_rotations() {
        for name in ["reference", "elastickv", "etcd", "nats", "vault"] {
            let system = name.parse().unwrap();
            let (store, all) = (keyquake_systems::facts(system), campaign(system, 200, ""));
            let has = |part: &[Assignment], kind| part.iter().any(|one| one.kind == kind);
            for &kind in KINDS {
                assert_eq!(
                    has(&all[..if kind.keeps_load { 100 } else { 40 }], kind),
                    (kind.share)(&store) > 0,
                    "{name}: {}",
                    kind.name
                );
            }
            let is_regular = has(&all[..1], &ROTATION_CRASHES)
                && all.windows(25).all(|part| has(part, &ROTATION_CRASHES));
            assert_eq!(is_regular, store.rotates_keys(), "{name}");
        }
    }

    #[test]
    fn blocked_situation_is_retried_without_taking_over() {
        let attempts = |blocked| {
            let all = campaign(SystemName::Elastickv, 200, blocked);
            let is_attempt = |one: &&Assignment| {
                one.goal
                    .as_ref()
                    .is_some_and(|goal| goal.situation.id == "restart-empty")
            };
            [&all[..45], &all[100..]].map(|part| part.iter().filter(is_attempt).count())
        };
        let [early, late] = attempts("restart-empty");
        assert!(
            early >= URGENT_ATTEMPTS && early > attempts("")[0],
            "{early}"
        );
        assert!((1..15).contains(&late), "{late}");
    }
}
