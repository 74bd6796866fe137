//! Tests that blind spots never excuse what only the candidate does.

use super::*;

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
