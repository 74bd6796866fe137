//! Drives the real schedule, evidence and decision with simulated stores.
//!
//! A store has 0 to 16 old bugs. Each bug appears under 1 or 5 plans, in 10 to 60 % of their trials.

use std::time::Duration;

use keyquake_findings::{FindingOccurrence, Severity};
use keyquake_judge::Verdict;
use keyquake_nemesis::SeededRng;
use keyquake_trials::{JobShard, TrialRecord};

use super::assess::assess;
use super::decision::decide;
use super::decision::tests::{decided, scope, with_outline};
use super::log::GateTrial;
use super::merge::merged_report;
use super::report::{Problem, ProblemKind};
use super::schedule::{GateSchedule, OPTIONAL_SHARE, PlanSlot, SUITE_OPTIONAL_SHARE};
use super::session::{ChosenPlan, GateSession, GateWork};
use crate::campaign::file::SUITE_ROUNDS;
use crate::compare::samples::BuildSide;
use crate::findings::known::KnownFindings;
use crate::findings::tracked::tests::trial;

/// The plans of a gate, and the number of trials that fit into its time limit.
#[derive(Clone, Copy, Debug)]
struct Shape {
    plans: usize,
    /// The number of plans that are repeated.
    races: usize,
    rounds: usize,
    limit: usize,
    optional_share: f64,
}

/// A gate file with its own plans and `rounds = 2`.
const LISTED: Shape = Shape {
    plans: 19,
    races: 19,
    rounds: 2,
    limit: 169,
    optional_share: OPTIONAL_SHARE,
};
/// The number of the suite's plans for the staged rollout, and of those that have a race.
pub const SUITE_SIZE: (usize, usize) = (60, 25);
/// The default gate on two cores.
const SUITE: Shape = Shape {
    plans: SUITE_SIZE.0,
    races: SUITE_SIZE.1,
    rounds: SUITE_ROUNDS,
    limit: 600,
    optional_share: SUITE_OPTIONAL_SHARE,
};
const SEVERITIES: [Severity; 5] = [
    Severity::DataLoss,
    Severity::Exposure,
    Severity::Consistency,
    Severity::Availability,
    Severity::Conformance,
];

struct Bug {
    found: FindingOccurrence,
    plans: Vec<usize>,
    /// The rate on the candidate and on the previous release.
    percent: [u64; 2],
}

struct Store {
    shape: Shape,
    rng: SeededRng,
    bugs: Vec<Bug>,
}

impl Store {
    fn new(shape: Shape, seed: u64) -> Store {
        let rng = SeededRng::new(*b"keyquake test of two-build gates", seed);
        let mut store = Store {
            shape,
            rng,
            bugs: Vec::new(),
        };
        for _ in 0..seed % 17 {
            let (percent, plans) = (
                10 + store.rng.below(51),
                if store.rng.once_in(2) { 1 } else { 5 },
            );
            store.add_bug([percent; 2], plans, None);
        }
        store
    }

    /// Adds a bug under this many plans. Half of the bugs that affect availability are crashes.
    fn add_bug(&mut self, percent: [u64; 2], plans: usize, severity: Option<Severity>) {
        let mut found = trial("", &[&self.bugs.len().to_string()])
            .occurrences
            .remove(0);
        let drawn = SEVERITIES[self.rng.below(5) as usize];
        found.severity = severity.unwrap_or(drawn);
        found.violations[0].is_fatal =
            found.severity == Severity::Availability && (severity.is_some() || self.rng.once_in(2));
        let plans = self.rng.shuffled(&Vec::from_iter(0..self.shape.plans))[..plans].to_vec();
        self.bugs.push(Bug {
            found,
            plans,
            percent,
        });
    }

