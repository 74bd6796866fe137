//! Tests of the gate's verdict, using synthetic results.

use super::*;
use crate::campaign::file::CampaignFile;
use crate::findings::known::KnownFinding;
use crate::findings::tracked::tests::{signature, trial};

fn result(name: &str, verdict: Verdict, found: &[&str], median_ms: f64) -> GateResult {
    let mut trial = trial(name, found);
    trial.verdict = Some(verdict);
    GateResult {
        name: name.to_owned(),
        plan: String::new(),
        trial,
        speed: Some(Speed {
            operations_per_s: 100.0,
            median_ms,
            p99_ms: 100.0,
            recovery_s: 1.0,
        }),
        is_replaced: false,
    }
}

fn trials(done: &[GateResult]) -> GateTrials<'_> {
    GateTrials {
        done,
        ..GateTrials::default()
    }
}

fn report(done: &[GateResult], rules: &GateRules, baseline: &Baseline) -> GateReport {
    let known = KnownFindings::default();
    let (untried, started) = (Untried::default(), Timestamp::UNIX_EPOCH);
    GateReport::of(trials(done), rules, baseline, &known, &untried, started)
}

#[test]
fn passes_only_without_problems() {
    let rules = GateRules::default();
    let fine = [
        result("a", Verdict::Valid, &[], 10.0),
        result("b", Verdict::Valid, &[], 10.0),
    ];
    let first = report(&fine, &rules, &Baseline::default());
    assert_eq!(
        (first.verdict, &first.problems[..]),
        (Verdict::Valid, &[][..])
    );
    let baseline = first.baseline();

    let problems = |done: &[GateResult], rules: &GateRules| {
        let report = report(done, rules, &baseline);
        let problems = report.problems.into_iter().map(|one| (one.kind, one.name));
        (report.verdict, problems.collect::<Vec<_>>())
    };
    let named = |kind, name: &str| vec![(kind, name.to_owned())];
    let slow = [fine[0].clone(), result("b", Verdict::Valid, &[], 90.0)];
    assert_eq!(
        problems(&slow, &rules),
        (Verdict::Violated, named(ProblemKind::Slower, "b"))
    );
    assert_eq!(
        problems(&fine[..1], &rules),
        (Verdict::Violated, named(ProblemKind::Missing, "b"))
    );
    let unproven = [
        fine[0].clone(),
        result("b", Verdict::Inconclusive, &[], 10.0),
    ];
    assert_eq!(
        problems(&unproven, &rules),
        (Verdict::Inconclusive, named(ProblemKind::Inconclusive, "b"))
    );
    let allowing = GateRules {
        inconclusive: vec!["b".into()],
        ..GateRules::default()
    };
    assert_eq!(problems(&unproven, &allowing), (Verdict::Valid, Vec::new()));
    let broken = [
        fine[0].clone(),
        result("b", Verdict::Violated, &["lost"], 10.0),
    ];
    let (verdict, found) = problems(&broken, &rules);
    assert_eq!(
        (verdict, found[0].0),
        (Verdict::Violated, ProblemKind::Finding)
    );
}

#[test]
fn new_finding_blocks_despite_an_accepted_one() {
    let known = KnownFindings {
        format: 1,
        findings: vec![KnownFinding {
            id: signature("slow").id(),
            symptoms: vec![signature("late").id()],
            because: "issue 123".to_owned(),
            ..KnownFinding::default()
        }],
    };
    let verdict = |found: &[&str]| {
        let done = [
            result("a", Verdict::Violated, found, 10.0),
            result("b", Verdict::Violated, found, 10.0),
        ];
        let (rules, baseline) = (GateRules::default(), Baseline::default());
        let (untried, started) = (Untried::default(), Timestamp::UNIX_EPOCH);
        let report = GateReport::of(trials(&done), &rules, &baseline, &known, &untried, started);
        let accepted = &report.accepted_because;
        assert!(accepted.iter().all(|one| one.because == "issue 123"));
        report.verdict
    };
    assert_eq!(verdict(&["slow", "late"]), Verdict::Valid);
    assert_eq!(
        verdict(&["slow", "late", "DUR lost-write"]),
        Verdict::Violated
    );
}

