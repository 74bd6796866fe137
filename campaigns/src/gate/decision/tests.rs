//! Tests of the gate's verdict, using synthetic results.

mod forms;
mod harm;

use Verdict::{Inconclusive, Valid, Violated};
use keyquake_trials::TrialRecord;

use super::*;
use crate::campaign::file::CampaignFile;
use crate::campaign::named::Untried;
use crate::compare::samples::BuildSide;
use crate::findings::known::KnownFinding;
use crate::findings::tracked::tests::{signature, trial};
use crate::gate::ci_output::junit;
use crate::gate::page::markdown;
use crate::gate::session::{ChosenPlan, TIME_LIMIT};

pub fn result(name: &str, verdict: Verdict, found: &[&str]) -> GateTrial {
    let mut trial = trial(name, found);
    trial.verdict = Some(verdict);
    GateTrial {
        speed: Some(Speed {
            operations_per_s: 100.0,
            median_ms: 10.0,
            p99_ms: 100.0,
            recovery_s: 1.0,
        }),
        ..GateTrial::new(name, name, BuildSide::Candidate, trial)
    }
}

/// Returns a gate that lists the plans of these results.
pub fn work(done: &[GateTrial]) -> GateWork {
    let mut work = GateWork {
        log: done.to_vec(),
        ..GateWork::default()
    };
    let listed = done.iter().filter(|one| one.name != RANDOM);
    work.outline.plans = listed
        .map(|one| (one.name.clone(), one.plan.clone()))
        .collect();
    work.outline.slower = 2.0;
    work
}

/// The trials of one form of a plan. Only their records and flags matter.
#[derive(Clone, Default)]
struct FormTrials {
    name: String,
    plan: String,
    candidate: Vec<GateTrial>,
    previous: Vec<GateTrial>,
    is_repeatable: bool,
}

fn entry(trial: TrialRecord) -> GateTrial {
    GateTrial::new("", "", BuildSide::Candidate, trial)
}

fn clean() -> GateTrial {
    result("1", Valid, &[])
}

/// Returns a gate with a previous release, whose suite consists of these plans. The last form of a plan is chosen.
fn compared_suite(forms: Vec<FormTrials>) -> GateWork {
    let mut work = GateWork::default();
    for FormTrials {
        name,
        plan,
        candidate,
        previous,
        is_repeatable,
    } in forms
    {
        for (side, trials) in [
            (BuildSide::Candidate, candidate),
            (BuildSide::Previous, previous),
        ] {
            let place = |one| GateTrial {
                name: name.clone(),
                plan: plan.clone(),
                side,
                ..one
            };
            work.log.extend(trials.into_iter().map(place));
        }
        work.plans.retain(|one| one.name != name);
        work.plans.push(ChosenPlan {
            name,
            plan,
            is_repeatable,
            ..ChosenPlan::default()
        });
    }
    with_outline(work)
}

/// Makes the plans of a gate its suite, and gives it a previous release.
pub fn with_outline(mut work: GateWork) -> GateWork {
    work.outline.suite = work.plans.iter().map(|one| one.name.clone()).collect();
    work.outline.plans = work
        .plans
        .iter()
        .map(|one| (one.name.clone(), one.plan.clone()))
        .collect();
    work.outline.previous = vec!["old".to_owned()];
    work
}

pub fn scope(work: &GateWork) -> GateScope {
    GateScope {
        plans: work
            .outline
            .plans
            .iter()
            .map(|(name, _)| name.clone())
            .collect(),
        interruptions: Vec::new(),
        advice: String::new(),
        tested: TestedBuilds::default(),
        began: Timestamp::UNIX_EPOCH,
    }
}

pub fn decided(work: &GateWork) -> GateReport {
    decide(work, scope(work), &KnownFindings::default())
}

fn accepting(work: &GateWork, finding: &str) -> GateReport {
    let entry = KnownFinding {
        id: signature(finding).id(),
        symptoms: vec![signature("late").id()],
        ..KnownFinding::default()
    };
    decide(
        work,
        scope(work),
        &KnownFindings {
            findings: vec![entry],
            ..KnownFindings::default()
        },
    )
}

fn problems(work: &GateWork) -> (Verdict, Vec<ProblemKind>) {
    let report = decided(work);
    (
        report.verdict,
        report.problems.iter().map(|one| one.kind).collect(),
    )
}

#[test]
fn passes_only_without_problems() {
    let [a, b] = ["a", "b"].map(|name| result(name, Valid, &[]));
    let baseline = decided(&work(&[a.clone(), b.clone()])).baseline();
    let with = |second: Option<GateTrial>| {
        let mut work = work(&Vec::from_iter([a.clone()].into_iter().chain(second)));
        work.outline.baseline = baseline.clone();
        problems(&work)
    };
    let mut slow = b.clone();
    slow.speed.as_mut().unwrap().median_ms = 90.0;
    assert_eq!(with(Some(b)), (Valid, vec![]));
    assert_eq!(with(Some(slow)), (Violated, vec![ProblemKind::Slower]));
    assert_eq!(with(None), (Violated, vec![ProblemKind::Missing]));
    assert_eq!(
        with(Some(result("b", Inconclusive, &[]))),
        (Inconclusive, vec![ProblemKind::Inconclusive])
    );
    assert_eq!(
        with(Some(result("b", Violated, &["lost"]))),
        (Violated, vec![ProblemKind::Finding])
    );
    // A violation fails the gate even if no finding explains it.
    assert_eq!(with(Some(result("b", Violated, &[]))).0, Violated);
}

