//! Tests that blind spots never excuse what only the candidate does.

use super::*;
use crate::compare::samples::SampleOrigin;
use crate::gate::recorded::{RecordExcerpt, RecordSummary};

fn plan(name: &str, digest: &str, candidate: &GateTrial, previous: &GateTrial) -> FormTrials {
    FormTrials {
        name: name.to_owned(),
        plan: digest.to_owned(),
        candidate: vec![candidate.clone(); 12],
        previous: vec![previous.clone(); 12],
        ..FormTrials::default()
    }
}

/// Returns a gate with three clean plans and `extra`, whose last form is chosen.
fn gate(extra: Vec<FormTrials>, situations: &[&str]) -> GateWork {
    let others = ["a", "b", "c"].map(|name| plan(name, name, &clean(), &clean()));
    let mut work = compared_suite([others.to_vec(), extra].concat());
    work.plans[3].situations = situations.iter().map(|id| (*id).to_owned()).collect();
    work
}

#[test]
fn a_situation_that_only_the_candidate_misses_blocks() {
    let (id, missed) = ("restart-after-compaction", clean());
    let mut reached = clean();
    reached.trial.situations.insert(id.to_owned(), 1.into());
    let failed = result("extra", Inconclusive, &[]);
    for (previous, verdict) in [
        (&missed, Valid),
        (&reached, Inconclusive),
        (&failed, Inconclusive),
    ] {
        let report = decided(&gate(
            vec![plan("extra", "chosen", &missed, previous)],
            &[id],
        ));
        assert_eq!((report.verdict, report.blind_spots.len()), (verdict, 1));
    }
}

#[test]
fn a_superseded_form_that_only_the_candidate_fails_to_complete_blocks() {
    let (mut stopped, clean) = (result("extra", Inconclusive, &[]).trial, clean());
    stopped.is_incomplete = true;
    let stopped = entry(stopped);
    for (previous, verdict) in [(&stopped, Valid), (&clean, Violated)] {
        let forms = vec![
            plan("extra", "stronger", &stopped, previous),
            plan("extra", "chosen", &clean, &clean),
        ];
        assert_eq!(decided(&gate(forms, &[])).verdict, verdict);
    }
}

#[test]
fn accepting_a_limit_of_the_host_covers_the_plans_with_that_limit() {
    for (reason, verdict) in [("no FUSE", Valid), ("no namespaces", Inconclusive)] {
        let mut work = work(&[result("a", Valid, &[])]);
        work.missing = vec![
            ("old".to_owned(), "no FUSE".to_owned()),
            ("new".to_owned(), reason.to_owned()),
        ];
        work.outline.omitted = vec!["old".to_owned(), "new".to_owned()];
        work.outline.suite.clone_from(&work.outline.omitted);
        work.outline.inconclusive = vec!["old".into()];
        let report = decided(&work);
        assert_eq!((report.verdict, report.blind_spots.len()), (verdict, 2));
    }
}

#[test]
fn a_plan_whose_other_form_has_a_regression_is_not_tested() {
    let lost = result("extra", Violated, &["lost-write"]);
    let forms = vec![
        plan("extra", "stronger", &lost, &clean()),
        plan("extra", "chosen", &clean(), &clean()),
    ];
    let report = decided(&gate(forms, &[]));
    assert_eq!(
        (report.verdict, report.plans[3].result),
        (Violated, PlanResult::Regression)
    );
}

#[test]
fn a_finding_has_one_status() {
    let stale = result("extra", Violated, &["stale-read"]);
    let mut plans = vec![
        plan("extra", "extra", &stale, &stale),
        plan("other", "other", &stale, &clean()),
    ];
    plans[1].candidate.truncate(2);
    let page = markdown(&decided(&gate(plans, &[])));
    assert!(
        page.contains("## Undecided findings") && !page.contains("## Pre-existing"),
        "{page}"
    );
}

#[test]
fn a_plan_that_the_previous_release_never_completes_needs_one_trial() {
    let halt = stopped(&["exit"]);
    for (previous, situations) in [(&halt, &[][..]), (&clean(), &["restart-after-compaction"])] {
        let mut once = plan("extra", "chosen", previous, previous);
        once.candidate.truncate(1);
        let report = decided(&gate(vec![once], situations));
        assert_eq!(
            (report.verdict, report.plans[3].result),
            (Valid, PlanResult::NotTested)
        );
    }
}

#[test]
fn frequent_old_harm_in_the_record_is_a_blind_spot() {
    for (losses, blind_spots) in [(1, 0), (11, 1)] {
        let mut work = gate(vec![plan("extra", "chosen", &clean(), &clean())], &[]);
        let recorded = |number| GateTrial {
            plan: "chosen".to_owned(),
            side: BuildSide::Previous,
            origin: SampleOrigin::Recorded,
            ..result(
                "extra",
                Valid,
                (number < losses).then_some("lost-write").as_slice(),
            )
        };
        work.record = Some(RecordExcerpt {
            system: String::new(),
            summary: RecordSummary::default(),
            trials: (0..31).map(recorded).collect(),
        });
        assert_eq!(decided(&work).blind_spots.len(), blind_spots);
    }
}
