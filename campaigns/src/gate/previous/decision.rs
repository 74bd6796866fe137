//! Decides whether a violation is a regression.
//!
//! Both builds run a plan the same number of times. If they have the same bug, each occurrence is equally likely to
//! come from either build. Wald's sequential test checks whether the previous release accounts for half of the
//! occurrences. This avoids estimating the bug's rate, which takes more than a few trials.

use keyquake_findings::{FindingOccurrence, Violation};
use serde::Serialize;

use super::samples::{BuildSample, PlanSamples};
use crate::repeat::rate::{Tally, UsefulRate};

/// If the test is still undecided after this many trials per build because the bug is rare, it is stopped. The bug is
/// then considered pre-existing if it occurred at least once on the previous release.
const TRIALS_FOR_RARE: usize = 8;
/// While the test is undecided, the candidate is considered no worse as long as it has at most twice as many
/// occurrences as the previous release, plus this margin.
const TOLERATED_LEAD: usize = 2;
/// A violation has become more widespread if its median extent (the number of affected locations, writes or keys) has
/// grown by this factor.
const WIDER_FACTOR: u64 = 3;
/// The number of occurrences that each build needs before a violation is considered more widespread. With 5 each, the
/// probability that the candidate has the 5 largest extents by chance is 1 in 252.
const WIDER_OCCURRENCES: usize = 5;

/// How a violation in the candidate build compares with the previous release. The variants are ordered from best to
/// worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComparisonResult {
    PreExisting,
    Undecided,
    Regression,
}

/// The occurrences of a violation in one build under one plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Occurrences {
    pub shown: usize,
    pub trials: usize,
    pub median_extent: u64,
}

/// The comparison of one violation under one plan.
pub struct Decision<'a> {
    pub plan: &'a PlanSamples,
    /// The candidate's first trial that showed the violation.
    pub sample: &'a BuildSample,
    pub occurrence: &'a FindingOccurrence,
    pub violation: &'a Violation,
    pub result: ComparisonResult,
    /// Whether more trials are needed. If there is no time to run them, `result` is final.
    pub is_open: bool,
    /// Whether the violation looks like a regression so far: it is frequent on the candidate, and rare or less
    /// widespread on the previous release.
    pub is_suspect: bool,
    /// Whether a busy host may explain every occurrence.
    pub may_be_load: bool,
    pub candidate: Occurrences,
    pub previous: Occurrences,
}

/// Compares each violation of the candidate build with the previous release.
pub fn decisions(plans: &[PlanSamples]) -> Vec<Decision<'_>> {
    let mut all: Vec<Decision<'_>> = Vec::new();
    for plan in plans {
        let start = all.len();
        for sample in &plan.candidate {
            for (occurrence, violation) in sample.violations() {
                let is_known = |known: &Decision<'_>| {
                    known.violation.covers(violation) && violation.covers(known.violation)
                };
                if !all[start..].iter().any(is_known) {
                    all.push(decide(plans, plan, sample, occurrence, violation));
                }
            }
        }
    }
    all
}