#[test]
fn new_finding_blocks_despite_an_accepted_one() {
    let verdict = |found: &[&str]| {
        accepting(
            &work(&["a", "b"].map(|name| result(name, Violated, found))),
            "slow",
        )
        .verdict
    };
    assert_eq!(verdict(&["slow", "late"]), Valid);
    assert_eq!(verdict(&["slow", "late", "DUR lost-write"]), Violated);
}

#[test]
fn a_plan_that_may_be_inconclusive_must_run_and_is_no_evidence() {
    let verdict = |done: &[GateTrial]| {
        let mut work = work(done);
        work.outline.inconclusive = vec!["a".into()];
        decided(&work).verdict
    };
    let (fine, mut unproven) = (result("b", Valid, &[]), result("a", Inconclusive, &[]));
    assert_eq!(verdict(&[fine.clone(), unproven.clone()]), Valid);
    assert_eq!(verdict(std::slice::from_ref(&unproven)), Inconclusive);
    assert_eq!(verdict(&[]), Inconclusive);
    unproven.trial.verdict = None;
    assert_eq!(verdict(&[fine, unproven]), Inconclusive);
}

#[test]
fn an_accepted_finding_hides_no_incomplete_trial_or_inconclusive_check() {
    let mut work = work(&[result("a", Valid, &[]), result(RANDOM, Violated, &["halt"])]);
    assert_eq!(accepting(&work, "halt").verdict, Valid);
    assert!(accepting(&work, "halt").warnings[0].contains(&signature("halt").id()));
    let mut unchecked = work.clone();
    unchecked.log[1]
        .trial
        .unchecked
        .insert("CONV".to_owned(), "unreadable".to_owned());
    assert_eq!(accepting(&unchecked, "halt").verdict, Inconclusive);
    work.log[1].trial.is_incomplete = true;
    assert_eq!(accepting(&work, "halt").verdict, Inconclusive);
    work.log[1].is_replaced = true;
    assert_eq!(accepting(&work, "halt").verdict, Valid);
}

#[test]
fn a_violation_that_was_never_compared_is_undecided() {
    let mut work = work(&[result("a", Violated, &["lost"])]);
    work.outline.previous = vec!["old".to_owned()];
    assert_eq!(
        problems(&work),
        (Inconclusive, vec![ProblemKind::Undecided])
    );
    assert!(!markdown(&decided(&work)).contains("0 of 0"));
}

#[test]
fn uncovered_value_makes_the_gate_inconclusive() {
    let text = "format = 1\n[combine]\nfaults = [\"slow-cpu\"]\n";
    let mut work = work(&[result(RANDOM, Valid, &[])]);
    work.untried = Untried::for_random_trials(&CampaignFile::parse(text).unwrap());
    assert_eq!(decided(&work).verdict, Inconclusive);
    assert_eq!(decided(&work).problems[0].name, "fault slow-cpu");
    work.outline.inconclusive = vec![RANDOM.into()];
    assert_eq!(decided(&work).verdict, Valid);
}

fn stopped(found: &[&str]) -> GateTrial {
    let mut one = result(
        "1",
        if found.is_empty() {
            Inconclusive
        } else {
            Violated
        },
        found,
    );
    one.trial.is_incomplete = true;
    one
}

/// Returns three plans. `count` of them always have the given results, and the others are valid.
fn plans_with(count: usize, candidate: &GateTrial, previous: &GateTrial) -> Vec<FormTrials> {
    let plans = (0..3).map(|at| {
        let trials = |one: &GateTrial| vec![if at < count { one.clone() } else { clean() }; 8];
        FormTrials {
            name: at.to_string(),
            candidate: trials(candidate),
            previous: trials(previous),
            ..FormTrials::default()
        }
    });
    plans.collect()
}

fn suite_with(count: usize, candidate: &GateTrial, previous: &GateTrial) -> GateWork {
    compared_suite(plans_with(count, candidate, previous))
}

#[test]
fn a_plan_that_only_the_previous_release_completes_is_a_regression() {
    let work = suite_with(1, &stopped(&[]), &clean());
    assert_eq!(problems(&work), (Violated, vec![ProblemKind::Regression]));
}

