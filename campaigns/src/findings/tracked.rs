//! Aggregates findings over many trials. A root cause and the violations that follow from it (its consequences) form
//! one finding.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use keyquake_findings::{Circumstances, FindingOccurrence, Severity, Signature};
use keyquake_invariants::Anomaly;
use keyquake_trials::TrialRecord;
use serde::Serialize;

use super::common::common_features;
use super::damage::Damage;

/// A bug, aggregated over the trials that show it.
#[derive(Clone, Debug, Serialize)]
pub struct TrackedFinding {
    /// The ID, such as `F-3k9q`, which is derived from the signature.
    pub id: String,
    pub signature: Signature,
    pub title: String,
    pub severity: Severity,
    /// The distinct combinations of circumstances, such as "during a fault", in which the finding occurred. Only
    /// minimal combinations are kept, so none is a superset of another.
    pub circumstances: Vec<Circumstances>,
    /// The worst damage in any trial.
    #[serde(skip)]
    pub damage: Option<Damage>,
    /// The signatures that earlier versions gave to the finding and its consequences.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former: BTreeSet<Signature>,
    /// The signatures of the finding's consequences, which are the other violations that it causes.
    pub symptoms: Vec<Signature>,
    /// The titles of the finding's consequences, in the order of `symptoms`.
    #[serde(skip)]
    pub symptom_titles: Vec<String>,
    /// The plan features that distinguish the finding's trials from other trials. Empty until
    /// [`TrackedFinding::with_common`] is called.
    #[serde(skip)]
    pub common: Vec<&'static str>,
    /// The finding as it occurred in the trial with the shortest plan.
    #[serde(rename = "sighting")]
    pub occurrence: FindingOccurrence,
    /// The IDs of the trials that show the finding, oldest first.
    pub trials: Vec<String>,
    /// The fraction of all trials on the same store that show the finding.
    pub rate: f64,
    pub first: Timestamp,
    pub last: Timestamp,
    /// The releases and builds that show the finding.
    pub builds: BTreeSet<String>,
    /// The ID of the trial with the shortest plan.
    pub shortest: String,
}

impl TrackedFinding {
    /// Returns the key by which lists are sorted: severity, then frequency.
    pub fn rank(&self) -> (Severity, Reverse<usize>, String) {
        (self.severity, Reverse(self.trials.len()), self.id.clone())
    }

    /// Describes the circumstances common to all occurrences of the finding, if there are any.
    pub fn only_seen(&self) -> Option<String> {
        describe(self.circumstances.iter())
    }

    /// Fills in the features that all occurrences of the finding share and most other `trials` lack.
    #[must_use]
    pub fn with_common<'a>(self, trials: impl Iterator<Item = &'a TrialRecord>) -> TrackedFinding {
        let common = common_features(&self.trials, trials);
        TrackedFinding { common, ..self }
    }

    /// Returns a sentence that lists the common features, if there are any.
    pub fn in_common(&self) -> Option<String> {
        let features =
            Vec::from_iter(self.common.iter().map(|feature| format!("`{feature}`"))).join(", ");
        (!features.is_empty()).then(|| {
            format!(
                "All {} affected trials have these plan features: {features}",
                self.trials.len()
            )
        })
    }

    /// Returns the IDs that earlier versions gave to the finding, if there are any.
    pub fn earlier_ids(&self) -> Option<String> {
        let ids = Vec::from_iter(self.occurrence.names().skip(1).map(Signature::id));
        (!ids.is_empty()).then(|| ids.join(", "))
    }

    /// Returns the title and the ID of each consequence.
    pub fn consequences(&self) -> impl Iterator<Item = String> {
        let all = self.symptom_titles.iter().zip(&self.symptoms);
        all.map(|(title, signature)| format!("{title} ({})", signature.id()))
    }
}

