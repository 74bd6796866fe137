//! Drives the real forms, schedule, evidence and decision with simulated stores.
//!
//! A store has 0 to 16 old bugs. Each appears under 1 or 5 plans, in 10 to 60 % of their trials. With the suite, a tenth
//! appear in all trials instead, and a fifth in 1 to 9 %. Every second plan of the suite has a weaker form, which avoids
//! half of the old bugs.

use std::sync::LazyLock;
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
use super::recorded::{RecordExcerpt, RecordSummary};
use super::report::{Problem, ProblemKind};
use super::schedule::{GateSchedule, OPTIONAL_SHARE, PlanSlot, SUITE_OPTIONAL_SHARE};
use super::session::{ChosenPlan, GateSession, GateWork};
use super::strength::{choose, tests::forms};
use super::suite::{PlanForm, PlanForms};
use crate::campaign::file::SUITE_ROUNDS;
use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSample, BuildSide, SampleOrigin, USUAL_LEAD};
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
    has_forms: bool,
    /// The number of trials of each plan in the record of the previous release.
    recorded: usize,
}

/// A gate file with its own plans and `rounds = 2`.
const LISTED: Shape = Shape {
    plans: 19,
    races: 19,
    rounds: 2,
    limit: 169,
    optional_share: OPTIONAL_SHARE,
    has_forms: false,
    recorded: 0,
};
/// The number of the suite's plans for the staged rollout, and of those that have a race.
pub const SUITE_SIZE: (usize, usize) = (61, 26);
/// The default gate on two cores.
const SUITE: Shape = Shape {
    plans: SUITE_SIZE.0,
    races: SUITE_SIZE.1,
    rounds: SUITE_ROUNDS,
    limit: 600,
    optional_share: SUITE_OPTIONAL_SHARE,
    has_forms: true,
    recorded: 0,
};
/// The same with a record of two hours. Its time for rounds has room for little more than the first.
const RECORDED: Shape = Shape {
    recorded: 20,
    optional_share: 0.11,
    ..SUITE
};
static FORMS: LazyLock<PlanForms> = LazyLock::new(|| forms("concurrency"));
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
    /// Whether the weaker form avoids it.
    is_avoidable: bool,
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
            let percent = match store.rng.below(10) {
                0 if shape.has_forms => 100,
                1 | 2 if shape.has_forms => 1 + store.rng.below(9),
                _ => 10 + store.rng.below(51),
            };
            let (plans, is_avoidable) = (
                if store.rng.once_in(2) { 1 } else { 5 },
                store.rng.once_in(2),
            );
            store.add_bug([percent; 2], plans, None).is_avoidable = is_avoidable;
        }
        store
    }

    /// Adds a bug under this many plans. Half of the bugs that affect availability are crashes.
    fn add_bug(&mut self, percent: [u64; 2], plans: usize, severity: Option<Severity>) -> &mut Bug {
        let mut found = trial("", &[&self.bugs.len().to_string()])
            .occurrences
            .remove(0);
        found.invariant = "LIN".to_owned();
        let drawn = SEVERITIES[self.rng.below(5) as usize];
        found.severity = severity.unwrap_or(drawn);
        found.violations[0].is_fatal =
            found.severity == Severity::Availability && (severity.is_some() || self.rng.once_in(2));
        let plans = self.rng.shuffled(&Vec::from_iter(0..self.shape.plans))[..plans].to_vec();
        self.bugs.push_mut(Bug {
            found,
            plans,
            percent,
            is_avoidable: false,
        })
    }

    /// Runs a trial. The digest of a form is its number of steps.
    fn trial(&mut self, plan: usize, digest: &str, side: BuildSide) -> GateTrial {
        let mut record = TrialRecord {
            verdict: Some(Verdict::Valid),
            ..TrialRecord::default()
        };
        for bug in &self.bugs {
            let applies = bug.plans.contains(&plan) && (digest == "0" || !bug.is_avoidable);
            if applies && self.rng.below(100) < bug.percent[side as usize] {
                record.occurrences.push(bug.found.clone());
                record.verdict = Some(Verdict::Violated);
            }
        }
        GateTrial::new(&plan.to_string(), digest, side, record)
    }

    /// Returns the digest of the form that the trials of each form lead to.
    fn form(
        &self,
        plan: usize,
        lead: usize,
        trials_of: impl Fn(&str) -> Vec<BuildSample>,
    ) -> String {
        let has_findings = || trials_of("0").iter().any(|one| !one.occurrences.is_empty());
        let digest = |form: &PlanForm| form.len().to_string();
        if !self.shape.has_forms || plan % 2 == 1 || !has_findings() {
            return "0".to_owned();
        }
        digest(
            &choose(&FORMS, lead, |form| trials_of(&digest(form)))
                .unwrap()
                .form,
        )
    }

    /// Records the previous release, and chooses the forms. Plans without a bug are omitted, because their trials would
    /// never be looked at.
    fn record(&mut self, work: &mut GateWork) {
        let mut trials = Vec::new();
        for (plan, chosen) in work.plans.iter_mut().enumerate() {
            let first = trials.len();
            for _ in 0..self.shape.recorded
                * usize::from(self.bugs.iter().any(|bug| bug.plans.contains(&plan)))
            {
                let one = self.trial(plan, &chosen.plan, BuildSide::Previous);
                let is_violated = !one.trial.occurrences.is_empty();
                trials.push(GateTrial {
                    origin: SampleOrigin::Recorded,
                    is_restored: true,
                    process: 1,
                    ..one
                });
                if is_violated {
                    chosen.plan = self.form(plan, USUAL_LEAD, |digest| {
                        trials[first..]
                            .iter()
                            .filter(|one| one.plan == digest)
                            .map(GateTrial::sample)
                            .collect()
                    });
                }
            }
        }
        work.record = Some(RecordExcerpt {
            system: String::new(),
            summary: RecordSummary::default(),
            trials,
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
            plan: "0".to_owned(),
            is_repeatable: plan >= races,
            ..ChosenPlan::default()
        };
        let mut work = with_outline(GateWork {
            plans: (0..plans).map(chosen).collect(),
            ..GateWork::default()
        });
        if self.shape.recorded > 0 {
            self.record(&mut work);
        }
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
            heavy_max: 1,
            limit: seconds(limit),
            rounds_limit: seconds(limit).mul_f64(optional_share),
            random_limit: Duration::ZERO,
        };
        let mut trials = 0;
        while let Some(next) = schedule.start(&evidence, seconds(trials)) {
            let mut one = self.trial(next.position, &next.digest, next.side);
            one.trial.id = trials.to_string();
            if trials >= working {
                one.trial = TrialRecord::default();
            }
            schedule.finish(&next);
            let position = |evidence: &BuildEvidence, digest: &str| {
                let mut all = evidence.plans().iter();
                all.position(|plan| {
                    (&plan.samples.name, &*plan.samples.plan) == (&one.name, digest)
                })
            };
            evidence.add_trial(
                position(&evidence, &next.digest).unwrap(),
                next.side,
                one.sample(),
            );
            let form = (self.shape.recorded == 0).then(|| {
                self.form(next.position, 1, |digest| {
                    let samples =
                        position(&evidence, digest).map(|at| &evidence.plans()[at].samples);
                    samples
                        .map(|one| one.with_old_findings(None))
                        .unwrap_or_default()
                })
            });
            work.log.push(one);
            if let Some(form) = form.filter(|form| *form != work.plans[next.position].plan) {
                work.plans[next.position].plan = form;
                evidence = assess(&work, &KnownFindings::default());
            }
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
    blocked_if(shape, change, |_| true)
}

/// Like [`blocked`], but counts only the gates that `counts` accepts.
fn blocked_if(
    shape: Shape,
    change: impl Fn(&mut Store),
    counts: impl Fn(&GateWork) -> bool,
) -> (f64, f64) {
    let gates = 17 * if is_slow() { 60 } else { 6 };
    let works = (0..).map(|seed| {
        let mut store = Store::new(shape, seed);
        change(&mut store);
        store.gate(shape.limit, usize::MAX).0
    });
    let results = Vec::from_iter(
        works
            .filter(counts)
            .take(gates)
            .map(|work| (decided(&work).verdict, work.log.len())),
    );
    let percent = |verdict| {
        100.0 * results.iter().filter(|(one, _)| *one == verdict).count() as f64 / gates as f64
    };
    let (blocked, named) = (100.0 - percent(Verdict::Valid), percent(Verdict::Violated));
    let trials = results.iter().map(|(_, trials)| trials).sum::<usize>() / gates;
    println!(
        "{shape:?}: {blocked:.1} % of {gates} gates blocked, {named:.1} % as a regression, {trials} trials each"
    );
    (blocked, named)
}

#[test]
fn equal_builds_are_rarely_blocked() {
    let results = [(LISTED, 5.0), (SUITE, 2.0), (RECORDED, 2.0)]
        .map(|(shape, most)| (blocked(shape, |_| ()), most));
    assert!(
        results
            .iter()
            .all(|((blocked, named), most)| blocked <= most && *named <= 2.0)
    );
}

#[test]
fn deterministic_regressions_are_named() {
    for shape in [LISTED, SUITE, RECORDED] {
        assert!(blocked(shape, |store| _ = store.add_bug([100, 0], 1, None)).1 >= 95.0);
    }
}

/// Returns the percentage of blocked gates among those that see a new data loss under one plan. The previous release has
/// the same symptom under five other plans.
fn blocked_after_one_loss(percent: u64) -> f64 {
    const SYMPTOM: &str = "loss";
    let change = |store: &mut Store| {
        for (percent, plans) in [([30, 30], 1..6), ([percent, 0], 0..1)] {
            let bug = store.add_bug(percent, 1, Some(Severity::DataLoss));
            bug.plans = plans.collect();
            bug.found.violations[0].kind = SYMPTOM.to_owned();
        }
    };
    let is_seen = |work: &GateWork| {
        let found = work
            .log
            .iter()
            .filter(|one| one.name == "0")
            .flat_map(|one| &one.trial.occurrences);
        found
            .flat_map(|one| &one.violations)
            .any(|one| one.kind == SYMPTOM)
    };
    blocked_if(RECORDED, change, is_seen).0
}

#[test]
fn an_old_symptom_under_other_plans_excuses_no_frequent_data_loss() {
    // The expected share is 97 %, which a small sample can miss by a few gates.
    assert!(blocked_after_one_loss(50) >= if is_slow() { 95.0 } else { 92.0 });
}

#[test]
fn data_loss_in_a_fifth_of_the_trials_is_sometimes_blocked() {
    assert!(blocked_after_one_loss(20) >= 10.0);
}

#[test]
fn a_rise_from_30_to_90_percent_is_usually_blocked() {
    assert!(blocked(LISTED, |store| _ = store.add_bug([90, 30], 1, None)).0 >= 85.0);
}

#[test]
fn intermittent_data_loss_is_blocked() {
    let anywhere = |store: &mut Store| _ = store.add_bug([20, 0], 8, Some(Severity::DataLoss));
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
            blocked(shape, |store| _ = store.add_bug(
                [10, 0],
                shape.plans,
                Some(Severity::Availability)
            ))
            .0 >= 95.0
        );
    }
}

