//! Chooses the forms of the suite's plans for simulated old bugs.

use keyquake_plan::{Encryption, RuntimeName};
use keyquake_workloads::WorkloadOptions;

use super::*;
use crate::compare::samples::USUAL_LEAD;
use crate::findings::tracked::tests::trial;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::suite::{SuiteOptions, suite};

const LISTS: &str = "append over resp";

pub fn forms(name: &str) -> PlanForms {
    let system = "elastickv".parse().unwrap();
    let options = SuiteOptions {
        system,
        release: None,
        runtime: RuntimeName::Process,
        upgrade: true,
        rollback: false,
        kms: None,
        seed: 1,
    };
    let mut plans = suite(&options).unwrap().plans.into_iter();
    plans.find(|one| one.name == name).unwrap().forms
}

fn found(anomaly: &str, workload: Option<&str>) -> FindingOccurrence {
    let mut found = BuildSample::of(&trial("", &[anomaly]))
        .occurrences
        .remove(0);
    found.invariant = "DUR".to_owned();
    found.violations[0].workload = workload.map(str::to_owned);
    found
}

fn sample(occurrences: Vec<FindingOccurrence>) -> BuildSample {
    BuildSample {
        occurrences,
        ..BuildSample::default()
    }
}

/// Returns the chosen steps for a store that has the same findings in every trial of a plan.
fn chosen(name: &str, store: impl Fn(&Plan) -> Vec<FindingOccurrence>) -> Vec<String> {
    let forms = forms(name);
    let choice = choose(&forms, 1, |form| {
        vec![sample(store(&forms.plan(form).unwrap())); 2]
    })
    .unwrap();
    let describe =
        |one: Weakening| format!("{}: {}", one.step, one.workload.as_deref().unwrap_or("all"));
    choice.form.into_iter().map(describe).collect()
}

/// Returns the number of chosen steps if only the strongest form of a plan has trials.
fn steps_after(name: &str, trials: &[BuildSample]) -> usize {
    let trials_of = |form: &PlanForm| {
        if form.is_empty() {
            trials.to_vec()
        } else {
            vec![]
        }
    };
    choose(&forms(name), USUAL_LEAD, trials_of)
        .unwrap()
        .form
        .len()
}

fn lists(plan: &Plan) -> &WorkloadOptions {
    plan.workloads
        .iter()
        .find(|one| one.label() == LISTS)
        .unwrap()
}

#[test]
fn an_old_bug_weakens_only_its_own_workload() {
    let store =
        |plan: &Plan| Vec::from_iter((lists(plan).clients > 1).then(|| found("lost", Some(LISTS))));
    assert_eq!(
        chosen("concurrency-requests", store),
        [format!("one-writer: {LISTS}")]
    );
    assert_eq!(chosen("concurrency-requests", |_| vec![]), [""; 0]);
}

#[test]
fn a_workload_that_most_trials_stall_is_removed_even_if_they_are_inconclusive() {
    let stalled = |workloads: &[&str]| {
        let mut one = trial("", &[]);
        one.verdict = Some(keyquake_judge::Verdict::Inconclusive);
        one.stalled = workloads.iter().map(|one| one.to_string()).collect();
        BuildSample::of(&one)
    };
    let trials = [
        stalled(&[LISTS]),
        stalled(&[LISTS, "bank over resp"]),
        stalled(&[LISTS]),
    ];
    assert_eq!(steps_after("followers", &trials[..2]), 0);
    // This plan cannot do without the workload.
    assert_eq!(steps_after("kill", &trials), 0);
    let forms = forms("concurrency-requests");
    let trials_of = |form: &PlanForm| trials[..if form.is_empty() { 3 } else { 0 }].to_vec();
    let choice = choose(&forms, USUAL_LEAD, trials_of).unwrap();
    let spots = BlindSpot::of_form("plan", &forms, &choice, "it has");
    assert_eq!(
        Vec::from_iter(spots.iter().map(|one| (one.subject(), one.reason.as_str()))),
        [(
            format!("Concurrent requests ({LISTS})"),
            "it has long outages of append over resp"
        )]
    );
    let plan = forms.plan(&choice.form).unwrap();
    assert!(plan.workloads.iter().all(|one| one.label() != LISTS));
}

