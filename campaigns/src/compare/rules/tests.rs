//! Tests of single comparisons. The simulation tests the error rates of the whole gate.

use keyquake_findings::Circumstance;

use super::*;
use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSample, EvidenceGap, EvidenceGapKind, SampleOrigin};
use crate::findings::tracked::tests::trial;

fn plan_with(anomaly: &str, candidate: &[u64], previous: &[u64]) -> PlanSamples {
    let sample = |extent: &u64| {
        let mut sample = BuildSample::of(&trial("1", &[anomaly]));
        sample.occurrences[0].violations[0].extent = *extent;
        sample.occurrences.retain(|_| *extent > 0);
        sample
    };
    PlanSamples {
        candidate: candidate.iter().map(sample).collect(),
        previous: previous.iter().map(sample).collect(),
        ..PlanSamples::default()
    }
}

fn plan(candidate: &[u64], previous: &[u64]) -> PlanSamples {
    plan_with("stale-read", candidate, previous)
}

/// Makes the previous release's trials those of a record.
fn recorded(origin: SampleOrigin, mut plan: PlanSamples) -> PlanSamples {
    for one in &mut plan.previous {
        (one.origin, one.is_restored, one.process) = (origin, true, 1);
    }
    plan
}

/// Returns a plan under which the previous release violates the same invariant in another way.
fn same_invariant() -> PlanSamples {
    plan_with("other", &[], &[1])
}

/// Returns the result of the first comparison, and whether it is open.
fn result<const N: usize>(plans: [PlanSamples; N]) -> (ComparisonResult, bool) {
    let evidence = BuildEvidence::new(plans.into(), true, 20);
    let first = evidence.comparisons().next().unwrap();
    (first.result, first.next.is_some())
}

#[test]
fn a_violation_of_the_candidate_alone_is_a_regression() {
    assert_eq!(result([plan(&[1; 6], &[0; 6])]), (Undecided, true));
    assert_eq!(result([plan(&[1; 7], &[0; 6])]), (Regression, false));
    assert_eq!(result([plan(&[1; 20], &[0])]), (Undecided, true));
}

#[test]
fn evidence_is_pooled_over_plans() {
    let half = || plan(&[1; 4], &[0; 3]);
    assert_eq!(result([half()]).0, Undecided);
    assert_eq!(result([half(), half()]).0, Regression);
    assert_eq!(
        result([plan(&[1], &[1]), plan(&[1; 3], &[1; 3])]).0,
        PreExisting
    );
}

#[test]
fn an_old_bug_under_another_plan_hides_no_regression() {
    let old = || plan(&[1; 4], &[1; 4]);
    assert_eq!(result([plan(&[1, 0, 0], &[0, 0]), old()]).0, PreExisting);
    assert_eq!(result([plan(&[1], &[0]), old()]).0, Undecided);
    assert_eq!(result([plan(&[1; 7], &[0; 7]), old()]).0, Regression);
}

#[test]
fn an_old_bug_is_confirmed_only_if_the_plan_has_a_race() {
    assert_eq!(result([plan(&[1], &[1])]).0, Undecided);
    assert_eq!(result([plan(&[1], &[1; 3])]), (PreExisting, false));
    assert_eq!(result([plan(&[1; 3], &[1, 0, 0])]).0, Undecided);
    let repeatable = |plan| PlanSamples {
        is_repeatable: true,
        ..plan
    };
    assert_eq!(result([repeatable(plan(&[1], &[1]))]), (PreExisting, false));
    assert_eq!(result([repeatable(plan(&[1], &[0, 1]))]).0, Undecided);
    assert_eq!(result([repeatable(plan(&[40], &[1]))]).0, Undecided);
}

