//! Summarizes the results of a campaign.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use keyquake_judge::Verdict;
use keyquake_trials::situation_totals::SituationTotals;
use keyquake_trials::title::title;
use keyquake_trials::{JobShard, TrialRecord, clock};
use serde::{Deserialize, Serialize};

use super::avoidance::AvoidedCombination;
use super::build_change::BuildChange;
use super::forecast::FindingForecast;
use super::inconclusive::{CampaignNotes, inconclusive_reasons, once};
use super::reach::{ListedSituation, never_reached, situations};
use crate::findings::catch_up::ResultsLedger;
use crate::findings::known::KnownFindings;
use crate::findings::listed::{CampaignScope, FindingList, ListedFinding, list};
use crate::findings::origin::BuildComparisons;
use crate::findings::totals::{CampaignId, TrialRow, TrialSet};
use crate::share::jobs::ShardState;

/// An earlier finding is reported as gone if it did not occur in a campaign, although its past rate predicts at least
/// this many occurrences.
const DUE: f64 = 3.0;

#[derive(Debug, Serialize, Deserialize)]
pub struct CampaignSummary {
    /// The campaign's verdict, which is `Violated` if any finding is not accepted. If it is `Inconclusive`, `gaps`
    /// gives the reasons.
    pub verdict: Verdict,
    /// The reasons why the campaign is inconclusive, most serious first.
    #[serde(rename = "lacks")]
    pub gaps: Vec<String>,
    /// Whether the campaign is still running.
    #[serde(rename = "under_way")]
    pub in_progress: bool,
    /// The command line that started the campaign.
    pub command: String,
    /// The store under test, if any trial ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<String>,
    /// The binaries and images that the trials ran, as release and digest.
    #[serde(default)]
    pub builds: BTreeSet<String>,
    /// See [`TrialRecord::build_names`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub build_names: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildChange>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub comparisons: BuildComparisons,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<FindingForecast>,
    pub began: Timestamp,
    pub ended: Timestamp,
    pub trials: TrialCounts,
    /// The findings that occurred in this campaign and are not accepted.
    #[serde(skip_deserializing)]
    pub open: Vec<ListedFinding>,
    /// The findings that occurred in this campaign and are accepted.
    #[serde(skip_deserializing)]
    pub known: Vec<ListedFinding>,
    /// Earlier findings that were expected to recur in this campaign, but did not.
    #[serde(skip_deserializing)]
    pub gone: Vec<ListedFinding>,
    /// The IDs of the findings whose fix this campaign has proven.
    #[serde(default)]
    pub fixed: BTreeSet<String>,
    /// The other findings that did not occur in this campaign.
    #[serde(skip)]
    pub earlier: Vec<ListedFinding>,
    /// Whether the previous campaign had any trials.
    #[serde(skip)]
    pub has_previous: bool,
    /// What remains in the results directory, if that exceeds `keep`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_keep: Option<String>,
    /// The situations that apply to the store, with their counts in this campaign.
    #[serde(default)]
    pub situations: Vec<ListedSituation>,
    #[serde(default)]
    pub avoided: BTreeSet<AvoidedCombination>,
    /// The faults and settings that the store and the host support but that the campaign file does not use, grouped by
    /// key.
    #[serde(default)]
    pub unused: BTreeMap<String, Vec<String>>,
    /// The trials that were valid when repeated in isolation.
    pub flaky: Vec<String>,
    /// The number of inconclusive trials, by reason.
    pub inconclusive: BTreeMap<String, usize>,
    /// The trials that failed to run, by error, most frequent first.
    #[serde(default)]
    pub failures: Vec<ListedFailure>,
    /// The mean duration of each phase in seconds, longest first.
    pub phases: Vec<(String, f64)>,
    /// All trials, latest first.
    pub all_trials: Vec<ListedTrial>,
    /// The number of trials omitted from `all_trials` in the summary of a sharded job.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub more_trials: usize,
    /// The job and shard, if this is the summary of a single shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
    /// The name of the job, if this is a summary of all its shards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shards: Vec<ListedShard>,
}

/// The trials that failed to run with errors that differ only in their numbers.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedFailure {
    pub trials: usize,
    /// The complete error of one of them.
    pub error: String,
    /// The ID of that trial, unless it failed before it had a run directory.
    pub run: Option<String>,
}