#[test]
fn old_bugs_may_stop_a_third_of_the_suite() {
    let halt = stopped(&["exit"]);
    let report = decided(&suite_with(1, &halt, &halt));
    assert_eq!(
        (report.verdict, report.plans[0].result),
        (Valid, PlanResult::NotTested)
    );
    assert_eq!(report.plans[0].stopped_by, Some(signature("exit").id()));
    assert_eq!(decided(&suite_with(2, &halt, &halt)).verdict, Inconclusive);
    let mut listed = suite_with(1, &halt, &halt);
    listed.outline.suite.clear();
    assert_eq!(decided(&listed).verdict, Inconclusive);
}

#[test]
fn only_a_common_bug_that_can_stop_a_plan_excuses_it() {
    for found in [&[][..], &["nonce-reused"]] {
        assert_eq!(
            decided(&suite_with(1, &stopped(found), &stopped(found))).verdict,
            Inconclusive
        );
    }
    assert_eq!(
        decided(&suite_with(1, &stopped(&["exit"]), &stopped(&["halt"]))).verdict,
        Violated
    );
}

#[test]
fn a_built_in_plan_that_did_not_run_is_inconclusive() {
    let mut work = suite_with(0, &stopped(&[]), &stopped(&[]));
    work.log.retain(|one| one.name != "2");
    assert_eq!(decided(&work).verdict, Inconclusive);
    work.missing.push(("2".to_owned(), TIME_LIMIT.to_owned()));
    work.unfinished.push("2".to_owned());
    assert!(markdown(&decided(&work)).starts_with("# inconclusive: time ran out"));
    // Only a plan that the host can't run may be skipped.
    work.outline.inconclusive = vec!["2".into()];
    assert_eq!(decided(&work).verdict, Inconclusive);
    work.outline.omitted.push("2".to_owned());
    assert_eq!(decided(&work).verdict, Valid);
}

#[test]
fn an_old_outage_in_a_concurrent_trial_does_not_block() {
    let mut outage = result("0", Violated, &["unavailable"]);
    outage.trial.note.parallel = 4;
    assert_eq!(
        decided(&work(std::slice::from_ref(&outage))).verdict,
        Violated
    );
    let work = suite_with(1, &outage, &outage);
    assert_eq!(problems(&work), (Valid, vec![]));
}

#[test]
fn an_unknown_format_is_one_inconclusive_problem() {
    let message = "The store writes log opcode 0x07";
    let mut trial = result("a", Inconclusive, &[]).trial;
    trial
        .unchecked
        .insert("CONV".to_owned(), message.to_owned());
    trial.unknown_format = Some(message.to_owned());
    let work = suite_with(2, &entry(trial), &clean());
    assert_eq!(
        problems(&work),
        (Inconclusive, vec![ProblemKind::Inconclusive])
    );
    let problem = decided(&work).problems.remove(0);
    assert_eq!(
        (problem.text.as_str(), problem.needs_time),
        (message, false)
    );
}

#[test]
fn the_headline_and_junit_count_untested_plans_and_rare_findings() {
    let halt = stopped(&["exit"]);
    let mut plans = plans_with(1, &halt, &halt);
    plans[1].candidate[0] = entry(trial("1", &["stale-read"]));
    let report = decided(&compared_suite(plans));
    let page = markdown(&report);
    assert!(
        page.starts_with(
            "# valid: this build may be released (1 untested plan, 1 blind spot, 1 rare finding)"
        ),
        "{page}"
    );
    assert!(page.find("## Findings that may be new").unwrap() < page.find("## Plans").unwrap());
    assert_eq!(junit(&report).matches("<skipped").count(), 2);
}

#[test]
fn one_upgrade_must_be_tested() {
    let halt = stopped(&["exit"]);
    let mut plans = plans_with(1, &halt, &halt);
    plans[0].name = "upgrade".to_owned();
    assert_eq!(
        decided(&compared_suite(plans.clone())).verdict,
        Inconclusive
    );
    plans[1].name = "upgrade-snapshot".to_owned();
    assert_eq!(decided(&compared_suite(plans)).verdict, Valid);
}

#[test]
fn the_report_names_overload_reasons_and_an_unused_baseline() {
    let mut work = work(&[result("a", Valid, &[]), result("b", Inconclusive, &[])]);
    work.outline.inconclusive = vec!["b".into()];
    work.outline
        .baseline
        .machines
        .insert("a".to_owned(), "one".to_owned());
    work.log[0].trial.machine = Some("another".to_owned());
    work.log[1].trial.was_starved = true;
    work.log[1].trial.inconclusive_reason = Some("too few operations".to_owned());
    let page = markdown(&decided(&work));
    for part in [
        "overloaded in 1 of 2 trials",
        "| other | The entire plan: too few operations | b |",
        "not compared under 1 plan",
    ] {
        assert!(page.contains(part), "{page}");
    }
}

#[test]
fn a_lasting_outage_in_a_concurrent_trial_is_named() {
    let mut done = result("a", Violated, &["unavailable"]);
    done.trial.note.parallel = 4;
    done.trial.occurrences[0].violations[0].is_fatal = true;
    assert_eq!(
        decided(&work(&[done])).problems[0].name,
        signature("unavailable").id()
    );
}