/// Describes alternative combinations of circumstances, unless they are empty.
pub(super) fn describe<'a>(
    alternatives: impl Iterator<Item = &'a Circumstances>,
) -> Option<String> {
    let texts =
        alternatives.map(|all| Vec::from_iter(all.iter().map(ToString::to_string)).join(" and "));
    Some(Vec::from_iter(texts).join(", or ")).filter(|text| !text.is_empty())
}

/// The findings that occurred in a trial that ran in isolation, which rules out host load as their cause.
pub struct ConfirmedFindings<'a>(BTreeSet<(&'a Signature, Option<&'a str>)>);

/// Together, these anomalies show an outage that continued after all faults had healed and the load had stopped.
const LASTING_OUTAGE: [Anomaly; 2] = [Anomaly::Unavailable, Anomaly::MemberUnserved];

impl<'a> ConfirmedFindings<'a> {
    pub fn of(trials: impl Iterator<Item = &'a TrialRecord>) -> ConfirmedFindings<'a> {
        let alone = trials.filter(|trial| trial.note.parallel == 1);
        let shown = alone.flat_map(|trial| {
            let shown = trial.occurrences.iter();
            shown.map(|one| (&one.signature, trial.machine.as_deref()))
        });
        ConfirmedFindings(shown.collect())
    }

    /// Returns whether host load is ruled out as the cause of an occurrence. A timing-related finding must also have
    /// occurred in a trial that ran in isolation. If the hardware of both hosts is known, it must be the same.
    /// An outage that never ended needs no confirmation, which a rare race would not provide.
    pub fn has(&self, trial: &TrialRecord, occurrence: &FindingOccurrence) -> bool {
        let host = trial.machine.as_deref();
        let is_shown = |host| self.0.contains(&(&occurrence.signature, host));
        let shows = |anomaly: &Anomaly| {
            let behind = trial.occurrences.iter().flat_map(|one| &one.behind);
            trial
                .occurrences
                .iter()
                .chain(behind)
                .any(|one| one.anomaly == anomaly.as_str())
        };
        let is_lasting = Anomaly::is_among(&occurrence.anomaly, &LASTING_OUTAGE)
            && LASTING_OUTAGE.iter().all(shows)
            || occurrence.violations.iter().any(|one| one.is_fatal);
        match (occurrence.is_timing_related() && !is_lasting, host) {
            (false, _) => true,
            (true, Some(_)) => is_shown(host) || is_shown(None),
            (true, None) => self
                .0
                .iter()
                .any(|(known, _)| **known == occurrence.signature),
        }
    }
}

/// The number of trials on each store, excluding those that host load may have affected.
pub type TrialsByStore = BTreeMap<String, usize>;

pub fn by_store<'a>(trials: impl Iterator<Item = &'a TrialRecord>) -> TrialsByStore {
    let mut all = TrialsByStore::new();
    for trial in trials.filter(|trial| trial.is_rated()) {
        match all.get_mut(&trial.system) {
            Some(count) => *count += 1,
            None => _ = all.insert(trial.system.clone(), 1),
        }
    }
    all
}

/// Returns the findings of all trials, most severe first. Trials that host load may have affected are skipped.
pub fn findings<'a>(trials: impl Iterator<Item = &'a TrialRecord> + Clone) -> Vec<TrackedFinding> {
    let mut found = findings_among(trials.clone(), &by_store(trials));
    distinguish_titles(found.iter_mut());
    found
}

/// Extends a title that several findings share with the words in which their signatures differ. Titles are shared by
/// the findings of different stores, and by long errors that differ only in the part that the title omits.
pub(super) fn distinguish_titles<'a>(findings: impl Iterator<Item = &'a mut TrackedFinding>) {
    let mut by_title: BTreeMap<String, Vec<&mut TrackedFinding>> = BTreeMap::new();
    for finding in findings {
        by_title
            .entry(finding.title.clone())
            .or_default()
            .push(finding);
    }
    for alike in by_title.into_values() {
        let signatures = Vec::from_iter(alike.iter().map(|one| one.signature.to_string()));
        let is_distinctive = |word: &&str| {
            signatures
                .iter()
                .any(|other| other.split(' ').all(|known| known != *word))
        };
        for (finding, signature) in alike.into_iter().zip(&signatures) {
            let words = Vec::from_iter(signature.split(' ').filter(is_distinctive)).join(" ");
            if !words.is_empty() {
                finding.title += &format!(" ({})", words.trim_end_matches([',', ':']));
            }
        }
    }
}