/// The status of one shard of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedShard {
    pub number: u32,
    pub state: ShardState,
    /// The number of times that the shard was started.
    pub sessions: usize,
    pub trials: usize,
    /// The hardware of the host on which the shard last ran.
    pub machine: Option<String>,
    /// The time of the shard's last heartbeat.
    pub seen: Option<Timestamp>,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde requires a reference"
)]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

/// An entry in a campaign's list of trials.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListedTrial {
    /// The run ID.
    pub id: String,
    pub began: Timestamp,
    /// The seconds from the start of the cluster to the verdict.
    pub took_s: f64,
    pub verdict: Option<Verdict>,
    /// Whether the trial is included in the campaign's results. It is excluded if host load may have affected it.
    pub counts: bool,
    /// The path of the fixed plan, or else a summary of the faults.
    pub what: String,
    /// The kind of a random trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    pub release: String,
    /// The IDs of the trial's findings.
    pub found: Vec<String>,
}

/// The number of trials by result. A repeated trial counts once.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TrialCounts {
    pub all: usize,
    pub valid: usize,
    pub violated: usize,
    /// The number of inconclusive trials, including those that host load may have affected and that were not repeated.
    pub inconclusive: usize,
    /// Trials without a verdict, because keyquake itself failed.
    pub failed: usize,
    /// The maximum number of concurrent trials.
    #[serde(rename = "side_by_side")]
    pub parallel: u32,
}

/// The campaign to summarize.
pub struct SummarizedCampaign<'a> {
    pub system: &'a str,
    pub began: Timestamp,
    /// Trials that started later are ignored.
    pub until: Timestamp,
    pub trials: &'a [&'a TrialRecord],
    pub previous: Option<&'a CampaignId>,
    pub notes: &'a CampaignNotes,
}

impl CampaignSummary {
    /// Builds the summary of a campaign whose trials the ledger includes.
    pub fn of(
        campaign: &SummarizedCampaign<'_>,
        ledger: &ResultsLedger,
        known: &KnownFindings,
    ) -> CampaignSummary {
        let SummarizedCampaign {
            system,
            began: started,
            trials: tonight,
            notes,
            ..
        } = *campaign;
        let (counting, totals) = (once(tonight), ledger.totals());
        let scope = CampaignScope {
            began: Some(started),
            trials: TrialSet::of(tonight),
            previous: totals.campaign(campaign.previous),
            comparisons: notes.comparisons.clone(),
        };
        let includes =
            |row: &TrialRow| row.started <= campaign.until && totals.key(row).system == system;
        let mut findings = list(ledger, &includes, known, &scope);
        for one in &mut findings {
            one.finding
                .trials
                .retain(|id| scope.trials.ids.contains(id.as_str()));
        }
        let rated = totals.store(system).map_or(0, |store| store.rated);
        let forecast = FindingForecast::of(&findings, rated, scope.trials.rated());
        let fixed = findings
            .iter()
            .filter(|one| one.list() == FindingList::Fixed);
        let fixed = fixed.map(|one| one.finding.id.clone()).collect();
        let (seen, unseen): (Vec<_>, Vec<_>) =
            findings.into_iter().partition(|one| one.tonight > 0);
        let (resolved, earlier) = unseen.into_iter().partition(|one| {
            one.finding.rate * one.could_show[0] as f64 >= DUE
                && seen
                    .iter()
                    .all(|other| other.finding.signature != one.finding.signature)
        });
        let (open, accepted): (Vec<_>, Vec<_>) = seen.into_iter().partition(ListedFinding::is_open);
        let situations = situations(&notes.situations, &SituationTotals::of(&counting));
        let mut gaps = inconclusive_reasons(&counting, notes);
        gaps.extend(
            never_reached(&situations).filter(|_| !notes.is_partial && !counting.is_empty()),
        );
        let valid = (tonight.iter()).filter(|one| one.verdict == Some(Verdict::Valid));
        CampaignSummary {
            verdict: verdict(!open.is_empty(), &gaps),
            gaps,
            in_progress: false,
            command: String::new(),
            system: tonight.first().map(|trial| trial.system.clone()),
            builds: tonight
                .iter()
                .flat_map(|trial| &trial.builds)
                .cloned()
                .collect(),
            build_names: tonight
                .iter()
                .flat_map(|trial| trial.build_names.clone())
                .collect(),
            fixed,
            began: started,
            ended: clock::timestamp(),
            open,
            known: accepted,
            gone: resolved,
            earlier,
            has_previous: scope.previous.rated() > 0,
            over_keep: notes.over_keep.clone(),
            build: notes.build,
            comparisons: scope.comparisons,
            forecast,
            situations,
            avoided: notes.avoided.clone(),
            unused: notes.unused.clone(),
            flaky: valid.filter_map(|one| one.note.repeats.clone()).collect(),
            inconclusive: reasons(&counting),
            failures: failures(&counting, &notes.failures),
            phases: phases(tonight),
            all_trials: tonight.iter().rev().map(|one| listed(one)).collect(),
            trials: counts(&counting, &notes.failures),
            more_trials: 0,
            part: None,
            job: None,
            shards: Vec::new(),
        }
    }

