//! Determines why a campaign is inconclusive.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_judge::Verdict;
use keyquake_results::counted;
use keyquake_trials::TrialRecord;
use serde::{Deserialize, Serialize};

use super::avoidance::AvoidedCombination;
use super::build_change::BuildChange;
use super::named::Untried;
use super::reach::Applicable;
use crate::findings::origin::BuildComparisons;

/// A campaign is inconclusive if the fraction of trials that failed to run is at least `1 / FAILED`.
const FAILED: usize = 10;
/// The maximum length of the reason for an inconclusive verdict, in characters.
const REASON: usize = 300;

/// Facts that affect a campaign's summary but are not stored in any trial record, such as missing results.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CampaignNotes {
    /// Messages that describe which results are missing from a sharded job.
    #[serde(skip)]
    pub missing: Vec<String>,
    /// The errors of trials that have neither a verdict nor a run directory.
    pub failures: Vec<String>,
    /// The reason why the campaign was aborted early.
    pub gave_up: Option<String>,
    /// The IDs of trials that are waiting to be repeated in isolation.
    pub waiting: BTreeSet<String>,
    /// The faults, settings and plans in the campaign file that no trial has covered.
    pub untried: Untried,
    /// The faults and settings that the store and the host support but that the campaign file does not use, grouped by
    /// key.
    pub unused: BTreeMap<String, Vec<String>>,
    pub situations: Applicable,
    /// Whether other shards may reach the situations that this one does not.
    #[serde(skip)]
    pub is_partial: bool,
    pub avoided: BTreeSet<AvoidedCombination>,
    pub build: Option<BuildChange>,
    pub comparisons: BuildComparisons,
    /// What remains in the results directory, if that exceeds `keep`.
    #[serde(skip)]
    pub over_keep: Option<String>,
}

/// Returns the trials without duplicates, so that a trial and its repetition count as one. The repetition is kept if
/// host load may have affected the original trial. Otherwise, the original is kept.
pub fn once<'a>(trials: &[&'a TrialRecord]) -> Vec<&'a TrialRecord> {
    let repeats = trials.iter().filter_map(|one| one.note.repeats.as_deref());
    let repeated: BTreeSet<&str> = repeats.collect();
    let counting: BTreeSet<&str> = trials
        .iter()
        .filter(|one| one.note.counts)
        .map(|one| one.id.as_str())
        .collect();
    let is_once = |one: &&&TrialRecord| {
        let is_replaced = !one.note.counts && repeated.contains(one.id.as_str());
        let original = one.note.repeats.as_deref();
        !is_replaced && original.is_none_or(|original| !counting.contains(original))
    };
    trials.iter().filter(is_once).copied().collect()
}

/// Returns the reasons why a campaign is inconclusive, most serious first. `trials` must be the campaign's
/// deduplicated trials.
pub fn inconclusive_reasons(trials: &[&TrialRecord], notes: &CampaignNotes) -> Vec<String> {
    let all = trials.len() + notes.failures.len();
    let without_verdict = trials.iter().filter(|trial| trial.verdict.is_none());
    let failed: Vec<&str> = (notes.failures.iter().map(String::as_str))
        .chain(without_verdict.map(|trial| trial.failure()))
        .collect();
    let undecided: Vec<&str> = (trials.iter())
        .filter(|trial| trial.verdict.is_some() && trial.tried().is_none())
        .map(|trial| undecided(trial))
        .collect();
    let mut gaps = notes.missing.clone();
    gaps.extend(notes.gave_up.clone());
    if all == 0 {
        gaps.push("no trial was run".to_owned());
        return gaps;
    }
    if failed.len() * FAILED >= all {
        let text = format!("{} of {all} trials failed to run", failed.len());
        gaps.push(format!("{text}: {}", most(&failed)));
    }
    // One trial with a violation is enough to make the campaign inconclusive in two cases: the trial is still waiting
    // to be repeated in isolation, or no finding explains the violation.
    let is_waiting = |trial: &TrialRecord| notes.waiting.contains(&trial.id);
    let violated = trials
        .iter()
        .filter(|one| one.verdict == Some(Verdict::Violated));
    let (waiting, decided): (Vec<&TrialRecord>, Vec<&TrialRecord>) =
        violated.partition(|trial| is_waiting(trial));
    let silent = decided.iter().filter(|trial| trial.occurrences.is_empty());
    let overloaded = "host load may have affected the result, and there was no time to repeat the trial in isolation";
    let unexplained = "an invariant was violated, but no finding explains why";
    for (count, why) in [(waiting.len(), overloaded), (silent.count(), unexplained)] {
        if count > 0 {
            gaps.push(format!("{}: {why}", counted(count as u64, "trial")));
        }
    }
    if undecided.len() * 2 > all {
        let text = format!("{} of {all} trials were inconclusive", undecided.len());
        gaps.push(format!(
            "{text}: {}",
            keyquake_findings::shortened(most(&undecided), REASON)
        ));
    }
    let untried: Vec<String> = notes.untried.all().map(ToString::to_string).collect();
    if !untried.is_empty() {
        let untried = untried.join(", ");
        gaps.push(format!(
            "no trial covered these values from the campaign file: {untried}"
        ));
    }
    gaps
}

