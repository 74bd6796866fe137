//! Tests of the rule that harm which only the candidate has shown needs a waiver.

use keyquake_trials::TrialRecord;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, subsequence};

use super::*;
use crate::findings::damage::Damage;

const HARM: [&str; 4] = ["lost-write", "clear-value", "exit", "member-unserved"];

fn with(found: &[&str]) -> BuildSample {
    let mut sample = BuildSample::of(&trial("1", found));
    for one in &mut sample.occurrences {
        one.violations[0].is_fatal = HARM[2..].contains(&one.anomaly.as_str());
    }
    sample
}

/// Returns a trial that a crash has stopped at a plan entry.
fn crashed(error: &str, entry: u32) -> BuildSample {
    let mut sample = stopped(&[error]);
    sample.occurrences[0].violations[0].is_fatal = true;
    sample.disruptions.insert(signature(error).id(), entry);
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

fn any_trial() -> impl Strategy<Value = BuildSample> {
    (
        subsequence([&HARM[..], &["stale-read"]].concat(), 0..3),
        any::<[bool; 3]>(),
        0..8,
    )
        .prop_map(|(found, flags, gap)| {
            let [was_concurrent, is_earlier, is_restored] = flags;
            let gap = match gap {
                0 => stopped(&[]).gap,
                1 => BuildSample::of(&TrialRecord::default()).gap,
                _ => None,
            };
            BuildSample {
                was_concurrent,
                gap,
                is_earlier,
                is_restored,
                ..with(&found)
            }
        })
}

proptest! {
    #[test]
    fn new_harm_never_passes_without_a_waiver(
        plans in vec((vec(any_trial(), 0..6), vec(any_trial(), 0..6), any::<[bool; 2]>()), 1..4),
        mut harmful in any_trial(),
        (harm, position, clean, is_consequence, is_tolerated) in (0..HARM.len(), any::<Index>(), 1..40_usize, any::<bool>(), any::<bool>()),
    ) {
        let plans = plans.into_iter().enumerate().map(|(at, (mut candidate, mut previous, [is_same_build, is_repeatable]))| {
            // The previous release has every bug, so that usually nothing else blocks the release.
            previous.extend(candidate.iter().cloned().chain([with(&HARM), harmful.clone()]));
            candidate.extend(vec![with(&[]); clean]);
            previous.extend(vec![with(&[]); clean]);
            PlanSamples { name: at.to_string(), candidate, previous, is_same_build, is_repeatable, ..PlanSamples::default() }
        });
        let mut work = compared_suite(plans.collect());
        work.outline.inconclusive.extend(is_tolerated.then(|| "0".into()));
        let (plan, found) = (&mut work.compared[0], with(&[HARM[harm]]).occurrences);
        match harmful.occurrences.first_mut() {
            Some(cause) if is_consequence => cause.behind = found,
            _ => harmful.occurrences.extend(found),
        }
        plan.candidate.insert(position.index(plan.candidate.len()), harmful);
        for sample in &mut plan.previous {
            sample.occurrences.retain(|one| one.anomaly != HARM[harm]);
        }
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
    both.occurrences[1].violations = both.occurrences[0].violations.clone();
    let work = suite_with(1, &both, &with(&[]));
    let report = decide(&work, scope(&work), &waiving(&work, HARM[0]));
    assert_eq!(
        Vec::from_iter(report.problems.into_iter().map(|one| one.name)),
        [signature(HARM[1]).id()]
    );
}

#[test]
fn starts_that_hang_are_pooled_over_the_plans() {
    let hang = BuildSample::of(&TrialRecord::default());
    let mut work = suite_with(0, &hang, &hang);
    work.compared[0].candidate[0] = hang.clone();
    assert_eq!(decided(&work).verdict, Valid);
    assert!(markdown(&decided(&work)).contains("1 trial of the candidate did not complete"));
    work.compared[1].candidate[0] = hang.clone();
    assert_eq!(decided(&work).verdict, Inconclusive);
    work.compared[2].previous[0] = hang;
    assert_eq!(decided(&work).verdict, Valid);
}
