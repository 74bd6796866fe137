//! Tests of the rule that harm which only the candidate has shown needs a waiver.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, subsequence};

use super::*;
use crate::findings::damage::Damage;

const HARM: [&str; 4] = ["lost-write", "clear-value", "exit", "member-unserved"];

fn with(found: &[&str]) -> GateTrial {
    let mut sample = result("1", if found.is_empty() { Valid } else { Violated }, found);
    for one in &mut sample.trial.occurrences {
        one.violations[0].is_fatal = HARM[2..].contains(&one.anomaly.as_str());
    }
    sample
}

/// Returns a trial that a crash has stopped at a plan entry.
fn crashed(error: &str, entry: u32) -> GateTrial {
    let mut sample = stopped(&[error]);
    sample.trial.occurrences[0].violations[0].is_fatal = true;
    sample
        .trial
        .disruptions
        .insert(signature(error).id(), entry);
    sample
}

fn waiving(work: &GateWork, finding: &str) -> KnownFindings {
    KnownFindings {
        waivers: vec![
            work.outline
                .blank_waiver(&signature(finding).id(), Some(Damage::Fatal)),
        ],
        ..KnownFindings::default()
    }
}

fn any_trial() -> impl Strategy<Value = GateTrial> {
    (
        subsequence([&HARM[..], &["stale-read"]].concat(), 0..3),
        any::<[bool; 3]>(),
        0..8,
    )
        .prop_map(|(found, flags, gap)| {
            let [was_concurrent, is_earlier, is_restored] = flags;
            let mut one = GateTrial {
                is_earlier,
                is_restored,
                ..with(&found)
            };
            one.trial.note.parallel = 1 + u32::from(was_concurrent);
            one.trial.is_incomplete = gap == 0;
            one.trial.verdict.take_if(|_| gap == 1);
            one
        })
}

proptest! {
    #[test]
    fn new_harm_never_passes_without_a_waiver(
        plans in vec((vec(any_trial(), 0..6), vec(any_trial(), 0..6), any::<bool>()), 1..4),
        mut harmful in any_trial(),
        (harm, position, clean, is_consequence, is_tolerated) in (0..HARM.len(), any::<Index>(), 1..40_usize, any::<bool>(), any::<bool>()),
    ) {
        let plans = plans.into_iter().enumerate().map(|(at, (mut candidate, mut previous, is_repeatable))| {
            // The previous release has every bug, so that usually nothing else blocks the release.
            previous.extend(candidate.iter().cloned().chain([with(&HARM), harmful.clone()]));
            candidate.extend(vec![with(&[]); clean]);
            previous.extend(vec![with(&[]); clean]);
            FormTrials { name: at.to_string(), candidate, previous, is_repeatable, ..FormTrials::default() }
        });
        let mut plans = Vec::from_iter(plans);
        let (plan, found) = (&mut plans[0], with(&[HARM[harm]]).trial.occurrences);
        match harmful.trial.occurrences.first_mut() {
            Some(cause) if is_consequence => cause.behind = found,
            _ => harmful.trial.occurrences.extend(found),
        }
        plan.candidate.insert(position.index(plan.candidate.len()), harmful);
        for sample in plans.iter_mut().flat_map(|plan| &mut plan.previous) {
            sample.trial.occurrences.retain(|one| one.anomaly != HARM[harm]);
        }
        let mut work = compared_suite(plans);
        work.outline.inconclusive.extend(is_tolerated.then(|| "0".into()));
        for report in [decided(&work), accepting(&work, HARM[harm])] {
            prop_assert_ne!(report.verdict, Valid);
            prop_assert!(report.problems.iter().any(|one| one.name == signature(HARM[harm]).id()));
        }
    }
}

#[test]
fn a_reworded_or_newly_reached_crash_is_undecided_until_it_is_waived() {
    for (entry, verdict, label) in [
        (1, Inconclusive, "Newly reached: F-"),
        (2, Inconclusive, "Changed: "),
        (3, Violated, "Regression: "),
    ] {
        let mut work = suite_with(1, &crashed("exit", 2), &crashed("failed-restart", entry));
        let report = decided(&work);
        assert_eq!(report.verdict, verdict);
        assert!(
            report.problems[0].text.contains(label),
            "{:?}",
            report.problems
        );
        let known = waiving(&work, "exit");
        assert_eq!(decide(&work, scope(&work), &known).verdict, Valid);
        work.outline.previous = vec!["older".to_owned()];
        assert_eq!(decide(&work, scope(&work), &known).verdict, verdict);
    }
}

#[test]
fn a_waiver_hides_no_other_finding() {
    let mut both = with(&HARM[..2]);
    // The gate compares them as one symptom.
    both.trial.occurrences[1].violations = both.trial.occurrences[0].violations.clone();
    let work = suite_with(1, &both, &with(&[]));
    let report = decide(&work, scope(&work), &waiving(&work, HARM[0]));
    assert_eq!(
        Vec::from_iter(report.problems.into_iter().map(|one| one.name)),
        [signature(HARM[1]).id()]
    );
}

#[test]
fn starts_that_hang_are_pooled_over_the_plans() {
    let hang = entry(TrialRecord::default());
    let mut plans = plans_with(0, &hang, &hang);
    let report = |plans: &[FormTrials]| decided(&compared_suite(plans.to_vec()));
    plans[0].candidate[0] = hang.clone();
    assert_eq!(report(&plans).verdict, Valid);
    assert!(markdown(&report(&plans)).contains("1 trial of the candidate did not complete"));
    plans[1].candidate[0] = hang.clone();
    assert_eq!(report(&plans).verdict, Inconclusive);
    plans[2].previous[0] = hang;
    assert_eq!(report(&plans).verdict, Valid);
}