#[test]
fn a_plan_that_neither_build_completes_compares_only_harm_and_new_symptoms() {
    let stopped = |mut plan: PlanSamples| {
        for one in plan.candidate.iter_mut().chain(&mut plan.previous) {
            one.gap = Some(EvidenceGap {
                kind: EvidenceGapKind::Inconclusive,
                invariants: Vec::new(),
                reason: String::new(),
                is_unknown_format: false,
            });
        }
        result([plan])
    };
    let half = [1, 0, 1, 0];
    assert_eq!(result([plan(&[1], &half)]), (Undecided, true));
    assert_eq!(stopped(plan(&[1], &half)), (PreExisting, false));
    assert_eq!(
        stopped(plan_with("lost-write", &[1], &half)),
        (Undecided, true)
    );
    assert_eq!(stopped(plan(&[1], &[0; 4])), (Undecided, true));
}

#[test]
fn a_violation_that_does_not_recur_is_rare_unless_it_is_harm_or_its_invariant_held() {
    assert_eq!(
        result([plan(&[1, 0, 0], &[0; 3]), same_invariant()]).0,
        Undecided
    );
    assert_eq!(result([plan(&[1, 0, 0, 0], &[0; 4])]), (Undecided, true));
    assert_eq!(
        result([plan(&[1, 0, 0, 0], &[0; 4]), same_invariant()]),
        (Rare, false)
    );
    assert_eq!(
        result([plan(&[1, 0, 0, 1], &[0; 4]), same_invariant()]).0,
        Undecided
    );
    let once = |anomaly| result([plan_with(anomaly, &[1, 0, 0, 0], &[0; 4]), same_invariant()]);
    assert_eq!(once("lost-write"), (Undecided, true));
    assert_eq!(once("nonce-reused"), (Undecided, true));
}

#[test]
fn a_more_widespread_violation_is_a_regression() {
    assert_eq!(result([plan(&[40; 4], &[2; 4])]), (Undecided, true));
    assert_eq!(result([plan(&[40; 7], &[2; 7])]), (Regression, false));
    // The candidate still has the old bug, and once shows only that.
    let mut mixed = [40; 12];
    mixed[1] = 2;
    assert_eq!(result([plan(&mixed, &[2; 12])]), (Regression, false));
    assert_eq!(result([plan(&[3; 7], &[2; 7])]), (PreExisting, false));
}

#[test]
fn the_same_symptom_in_other_circumstances_is_not_pre_existing() {
    let narrow = |samples: &mut [BuildSample]| {
        for sample in samples {
            sample.occurrences[0].violations[0].circumstances =
                [Circumstance::NodeWithoutKeys].into();
        }
    };
    let (mut spread, mut narrowed) = (plan(&[1; 7], &[1; 7]), plan(&[1; 7], &[1; 7]));
    narrow(&mut spread.previous);
    narrow(&mut narrowed.candidate);
    assert_eq!(result([spread]).0, Regression);
    assert_eq!(result([narrowed]).0, PreExisting);
}

#[test]
fn a_new_outage_is_undecided_until_its_plan_has_run_alone() {
    for (candidate, alone) in [([1; 7], Regression), ([1, 0, 0, 0, 0, 0, 0], Rare)] {
        let mut outage = plan_with("unavailable", &candidate, &[0; 7]);
        assert_eq!(result([outage.clone()]).0, alone);
        outage
            .candidate
            .iter_mut()
            .for_each(|one| one.was_concurrent = true);
        assert_eq!(result([outage]).0, Undecided);
    }
}

#[test]
fn a_trial_that_left_the_invariant_unchecked_is_not_clean() {
    let mut unchecked = trial("1", &["other"]);
    unchecked
        .unchecked
        .insert("AVAIL".to_owned(), "busy".to_owned());
    let blind = vec![BuildSample::of(&unchecked); 7];
    let (mut accused, mut excused) = (plan(&[1; 7], &[]), plan(&[1, 0], &[1, 0]));
    accused.previous.extend(blind.clone());
    excused.candidate.extend(blind);
    assert_eq!(result([accused]).0, Undecided);
    assert_eq!(result([excused]).0, Undecided);
}