#[test]
fn the_candidate_runs_first_and_the_previous_release_only_where_needed() {
    for seed in 0..17 {
        let (work, _) = Store::new(SUITE, seed).gate(SUITE.limit, usize::MAX);
        for (at, one) in work
            .log
            .iter()
            .enumerate()
            .filter(|(_, one)| one.side == BuildSide::Previous)
        {
            let mut earlier = work.log[..at]
                .iter()
                .filter(|other| (&other.name, &other.plan) == (&one.name, &one.plan));
            assert!(earlier.any(|other| other.is_current() && !other.trial.occurrences.is_empty()));
        }
    }
}

#[test]
fn new_harm_is_confirmed_before_the_other_plans_run() {
    let mut store = Store::new(RECORDED, 0);
    store.add_bug([100, 0], 1, Some(Severity::DataLoss)).plans = vec![0];
    let (work, _) = store.gate(15, usize::MAX);
    assert_eq!(decided(&work).verdict, Verdict::Violated);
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

#[test]
fn heavy_plans_start_first_but_not_together() {
    let chosen = |plan: usize| ChosenPlan {
        name: plan.to_string(),
        ..ChosenPlan::default()
    };
    let work = with_outline(GateWork {
        plans: (0..4).map(chosen).collect(),
        ..GateWork::default()
    });
    let evidence = assess(&work, &KnownFindings::default());
    let mut schedule = GateSchedule {
        slots: [false, false, true, true]
            .map(|is_heavy| PlanSlot {
                is_heavy,
                ..PlanSlot::default()
            })
            .into(),
        running: Vec::new(),
        heavy_max: 1,
        limit: Duration::MAX,
        rounds_limit: Duration::ZERO,
        random_limit: Duration::ZERO,
    };
    let started = std::iter::from_fn(|| schedule.start(&evidence, Duration::ZERO));
    assert_eq!(Vec::from_iter(started.map(|one| one.position)), [2, 0, 1]);
}