/// Like [`findings`], but `trials` may omit the trials without findings, because `all` provides the totals.
pub fn findings_among<'a>(
    trials: impl Iterator<Item = &'a TrialRecord> + Clone,
    all: &TrialsByStore,
) -> Vec<TrackedFinding> {
    let trials = trials.filter(|trial| !trial.occurrences.is_empty());
    let certain = ConfirmedFindings::of(trials.clone());
    let counting: Vec<&TrialRecord> = trials.filter(|trial| trial.note.counts).collect();
    let mut seen: BTreeMap<&Signature, BTreeSet<usize>> = BTreeMap::new();
    for (at, trial) in counting.iter().enumerate() {
        let counts = |one: &&FindingOccurrence| certain.has(trial, one);
        for occurrence in trial.occurrences.iter().filter(counts) {
            seen.entry(&occurrence.signature).or_default().insert(at);
        }
    }
    let mut found: Vec<TrackedFinding> = seen
        .into_iter()
        .filter_map(|(signature, shown)| tracked(signature, shown, &counting, all))
        .collect();
    found.sort_by_key(TrackedFinding::rank);
    found
}

fn tracked(
    signature: &Signature,
    shown: BTreeSet<usize>,
    counting: &[&TrialRecord],
    all: &TrialsByStore,
) -> Option<TrackedFinding> {
    let trials: Vec<&TrialRecord> = shown.into_iter().map(|at| counting[at]).collect();
    let occurrence = |trial: &&TrialRecord| {
        let mut occurrences = trial.occurrences.iter();
        occurrences.find(|one| one.signature == *signature).cloned()
    };
    let shortest = trials.iter().min_by(|one, other| {
        let by_time = one.plan_s.total_cmp(&other.plan_s);
        by_time.then(one.entries.cmp(&other.entries))
    })?;
    let occurrences: Vec<FindingOccurrence> = trials.iter().filter_map(occurrence).collect();
    let with_masked = (occurrences.iter()).flat_map(|one| one.behind.iter().chain([one]));
    let former = with_masked.flat_map(|one| one.names().skip(1).cloned());
    let consequences = occurrences.iter().flat_map(|one| one.behind.clone());
    let symptoms: BTreeMap<Signature, String> = consequences
        .map(|one| (one.signature.clone(), one.title()))
        .collect();
    let seen: BTreeSet<Circumstances> = occurrences
        .iter()
        .filter_map(FindingOccurrence::circumstances)
        .collect();
    let is_minimal = |one: &&Circumstances| {
        !seen
            .iter()
            .any(|other| other != *one && other.is_subset(one))
    };
    let first = occurrence(shortest)?;
    let of_store = all.get(&shortest.system).copied().unwrap_or_default();
    Some(TrackedFinding {
        id: signature.id(),
        signature: signature.clone(),
        former: former.collect(),
        title: first.title(),
        severity: occurrences.iter().map(FindingOccurrence::severity).min()?,
        circumstances: seen.iter().filter(is_minimal).cloned().collect(),
        damage: occurrences.iter().filter_map(Damage::of).max(),
        symptom_titles: symptoms.values().cloned().collect(),
        symptoms: symptoms.into_keys().collect(),
        common: Vec::new(),
        occurrence: first,
        rate: trials.len() as f64 / of_store.max(1) as f64,
        first: trials.iter().map(|trial| trial.started).min()?,
        last: trials.iter().map(|trial| trial.started).max()?,
        builds: trials.iter().flat_map(|one| one.builds.clone()).collect(),
        shortest: shortest.id.clone(),
        trials: trials.iter().map(|trial| trial.id.clone()).collect(),
    })
}