    /// Runs a gate with time for `limit` trials. After `working` trials, every trial fails to start. Returns the
    /// results, and the number of trials.
    fn gate(mut self, limit: usize, working: usize) -> (GateWork, usize) {
        let seconds = |trials: usize| Duration::from_secs(trials as u64);
        let Shape {
            plans,
            races,
            rounds,
            optional_share,
            ..
        } = self.shape;
        let chosen = |plan: usize| ChosenPlan {
            name: plan.to_string(),
            is_repeatable: plan >= races,
            ..ChosenPlan::default()
        };
        let mut work = with_outline(GateWork {
            plans: (0..plans).map(chosen).collect(),
            ..GateWork::default()
        });
        // Assessing the whole log after each trial would be too slow for this many gates.
        let mut evidence = assess(&work, &KnownFindings::default());
        let slot = |plan| PlanSlot {
            rounds: if plan < races { rounds } else { 1 },
            time: seconds(1),
            ..PlanSlot::default()
        };
        let mut schedule = GateSchedule {
            slots: (0..plans).map(slot).collect(),
            running: Vec::new(),
            limit: seconds(limit),
            optional_share,
        };
        let mut trials = 0;
        while let Some(next) = schedule.start(&evidence, seconds(trials)) {
            let mut record = TrialRecord {
                id: trials.to_string(),
                verdict: Some(Verdict::Valid),
                ..TrialRecord::default()
            };
            for bug in self
                .bugs
                .iter()
                .filter(|bug| bug.plans.contains(&next.position))
            {
                if self.rng.below(100) < bug.percent[next.side as usize] {
                    record.occurrences.push(bug.found.clone());
                    record.verdict = Some(Verdict::Violated);
                }
            }
            if trials >= working {
                record = TrialRecord::default();
            }
            schedule.finish(&next);
            let one = GateTrial::new(&next.position.to_string(), "", next.side, record);
            evidence.add_trial(next.position, next.side, one.sample());
            work.log.push(one);
            trials += 1;
        }
        (work, trials)
    }
}

fn is_slow() -> bool {
    std::env::var_os("KEYQUAKE_SLOW").is_some()
}

/// Returns the percentage of gates that block the release, and the percentage that name a regression.
fn blocked(shape: Shape, change: impl Fn(&mut Store)) -> (f64, f64) {
    let gates = 17 * if is_slow() { 60 } else { 6 };
    let verdicts = Vec::from_iter((0..gates).map(|seed| {
        let mut store = Store::new(shape, seed);
        change(&mut store);
        let (work, _) = store.gate(shape.limit, usize::MAX);
        decided(&work).verdict
    }));
    let percent = |verdict| {
        100.0 * verdicts.iter().filter(|one| **one == verdict).count() as f64 / gates as f64
    };
    let (blocked, named) = (100.0 - percent(Verdict::Valid), percent(Verdict::Violated));
    println!("{shape:?}: {blocked:.1} % of {gates} gates blocked, {named:.1} % as a regression");
    (blocked, named)
}

#[test]
fn equal_builds_are_rarely_blocked() {
    for (blocked, named) in [LISTED, SUITE].map(|shape| blocked(shape, |_| ())) {
        assert!(blocked <= 5.0 && named <= 2.0);
    }
}

#[test]
fn deterministic_regressions_are_named() {
    for shape in [LISTED, SUITE] {
        assert!(blocked(shape, |store| store.add_bug([100, 0], 1, None)).1 >= 95.0);
    }
}

#[test]
fn a_rise_from_30_to_90_percent_is_usually_blocked() {
    assert!(blocked(LISTED, |store| store.add_bug([90, 30], 1, None)).0 >= 85.0);
}

#[test]
fn intermittent_data_loss_is_blocked() {
    let anywhere = |store: &mut Store| store.add_bug([20, 0], 8, Some(Severity::DataLoss));
    let in_races = |store: &mut Store| {
        anywhere(store);
        store.bugs.last_mut().unwrap().plans = Vec::from_iter(0..8);
    };
    assert!(blocked(LISTED, anywhere).0 >= 95.0);
    assert!(blocked(SUITE, in_races).0 >= 95.0);
    // The expected share is 96 %, which a small sample can miss by a few gates.
    assert!(blocked(SUITE, anywhere).0 >= if is_slow() { 95.0 } else { 92.0 });
}

#[test]
fn intermittent_crashes_are_blocked() {
    for shape in [LISTED, SUITE] {
        assert!(
            blocked(shape, |store| store.add_bug(
                [10, 0],
                shape.plans,
                Some(Severity::Availability)
            ))
            .0 >= 95.0
        );
    }
}

#[test]
fn every_plan_runs_before_any_comparison() {
    let (work, _) = Store::new(SUITE, 16).gate(SUITE.plans, usize::MAX);
    let evidence = assess(&work, &KnownFindings::default());
    assert!(
        evidence
            .plans()
            .iter()
            .all(|plan| plan.samples.candidate.len() == 1)
    );
}