fn decide<'a>(
    plans: &[PlanSamples],
    plan: &'a PlanSamples,
    sample: &'a BuildSample,
    occurrence: &'a FindingOccurrence,
    violation: &'a Violation,
) -> Decision<'a> {
    use ComparisonResult::{PreExisting, Regression, Undecided};
    let extents = |samples: &[BuildSample]| {
        let mut extents: Vec<u64> = samples
            .iter()
            .map(|one| one.extent(violation))
            .filter(|extent| *extent > 0)
            .collect();
        extents.sort_unstable();
        extents
    };
    let previous_samples = if plan.is_same_build {
        &plan.candidate
    } else {
        &plan.previous
    };
    let (candidate, previous) = (extents(&plan.candidate), extents(previous_samples));
    let shows = |one: &BuildSample| one.extent(violation) > 0;
    let mut all_previous = plans.iter().flat_map(|one| &one.previous);
    let is_on_previous = all_previous.any(shows);
    let may_be_load = occurrence.is_timing_related()
        && plan
            .candidate
            .iter()
            .filter(|one| shows(one))
            .all(|one| one.was_concurrent);

    let pairs = plan.candidate.len().min(plan.previous.len());
    // Exclude the first occurrence. It is what triggered this comparison, so counting it would bias the test.
    let repeats = extents(&plan.candidate[..pairs]).len().saturating_sub(1);
    let on_previous = extents(&plan.previous[..pairs]).len();
    let tally = |shown: usize, trials: usize| Tally {
        shown: shown as u32,
        valid: 0,
        trials: trials as u32,
    };
    let has_its_share =
        UsefulRate::beside(tally(1, 2)).decide(tally(on_previous, on_previous + repeats));

    let seems_wider = previous.last().is_some_and(|most| candidate[0] > *most)
        && median(&candidate) >= WIDER_FACTOR * median(&previous);
    let is_wider = seems_wider && candidate.len().min(previous.len()) >= WIDER_OCCURRENCES;
    let seems_more_frequent = repeats > 2 * on_previous + TOLERATED_LEAD;
    let is_rare = pairs >= TRIALS_FOR_RARE && !seems_more_frequent;
    let is_suspect = 3 * candidate.len() >= 2 * plan.candidate.len()
        && (seems_wider || 2 * previous.len() < candidate.len());
    let (result, is_open) = match has_its_share {
        _ if plan.is_same_build => (PreExisting, false),
        _ if is_wider => (Regression, false),
        Some(false) => (Regression, false),
        // Run more trials if the violation seems to affect more data than on the previous release. This requires two
        // occurrences, because a single one may affect many keys by chance.
        _ if seems_wider && candidate.len() > 1 => (Undecided, true),
        Some(true) => (PreExisting, false),
        // A bug that has become much worse must not pass just because there were too few trials.
        None if is_suspect => (Undecided, true),
        None if is_on_previous && !seems_more_frequent => (PreExisting, !is_rare),
        None => (Undecided, !(is_rare && may_be_load)),
    };
    let occurrences = |extents: &[u64], samples: &[BuildSample]| Occurrences {
        shown: extents.len(),
        trials: samples.len(),
        median_extent: median(extents),
    };
    Decision {
        plan,
        sample,
        occurrence,
        violation,
        result,
        is_open,
        is_suspect,
        may_be_load: may_be_load && !seems_more_frequent,
        candidate: occurrences(&candidate, &plan.candidate),
        previous: occurrences(&previous, previous_samples),
    }
}