#[cfg(test)]
pub mod tests {
    use keyquake_findings::ViolationGroup;
    use keyquake_judge::Verdict;

    use super::*;

    /// Returns a violated trial with one finding for each name in `found`.
    pub fn trial(id: &str, found: &[&str]) -> TrialRecord {
        let occurrence = |name: &&str| FindingOccurrence {
            signature: signature(name),
            invariant: "AVAIL".to_owned(),
            anomaly: (*name).to_owned(),
            explanation: format!("{name} in {id}"),
            former: Some(Vec::new()),
            violations: vec![ViolationGroup {
                kind: (*name).to_owned(),
                circumstances: Circumstances::new(),
                extent: 1,
                is_fatal: false,
                workload: None,
            }],
            ..FindingOccurrence::default()
        };
        TrialRecord {
            id: id.to_owned(),
            system: "reference".to_owned(),
            builds: vec!["6f sha256:1".to_owned()],
            verdict: Some(Verdict::Violated),
            occurrences: found.iter().map(occurrence).collect(),
            plan_s: 40.0,
            entries: 3,
            data_bytes: Some(1 << 20),
            ..TrialRecord::default()
        }
    }

    pub fn signature(name: &str) -> Signature {
        Signature::new(name)
    }

    #[test]
    fn lists_consequences_under_their_cause() {
        let mut both = trial("1", &["lost"]);
        both.occurrences[0].behind = trial("1", &["stale"]).occurrences;
        let found = findings([both, trial("2", &["lost", "other"])].iter());
        let names: Vec<(&str, usize)> = (found.iter())
            .map(|one| (&*one.occurrence.anomaly, one.trials.len()))
            .collect();
        assert_eq!(names, [("lost", 2), ("other", 1)]);
        assert_eq!(found[0].symptoms, [signature("stale")]);
    }

    #[test]
    fn timing_finding_counts_once_seen_in_isolation() {
        let wide = |id: &str| {
            let mut trial = trial(id, &["slower"]);
            trial.note.parallel = 4;
            trial
        };
        assert!(findings([wide("1"), wide("2")].iter()).is_empty());
        let found = findings([wide("1"), trial("2", &["slower"])].iter());
        assert_eq!(found[0].trials, ["1", "2"]);
    }

    #[test]
    fn outage_that_never_ended_counts_on_a_busy_host() {
        let count = |found: &[&str]| {
            let mut trial = trial("1", found);
            trial.note.parallel = 4;
            findings([trial].iter()).len()
        };
        assert_eq!(count(&["unavailable", "member-unserved", "slower"]), 2);
        assert_eq!(count(&["unavailable", "slower"]), 0);
    }

    #[test]
    fn slow_host_does_not_confirm_finding_on_faster_host() {
        let on = |id: &str, parallel: u32, host: &str| {
            let mut trial = trial(id, &["slower"]);
            trial.note.parallel = parallel;
            trial.machine = Some(host.to_owned());
            trial
        };
        let found = findings([on("1", 4, "fast"), on("2", 1, "slow")].iter());
        assert_eq!(found[0].trials, ["2"]);
        let found = findings([on("1", 4, "fast"), on("2", 1, "fast")].iter());
        assert_eq!(found[0].trials, ["1", "2"]);
    }

    #[test]
    fn uncounted_trial_has_no_findings() {
        let mut busy = trial("1", &["slow"]);
        busy.note.counts = false;
        assert!(findings([busy].iter()).is_empty());
    }

    #[test]
    fn two_findings_never_share_a_title() {
        let mut both = trial("1", &["ends: apply failed", "ends: replay failed"]);
        for one in &mut both.occurrences {
            one.title = "Node fails".to_owned();
        }
        let titles = BTreeSet::from_iter(findings([both].iter()).into_iter().map(|one| one.title));
        assert_eq!(
            Vec::from_iter(titles),
            ["Node fails (apply)", "Node fails (replay)"]
        );
    }
}