#[test]
fn a_superseded_form_runs_only_for_comparisons_that_block() {
    let needs_trial = |form: &str, previous: [&[&str]; 3]| {
        let chosen = ChosenPlan {
            name: "a".to_owned(),
            plan: "chosen".to_owned(),
            ..ChosenPlan::default()
        };
        let mut work = with_outline(GateWork {
            plans: vec![chosen],
            ..GateWork::default()
        });
        let candidate: [&[&str]; 3] = [&["bug"], &[], &["bug"]];
        for (side, trials) in [
            (BuildSide::Candidate, candidate),
            (BuildSide::Previous, previous),
        ] {
            work.log
                .extend(trials.map(|found| GateTrial::new("a", form, side, trial("", found))));
        }
        work.log.push(GateTrial::new(
            "a",
            "chosen",
            BuildSide::Candidate,
            trial("", &[]),
        ));
        let mut schedule = GateSchedule {
            slots: vec![PlanSlot::default()],
            running: Vec::new(),
            limit: Duration::from_secs(1),
            optional_share: SUITE_OPTIONAL_SHARE,
        };
        let next = schedule.start(&assess(&work, &KnownFindings::default()), Duration::ZERO);
        next.is_some_and(|next| next.form == form)
    };
    let old_bug: [&[&str]; 3] = [&["bug"], &[], &["bug"]];
    assert!(needs_trial("chosen", old_bug));
    assert!(!needs_trial("stronger", old_bug));
    assert!(needs_trial("stronger", [&[]; 3]));
}

#[test]
fn splitting_a_log_across_shards_changes_nothing() {
    let known = KnownFindings::default();
    for seed in 0..17 {
        let mut store = Store::new(LISTED, seed);
        store.add_bug([30 * (seed % 4), 0], 2, None);
        let (work, _) = store.gate(LISTED.limit, usize::MAX);
        let shard = |(plans, number): (&[ChosenPlan], u32)| {
            let mut own = GateWork {
                plans: plans.to_vec(),
                ..work.clone()
            };
            own.log
                .retain(|one| plans.iter().any(|plan| plan.name == one.name));
            let part = JobShard {
                job: "job".to_owned(),
                shard: format!("{number}/3").parse().unwrap(),
            };
            GateSession {
                is_done: true,
                ..GateSession::new(part, own)
            }
        };
        let shards = Vec::from_iter(
            work.plans
                .chunks(LISTED.plans.div_ceil(3))
                .zip(1..)
                .map(shard),
        );
        let [whole, merged] =
            [decided(&work), merged_report(&shards, Vec::new(), &known)].map(|report| {
                let problems =
                    Vec::from_iter(report.problems.iter().map(|one| (one.kind, &one.name)));
                serde_json::json!([
                    report.verdict,
                    problems,
                    report.plans,
                    report.compared,
                    report.blind_spots
                ])
            });
        assert_eq!(whole, merged, "seed {seed}");
    }
}

#[test]
fn a_worse_candidate_never_passes_wherever_the_gate_stops() {
    for seed in 0..if is_slow() { 34 } else { 4 } {
        // Every other store has the new bug in the previous release too, but rarely.
        let store = || {
            let mut store = Store::new(LISTED, seed);
            store.add_bug([100, 10 * (seed % 2)], 1, None);
            store
        };
        let (work, trials) = store().gate(LISTED.limit, usize::MAX);
        assert_eq!(decided(&work).verdict, Verdict::Violated, "seed {seed}");
        for stop in 0..=trials {
            let (timed_out, _) = store().gate(stop, usize::MAX);
            let (failed, _) = store().gate(LISTED.limit, stop);
            let mut interrupted = scope(&timed_out);
            interrupted.interruptions.push(Problem::new(
                ProblemKind::Interrupted,
                "gate",
                "",
                None,
            ));
            let signalled = decide(&timed_out, interrupted, &KnownFindings::default());
            for report in [decided(&timed_out), decided(&failed), signalled] {
                assert_ne!(
                    report.verdict,
                    Verdict::Valid,
                    "seed {seed}, stopped after {stop} trials"
                );
            }
        }
    }
}

#[test]
fn a_regression_does_not_hide_one_in_another_workload_of_its_plan() {
    let mut store = Store::new(SUITE, 0);
    for (workload, plans) in [("a", 0..SUITE.plans), ("b", 30..31)] {
        let severity = if workload == "a" {
            Severity::DataLoss
        } else {
            Severity::Consistency
        };
        store.add_bug([100, 0], 1, Some(severity));
        let bug = store.bugs.last_mut().unwrap();
        bug.plans = plans.collect();
        bug.found.violations[0].workload = Some(workload.to_owned());
    }
    let (work, _) = store.gate(SUITE.limit, usize::MAX);
    assert_eq!(decided(&work).problems.len(), 2);
}