fn undecided(trial: &TrialRecord) -> &str {
    match (trial.verdict, &trial.inconclusive_reason) {
        (Some(Verdict::Inconclusive), Some(reason)) => reason,
        (Some(Verdict::Inconclusive), None) => "no reason was recorded",
        _ => "the host was busy, and there was no time to repeat the trial in isolation",
    }
}

fn most<'a>(reasons: &[&'a str]) -> &'a str {
    let mut counted: BTreeMap<&str, usize> = BTreeMap::new();
    for reason in reasons {
        *counted.entry(reason).or_default() += 1;
    }
    let most = counted.into_iter().max_by_key(|(_, count)| *count);
    most.map_or("", |(reason, _)| reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::tracked::tests::trial;

    fn with(id: usize, verdict: Option<Verdict>) -> TrialRecord {
        let mut trial = trial(&id.to_string(), &[]);
        trial.verdict = verdict;
        if verdict.is_none() {
            trial.note.failed = Some("no control groups".to_owned());
        }
        trial
    }

    fn reasons(trials: &[TrialRecord], notes: &CampaignNotes) -> Vec<String> {
        let trials: Vec<&TrialRecord> = trials.iter().collect();
        inconclusive_reasons(&once(&trials), notes)
    }

    #[test]
    fn reports_failed_trials_first() {
        let night = |valid: usize, failed: usize| {
            let valid = (0..valid).map(|id| with(id, Some(Verdict::Valid)));
            let failed = (100..100 + failed).map(|id| with(id, None));
            reasons(
                &valid.chain(failed).collect::<Vec<_>>(),
                &CampaignNotes::default(),
            )
        };
        assert_eq!(night(20, 2), [] as [String; 0]);
        let text = "2 of 20 trials failed to run: no control groups";
        assert_eq!(night(18, 2), [text]);
        assert_eq!(night(0, 0), ["no trial was run"]);
        assert_eq!(night(0, 3).len(), 1);
        let notes = CampaignNotes {
            failures: vec!["disk full".to_owned(); 150],
            ..CampaignNotes::default()
        };
        let gaps = reasons(&[with(1, Some(Verdict::Valid))], &notes);
        assert_eq!(gaps, ["150 of 151 trials failed to run: disk full"]);
    }

    #[test]
    fn reports_mostly_inconclusive_trials() {
        let verdicts = |all: &[Verdict]| {
            let trials: Vec<_> = all
                .iter()
                .enumerate()
                .map(|(id, one)| with(id, Some(*one)))
                .collect();
            reasons(&trials, &CampaignNotes::default())
        };
        use Verdict::{Inconclusive, Valid};
        assert_eq!(verdicts(&[Valid, Inconclusive]), [] as [String; 0]);
        let text = "2 of 3 trials were inconclusive: no reason was recorded";
        assert_eq!(verdicts(&[Inconclusive, Valid, Inconclusive]), [text]);
    }

    #[test]
    fn unexplained_violation_does_not_pass() {
        let (valid, silent) = (
            with(1, Some(Verdict::Valid)),
            with(2, Some(Verdict::Violated)),
        );
        let late = TrialRecord {
            occurrences: trial("3", &["unavailable"]).occurrences,
            ..with(3, Some(Verdict::Violated))
        };
        let notes = CampaignNotes::default();
        assert_eq!(
            reasons(&[valid.clone(), late.clone()], &notes),
            [] as [String; 0]
        );
        assert_eq!(reasons(&[valid.clone(), silent], &notes).len(), 1);
        let waiting = CampaignNotes {
            waiting: ["3".to_owned()].into(),
            ..CampaignNotes::default()
        };
        assert_eq!(reasons(&[valid, late], &waiting).len(), 1);
    }

    #[test]
    fn a_repeated_trial_counts_once() {
        let mut busy = with(1, Some(Verdict::Inconclusive));
        busy.note.counts = false;
        let mut repeat = with(2, Some(Verdict::Valid));
        repeat.note.repeats = Some("1".to_owned());
        let ids = |trials: &[&TrialRecord]| {
            let once = once(trials).into_iter();
            once.map(|one| one.id.clone()).collect::<Vec<_>>()
        };
        assert_eq!(ids(&[&busy, &repeat]), ["2"]);
        assert_eq!(ids(&[&busy]), ["1"]);
        let sure = with(1, Some(Verdict::Violated));
        assert_eq!(ids(&[&sure, &repeat]), ["1"]);
    }
}