fn median(sorted: &[u64]) -> u64 {
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use keyquake_findings::Circumstance;
    use keyquake_nemesis::SeededRng;

    use super::ComparisonResult::{PreExisting, Regression, Undecided};
    use super::*;

    fn sample(extent: u64, circumstances: &[Circumstance]) -> BuildSample {
        let violation = Violation {
            kind: "leak".to_owned(),
            circumstances: circumstances.iter().copied().collect(),
            extent,
        };
        let occurrence = FindingOccurrence {
            violations: vec![violation],
            ..FindingOccurrence::default()
        };
        BuildSample {
            occurrences: Vec::from_iter((extent > 0).then_some(occurrence)),
            ..BuildSample::default()
        }
    }

    fn plan(candidate: &[u64], previous: &[u64]) -> PlanSamples {
        let samples = |extents: &[u64]| extents.iter().map(|extent| sample(*extent, &[])).collect();
        PlanSamples {
            candidate: samples(candidate),
            previous: samples(previous),
            ..PlanSamples::default()
        }
    }

    fn result(plans: &[PlanSamples]) -> (ComparisonResult, bool) {
        let first = &decisions(plans)[0];
        (first.result, first.is_open)
    }

    #[test]
    fn a_violation_of_the_candidate_alone_is_a_regression() {
        assert_eq!(result(&[plan(&[1; 8], &[0; 8])]), (Undecided, true));
        assert_eq!(result(&[plan(&[1; 9], &[0; 9])]), (Regression, false));
        // Candidate trials without a matching trial on the previous release do not count as evidence.
        assert_eq!(result(&[plan(&[1; 20], &[0])]), (Undecided, true));
    }

    #[test]
    fn a_violation_of_both_builds_is_pre_existing() {
        assert_eq!(result(&[plan(&[1; 3], &[1; 3])]), (PreExisting, false));
        assert_eq!(result(&[plan(&[1, 0], &[0, 1])]), (PreExisting, true));
    }

    #[test]
    fn a_lead_within_chance_is_pre_existing() {
        let trials = |shown: usize| Vec::from_iter((0..15).map(|trial| u64::from(trial < shown)));
        assert_eq!(
            result(&[plan(&trials(8), &trials(3))]),
            (PreExisting, false)
        );
        assert_eq!(result(&[plan(&trials(12), &trials(3))]), (Undecided, true));
    }

    #[test]
    fn only_a_frequent_violation_missing_from_the_previous_release_is_suspect() {
        let is_suspect =
            |candidate, previous| decisions(&[plan(candidate, previous)])[0].is_suspect;
        assert!(is_suspect(&[1, 1], &[0, 0]) && is_suspect(&[40], &[2]));
        assert!(!is_suspect(&[1, 0], &[0, 0]) && !is_suspect(&[1, 1], &[1, 0]));
    }

    #[test]
    fn a_more_widespread_violation_is_a_regression() {
        assert_eq!(result(&[plan(&[40], &[2])]), (Undecided, true));
        assert_eq!(result(&[plan(&[40; 3], &[2; 3])]), (Undecided, true));
        assert_eq!(result(&[plan(&[40; 5], &[2; 5])]), (Regression, false));
        assert_eq!(result(&[plan(&[3; 5], &[2; 5])]), (PreExisting, false));
    }

    #[test]
    fn the_same_symptom_in_other_circumstances_is_not_pre_existing() {
        let without_keys = vec![sample(1, &[Circumstance::NodeWithoutKeys]); 9];
        let spread = PlanSamples {
            previous: without_keys.clone(),
            ..plan(&[1; 9], &[])
        };
        assert_eq!(result(&[spread]), (Regression, false));
        let narrowed = PlanSamples {
            candidate: without_keys,
            ..plan(&[], &[1; 9])
        };
        assert_eq!(result(&[narrowed]), (PreExisting, false));
    }

    #[test]
    fn another_plan_explains_only_a_rare_violation() {
        let other = plan(&[], &[1]);
        assert_eq!(
            result(&[plan(&[1, 0], &[0, 0]), other.clone()]).0,
            PreExisting
        );
        assert_eq!(result(&[plan(&[1; 5], &[0; 5]), other]).0, Undecided);
    }

    /// Returns how many of 500 simulated comparisons with up to 25 trials per build report a regression.
    fn regressions(candidate_percent: u64, previous_percent: u64) -> usize {
        let mut rng = SeededRng::new(*b"keyquake test of two-build gates", 1);
        let mut sample_trials = |percent: u64| {
            sample(
                if rng.below(100) < percent {
                    1 + rng.below(6)
                } else {
                    0
                },
                &[],
            )
        };
        let mut is_regression = || {
            let mut plans = [plan(&[1], &[])];
            for _ in 0..25 {
                plans[0].previous.push(sample_trials(previous_percent));
                if let (result, false) = result(&plans) {
                    return result == Regression;
                }
                plans[0].candidate.push(sample_trials(candidate_percent));
            }
            false
        };
        (0..500).filter(|_| is_regression()).count()
    }

    #[test]
    fn equal_builds_are_rarely_a_regression_and_worse_ones_usually_are() {
        for percent in [10, 30, 50, 70, 100] {
            let wrong = regressions(percent, percent);
            assert!(wrong <= 5, "{wrong} of 500 at {percent} %");
        }
        for (candidate, previous, at_least) in [(100, 0, 500), (60, 0, 475), (100, 5, 450)] {
            let found = regressions(candidate, previous);
            assert!(
                found >= at_least,
                "{found} of 500 at {candidate} % against {previous} %"
            );
        }
    }
}