#[test]
fn inconclusive_gate_does_not_pass() {
    let allowing = GateRules {
        inconclusive: vec!["a".into(), RANDOM.into()],
        ..GateRules::default()
    };
    let verdict = |done: &[GateResult]| report(done, &allowing, &Baseline::default()).verdict;
    let fine = result("b", Verdict::Valid, &[], 10.0);
    let unproven = result("a", Verdict::Inconclusive, &[], 10.0);
    assert_eq!(verdict(&[fine.clone(), unproven.clone()]), Verdict::Valid);
    assert_eq!(
        verdict(std::slice::from_ref(&unproven)),
        Verdict::Inconclusive
    );
    assert_eq!(verdict(&[]), Verdict::Inconclusive);
    // A plan that is allowed to be inconclusive must still run.
    let mut failed = unproven;
    failed.trial.verdict = None;
    assert_eq!(verdict(&[fine.clone(), failed]), Verdict::Inconclusive);
    // A violation fails the gate even if no finding explains it.
    let silent = result("c", Verdict::Violated, &[], 10.0);
    assert_eq!(verdict(&[fine, silent]), Verdict::Violated);
}

#[test]
fn trial_ended_early_by_an_accepted_finding_is_inconclusive() {
    let entry = KnownFinding {
        id: signature("halt").id(),
        ..KnownFinding::default()
    };
    let known = KnownFindings {
        format: 1,
        findings: vec![entry],
    };
    let mut done = [
        result("a", Verdict::Valid, &[], 10.0),
        result(RANDOM, Verdict::Violated, &["halt"], 10.0),
    ];
    let report = |done: &[GateResult]| {
        let (rules, baseline) = (GateRules::default(), Baseline::default());
        GateReport::of(
            trials(done),
            &rules,
            &baseline,
            &known,
            &Untried::default(),
            Timestamp::UNIX_EPOCH,
        )
    };
    assert_eq!(report(&done).verdict, Verdict::Valid);
    assert!(report(&done).warnings[0].contains(&signature("halt").id()));
    done[1].trial.is_incomplete = true;
    assert_eq!(report(&done).verdict, Verdict::Inconclusive);
    done[1].is_replaced = true;
    assert_eq!(report(&done).verdict, Verdict::Valid);
}

#[test]
fn a_violation_that_was_never_compared_is_undecided() {
    let done = [result("a", Verdict::Violated, &["lost"], 10.0)];
    let comparison = Some(GateComparison {
        plans: &[],
        advice: "",
    });
    let (rules, baseline, known) = (
        GateRules::default(),
        Baseline::default(),
        KnownFindings::default(),
    );
    let trials = GateTrials {
        comparison,
        ..trials(&done)
    };
    let report = GateReport::of(
        trials,
        &rules,
        &baseline,
        &known,
        &Untried::default(),
        Timestamp::UNIX_EPOCH,
    );
    assert_eq!(report.problems[0].kind, ProblemKind::Undecided);
    assert_eq!(report.verdict, Verdict::Inconclusive);
}

#[test]
fn uncovered_value_makes_the_gate_inconclusive() {
    let text = "format = 1\n[combine]\nfaults = [\"slow-cpu\"]\n";
    let untried = Untried::for_random_trials(&CampaignFile::parse(text).unwrap());
    let done = [result(RANDOM, Verdict::Valid, &[], 10.0)];
    let report = |rules: &GateRules| {
        let (known, baseline) = (KnownFindings::default(), Baseline::default());
        let started = Timestamp::UNIX_EPOCH;
        GateReport::of(trials(&done), rules, &baseline, &known, &untried, started)
    };
    let strict = report(&GateRules::default());
    assert_eq!(strict.verdict, Verdict::Inconclusive);
    assert_eq!(strict.problems[0].name, "fault slow-cpu");
    let allowing = GateRules {
        inconclusive: vec![RANDOM.into()],
        ..GateRules::default()
    };
    assert_eq!(report(&allowing).verdict, Verdict::Valid);
}