#[test]
fn old_harm_is_tested_against_the_rate_of_its_own_plan() {
    let leak = |candidate: &[u64], previous: &[u64]| {
        recorded(
            SampleOrigin::Recorded,
            plan_with("clear-value", candidate, previous),
        )
    };
    let decided = |candidate: &[u64], previous: &[u64]| {
        let evidence = BuildEvidence::new(
            vec![leak(candidate, previous), leak(&[], &[1; 4])],
            true,
            20,
        );
        let first = evidence.comparisons().next().unwrap();
        (first.result, first.next)
    };
    assert_eq!(decided(&[1, 0, 0, 0, 0], &[0; 20]).0, Undecided);
    let once = [&[1][..], &[0; 99]].concat();
    for previous in [&[0; 20][..], &once] {
        assert_eq!(decided(&[1], previous), (Undecided, Some(Candidate(5))));
        assert_eq!(decided(&[1, 0, 0, 0, 0], previous).1, Some(Candidate(1)));
        assert_eq!(decided(&[1, 0, 0, 0, 0, 0], previous), (PreExisting, None));
        assert_eq!(decided(&[1, 1], previous), (Undecided, Some(Pair)));
    }
}

#[test]
fn only_trials_of_one_process_confirm_a_regression() {
    let once = [&[1][..], &[0; 19]].concat();
    let mut elsewhere = recorded(SampleOrigin::Planned, plan(&[1; 10], &once));
    assert_eq!(result([elsewhere.clone()]), (Undecided, true));
    let mut here = elsewhere.clone();
    here.previous.extend(plan(&[], &[0; 9]).previous);
    assert_eq!(result([here]).0, Regression);
    // This host makes the old bug frequent, or more widespread.
    elsewhere.previous.extend(plan(&[], &[1; 3]).previous);
    assert_eq!(result([elsewhere]), (PreExisting, false));
    assert_eq!(
        result([recorded(SampleOrigin::Planned, plan(&[40; 9], &[2; 9]))]),
        (Undecided, true)
    );
}

#[test]
fn an_inherited_record_excuses_only_what_the_previous_release_still_has() {
    let loss = |candidate: &[u64], own: &[u64]| {
        let mut plan = recorded(
            SampleOrigin::Inherited,
            plan_with("lost-write", candidate, &[1; 20]),
        );
        plan.previous
            .extend(plan_with("lost-write", &[], own).previous);
        plan
    };
    let elsewhere = || plan_with("lost-write", &[], &[1]);
    assert_eq!(result([loss(&[1], &[1])]), (PreExisting, false));
    assert_eq!(
        result([loss(&[1, 0, 0, 0, 0, 0, 0, 0], &[0; 8])]),
        (Undecided, true)
    );
    assert_eq!(result([loss(&[1], &[0]), elsewhere()]), (Undecided, true));
    assert_eq!(result([loss(&[1; 7], &[0; 7]), elsewhere()]).0, Regression);
}

#[test]
fn a_trial_that_ended_at_its_finding_proves_nothing_else() {
    let mut both = plan(&[1], &[0; 8]);
    let mut record = trial("1", &["lost-write"]);
    record.is_incomplete = true;
    let cut = BuildSample {
        origin: SampleOrigin::Confirmation,
        ..BuildSample::of(&record)
    };
    both.candidate.extend(vec![cut; 8]);
    let evidence = BuildEvidence::new(vec![both], true, 20);
    let all = evidence
        .comparisons()
        .map(|one| (one.result, one.candidate.trials, one.failure.is_some()));
    assert_eq!(
        Vec::from_iter(all),
        [(Undecided, 1, false), (Regression, 9, false)]
    );
}

#[test]
fn a_lasting_outage_is_neither_forgotten_nor_excused_by_a_short_one() {
    let mut outage = plan_with("unavailable", &[9, 0, 0, 0, 0, 0], &[9; 6]);
    outage.candidate[0].occurrences[0].violations[0].is_fatal = true;
    outage.candidate[0].is_earlier = true;
    assert_eq!(result([outage]).0, Undecided);
}
