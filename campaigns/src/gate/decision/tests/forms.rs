//! Tests that blind spots never excuse what only the candidate does.

use super::*;
use crate::gate::session::ChosenForm;

fn plan(name: &str, digest: &str, candidate: &BuildSample, previous: &BuildSample) -> PlanSamples {
    PlanSamples {
        name: name.to_owned(),
        plan: digest.to_owned(),
        candidate: vec![candidate.clone(); 12],
        previous: vec![previous.clone(); 12],
        ..PlanSamples::default()
    }
}

/// Returns a gate with three clean plans and `extra`, whose chosen form is `chosen`.
fn gate(extra: Vec<PlanSamples>, situations: &[&str]) -> GateWork {
    let clean = BuildSample::default();
    let mut work = compared_suite(
        ["a", "b", "c", "extra"]
            .map(|name| plan(name, name, &clean, &clean))
            .to_vec(),
    );
    work.compared.splice(3.., extra);
    let form = ChosenForm {
        plan: "chosen".to_owned(),
        situations: situations.iter().map(|id| (*id).to_owned()).collect(),
        blind_spots: Vec::new(),
    };
    work.forms.insert("extra".to_owned(), form);
    work
}

#[test]
fn a_situation_that_only_the_candidate_misses_blocks() {
    let (id, missed) = ("restart-after-compaction", BuildSample::default());
    let reached = BuildSample {
        situations: [(id.to_owned(), 1.into())].into(),
        ..missed.clone()
    };
    let failed = BuildSample::of(&result("extra", Inconclusive, &[]).trial);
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
    let (mut stopped, clean) = (
        result("extra", Inconclusive, &[]).trial,
        BuildSample::default(),
    );
    stopped.is_incomplete = true;
    let stopped = BuildSample::of(&stopped);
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