#[test]
fn steps_that_do_not_avoid_a_bug_are_undone() {
    assert_eq!(chosen("snapshot", |_| vec![found("leak", None)]), [""; 0]);
    let store = |plan: &Plan| {
        let lost = (lists(plan).clients > 1).then(|| found("lost", Some(LISTS)));
        lost.into_iter().chain([found("leak", None)]).collect()
    };
    assert_eq!(
        chosen("concurrency-requests", store),
        [format!("one-writer: {LISTS}")]
    );
}

#[test]
fn encryption_is_dropped_for_a_crash_but_not_for_a_failed_audit() {
    for (invariant, steps) in [("ROL-RESTART", &["plaintext: all"][..]), ("ENC-NONCE", &[])] {
        let store = |plan: &Plan| {
            let bug = FindingOccurrence {
                invariant: invariant.to_owned(),
                ..found("bug", None)
            };
            Vec::from_iter((plan.cluster.encryption != Encryption::Off).then_some(bug))
        };
        assert_eq!(chosen("snapshot", store), steps);
    }
}

#[test]
fn a_record_weakens_a_plan_only_for_a_usual_finding() {
    for (violated, valid, steps) in [(2, 0, 0), (3, 0, 1), (11, 20, 0), (12, 9, 1)] {
        let trials = [
            vec![sample(vec![found("lost", None)]); violated],
            vec![sample(vec![]); valid],
        ]
        .concat();
        assert_eq!(
            steps_after("concurrency", &trials),
            steps,
            "{violated} {valid}"
        );
    }
}

#[test]
fn a_finding_that_the_plan_does_not_look_for_weakens_it_only_by_ending_it() {
    let mut record = trial("1", &["wrong-rejection"]);
    record.occurrences[0].invariant = "ROL-REFUSE".to_owned();
    for (is_incomplete, steps) in [(false, 0), (true, 1)] {
        record.is_incomplete = is_incomplete;
        assert_eq!(
            steps_after("kill-during-rotation", &vec![BuildSample::of(&record); 8]),
            steps
        );
    }
}

#[test]
fn a_plan_keeps_at_least_one_workload() {
    let forms = forms("followers");
    let choice = choose(&forms, 1, |form| {
        let labels = forms
            .plan(form)
            .unwrap()
            .workloads
            .into_iter()
            .map(|one| one.label());
        vec![sample(labels.map(|label| found(&label, Some(&label))).collect()); 2]
    });
    assert_eq!(
        forms.plan(&choice.unwrap().form).unwrap().workloads.len(),
        1
    );
}

#[test]
fn only_a_failure_of_the_final_restart_removes_it() {
    let last = forms("membership")
        .plan(&PlanForm::new())
        .unwrap()
        .faults
        .len() as u32
        - 1;
    for (entry, step) in [(last, FINAL_RESTART), (last - 1, "plaintext")] {
        let mut crash = sample(vec![found("exit", None)]);
        crash
            .disruptions
            .insert(crash.occurrences[0].signature.id(), entry);
        let trials_of = |form: &PlanForm| Vec::from_iter(form.is_empty().then(|| crash.clone()));
        let form = choose(&forms("membership"), 1, trials_of).unwrap().form;
        assert_eq!(
            Vec::from_iter(form.iter().map(|one| one.step.as_str())),
            [step]
        );
    }
}

#[test]
fn workloads_with_the_same_kind_of_violation_are_weakened_together() {
    let both = sample(Vec::from(
        [LISTS, "bank over resp"].map(|label| found("unavailable", Some(label))),
    ));
    assert_eq!(steps_after("followers", &vec![both; 3]), 2);
}

#[test]
fn a_lasting_outage_removes_the_final_restart_only_if_it_starts_there() {
    for (time_s, steps) in [(1, 0), (60, 1)] {
        let mut outage = found("unavailable", None);
        (outage.time_ns, outage.violations[0].is_fatal) = (Some(time_s * 1_000_000_000), true);
        assert_eq!(
            steps_after("transactions", &vec![sample(vec![outage]); 3]),
            steps
        );
    }
}