    /// Returns all findings of the store, including those of earlier campaigns.
    pub fn findings(&self) -> Vec<&ListedFinding> {
        [&self.open, &self.known, &self.gone, &self.earlier]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns the rate of the trials that did run.
    pub fn per_hour(&self) -> f64 {
        let hours = (self.ended - self.began).as_secs_f64() / 3600.0;
        (self.trials.all - self.trials.failed) as f64 / hours.max(1e-6)
    }
}

pub(super) fn verdict(has_open_findings: bool, gaps: &[String]) -> Verdict {
    match (has_open_findings, gaps.is_empty()) {
        (true, _) => Verdict::Violated,
        (false, false) => Verdict::Inconclusive,
        (false, true) => Verdict::Valid,
    }
}

fn listed(trial: &TrialRecord) -> ListedTrial {
    let plan = trial.note.plan.clone();
    ListedTrial {
        id: trial.id.clone(),
        began: trial.started,
        took_s: trial.phases.values().sum::<u64>() as f64 / 1e3,
        verdict: trial.verdict,
        counts: trial.note.counts || trial.failed_to_run(),
        what: plan.unwrap_or_else(|| title(&trial.features)),
        kind: trial.note.kind.clone(),
        release: trial.features.release().unwrap_or_default().to_owned(),
        found: (trial.occurrences.iter())
            .map(|one| one.signature.id())
            .collect(),
    }
}

fn counts(trials: &[&TrialRecord], failures: &[String]) -> TrialCounts {
    let mut counts = TrialCounts {
        all: trials.len() + failures.len(),
        failed: failures.len(),
        ..TrialCounts::default()
    };
    for trial in trials {
        let count = match trial.verdict {
            Some(_) if !trial.note.counts => &mut counts.inconclusive,
            Some(Verdict::Valid) => &mut counts.valid,
            Some(Verdict::Violated) => &mut counts.violated,
            Some(Verdict::Inconclusive) => &mut counts.inconclusive,
            None => &mut counts.failed,
        };
        *count += 1;
        counts.parallel = counts.parallel.max(trial.note.parallel);
    }
    counts
}

/// Replaces each number, so that similar messages become equal.
fn masked(message: &str) -> String {
    let mut chars = Vec::from_iter(
        message
            .chars()
            .map(|ch| if ch.is_ascii_digit() { '#' } else { ch }),
    );
    chars.dedup_by(|one, other| (*one, *other) == ('#', '#'));
    String::from_iter(chars)
}

/// Counts inconclusive trials by reason.
fn reasons(trials: &[&TrialRecord]) -> BTreeMap<String, usize> {
    let counting = trials.iter().filter(|trial| trial.note.counts);
    let mut reasons = BTreeMap::new();
    for reason in counting.filter_map(|trial| trial.inconclusive_reason.as_deref()) {
        let plain = keyquake_findings::shortened(&masked(reason), 160);
        *reasons.entry(plain).or_default() += 1;
    }
    reasons
}

/// Groups the trials that failed to run. `without_run` are the errors of those that have no record.
fn failures(trials: &[&TrialRecord], without_run: &[String]) -> Vec<ListedFailure> {
    let failed = trials.iter().filter(|trial| trial.verdict.is_none());
    let errors = (failed.map(|trial| (trial.failure(), Some(&trial.id))))
        .chain(without_run.iter().map(|error| (error.as_str(), None)));
    let mut by_error = BTreeMap::new();
    for (error, run) in errors {
        let first = || ListedFailure {
            trials: 0,
            error: error.to_owned(),
            run: run.cloned(),
        };
        by_error.entry(masked(error)).or_insert_with(first).trials += 1;
    }
    let mut all = Vec::from_iter(by_error.into_values());
    all.sort_by_key(|failure| std::cmp::Reverse(failure.trials));
    all
}

fn phases(tonight: &[&TrialRecord]) -> Vec<(String, f64)> {
    let mut sums: BTreeMap<&str, (u64, f64)> = BTreeMap::new();
    for (phase, ms) in tonight.iter().flat_map(|trial| &trial.phases) {
        let (count, sum) = sums.entry(phase).or_default();
        *count += 1;
        *sum += *ms as f64 / 1e3;
    }
    let mean = |(phase, (count, sum)): (&str, (u64, f64))| (phase.to_owned(), sum / count as f64);
    let mut means: Vec<(String, f64)> = sums.into_iter().map(mean).collect();
    means.sort_by(|(_, one), (_, other)| other.total_cmp(one));
    means
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::findings::tracked::tests::trial;

    /// Summarizes a campaign that ran the trials from position `first` on.
    pub fn summary(
        trials: &[TrialRecord],
        first: usize,
        began: Timestamp,
        notes: &CampaignNotes,
    ) -> CampaignSummary {
        let mut ledger = ResultsLedger::load("none".as_ref());
        trials
            .iter()
            .for_each(|trial| ledger.totals_mut().add(trial));
        let trials = &Vec::from_iter(&trials[first..]);
        let campaign = SummarizedCampaign {
            system: "reference",
            began,
            until: Timestamp::MAX,
            trials,
            previous: None,
            notes,
        };
        CampaignSummary::of(&campaign, &ledger, &KnownFindings::default())
    }

    #[test]
    fn trials_that_failed_to_run_are_in_no_rate() {
        let failed = |id: usize| {
            let mut record = TrialRecord {
                verdict: None,
                ..trial(&id.to_string(), &[])
            };
            record.note.failed = Some(format!("failed to mount {id}: os error 1"));
            record.note.aim = Some("leader-kill-in-rotation".to_owned());
            record
        };
        let trials = Vec::from_iter((9..12).map(failed).chain([trial("ran", &["lost"])]));
        let notes = CampaignNotes {
            situations: [("leader-kill-in-rotation".to_owned(), None)].into(),
            ..CampaignNotes::default()
        };
        let mut summary = summary(&trials, 0, Timestamp::UNIX_EPOCH, &notes);
        summary.ended = summary.began + std::time::Duration::from_secs(3600);
        assert_eq!(
            (summary.open[0].finding.rate, summary.open[0].could_show[0]),
            (1.0, 1)
        );
        assert_eq!(summary.per_hour(), 1.0);
        let [failure] = &summary.failures[..] else {
            panic!("{:?}", summary.failures);
        };
        assert_eq!(
            (failure.trials, &*failure.error),
            (3, "failed to mount 9: os error 1")
        );
        let situation = &summary.situations[0];
        assert_eq!(
            situation.reason.as_deref(),
            Some("3 trials aimed at it, but failed to run")
        );
        assert_eq!(situation.failed_run.as_deref(), Some("9"));
    }

    #[test]
    fn only_conclusive_trials_clear_a_finding_or_pass_a_campaign() {
        let old = |id: usize| trial(&format!("old {id}"), &["lost"]);
        let later: Timestamp = "2026-12-01T00:00:00Z".parse().unwrap();
        let night = |verdict: Option<Verdict>| {
            let tonight = (0..10).map(|id| TrialRecord {
                started: later,
                verdict,
                ..trial(&format!("new {id}"), &[])
            });
            let trials: Vec<TrialRecord> = (0..10).map(old).chain(tonight).collect();
            let summary = summary(&trials, 10, later, &CampaignNotes::default());
            (summary.verdict, summary.gone.len(), summary.gaps.len())
        };
        assert_eq!(night(Some(Verdict::Valid)), (Verdict::Valid, 1, 0));
        assert_eq!(
            night(Some(Verdict::Inconclusive)),
            (Verdict::Inconclusive, 0, 1)
        );
        assert_eq!(night(None), (Verdict::Inconclusive, 0, 1));
    }
}
