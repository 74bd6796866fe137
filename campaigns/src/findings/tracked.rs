//! A finding over many trials. A root cause and the violations that follow from it (its consequences) form
//! one finding.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use keyquake_findings::{Circumstances, FindingOccurrence, Severity, Signature};
use keyquake_trials::{Features, TrialRecord};
use serde::Serialize;

use super::blocking::Blocked;
use super::damage::Damage;
use super::exposure::Prerequisites;
use super::kinds::OccurrenceKind;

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
    /// The signatures of the finding's consequences, which are the other violations that it causes.
    pub symptoms: Vec<Signature>,
    /// The titles of the finding's consequences, in the order of `symptoms`.
    #[serde(skip)]
    pub symptom_titles: Vec<String>,
    /// The store under test.
    #[serde(skip)]
    pub system: String,
    /// The plan features that all of the finding's trials have.
    #[serde(skip)]
    pub features: Features,
    /// Those of `features` that most other trials lack.
    #[serde(skip)]
    pub common: Vec<&'static str>,
    #[serde(skip)]
    pub needs: Prerequisites,
    /// The ways in which the finding has occurred, most frequent first.
    pub kinds: Vec<OccurrenceKind>,
    pub blocks: Blocked,
    /// The finding as it occurred in the trial with the shortest plan.
    #[serde(rename = "sighting")]
    pub occurrence: FindingOccurrence,
    /// Whether `occurrence` is still a similar one from another trial, because the ledger has only one per class.
    #[serde(skip)]
    pub(super) is_substitute: bool,
    /// The IDs of the trials that show the finding, oldest first. The summary of a campaign lists only its own.
    pub trials: Vec<String>,
    /// The number of all trials that show the finding.
    pub count: usize,
    /// The fraction of trials that show the finding, among those that could have on the builds that have it.
    pub rate: f64,
    pub first: Timestamp,
    /// The start of the first trial of a campaign that shows the finding.
    #[serde(skip)]
    pub first_in_campaign: Option<Timestamp>,
    pub last: Timestamp,
    /// The releases and builds that show the finding.
    pub builds: BTreeSet<String>,
    /// See [`TrialRecord::build_names`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub build_names: BTreeMap<String, String>,
    /// The ID of the trial with the shortest plan, among those of which the most files are left.
    pub shortest: String,
}

impl TrackedFinding {
    /// Returns the key by which lists are sorted. Data loss and exposure come first, and then the findings that keep
    /// other bugs from being found.
    pub fn rank(&self) -> (u8, Severity, Reverse<(usize, usize)>, String) {
        let blocked = self.blocks.total();
        let tier = if self.severity.is_critical() {
            0
        } else {
            1 + u8::from(blocked == 0)
        };
        (
            tier,
            self.severity,
            Reverse((blocked, self.count)),
            self.id.clone(),
        )
    }

    /// Returns each build that shows the finding, as release, digest and name.
    pub fn named_builds(&self) -> impl Iterator<Item = String> {
        self.builds.iter().map(|build| {
            let name = (build.split_once(' ')).and_then(|(_, digest)| self.build_names.get(digest));
            name.map_or_else(|| build.clone(), |name| format!("{build} ({name})"))
        })
    }

    /// Describes the circumstances common to all occurrences of the finding, if there are any.
    pub fn only_seen(&self) -> Option<String> {
        describe(self.circumstances.iter())
    }

    /// Replaces the occurrence with that in `trial`, which must be the shortest trial.
    pub(super) fn load_occurrence(&mut self, trial: &TrialRecord) {
        let all = trial
            .occurrences
            .iter()
            .chain(trial.occurrences.iter().flat_map(|one| &one.behind));
        if let Some(own) = all.into_iter().find(|one| one.signature == self.signature) {
            self.occurrence.clone_from(own);
        }
    }

    /// Returns a sentence that lists the common features, if there are any.
    pub fn in_common(&self) -> Option<String> {
        let features =
            Vec::from_iter(self.common.iter().map(|feature| format!("`{feature}`"))).join(", ");
        (!features.is_empty()).then(|| {
            format!(
                "All {} affected trials have these plan features: {features}",
                self.count
            )
        })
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

#[cfg(test)]
pub mod tests {
    use keyquake_findings::EarlierIds;
    use keyquake_judge::Verdict;
    use serde_json::json;

    use super::*;

    pub fn earlier(json: serde_json::Value) -> EarlierIds {
        serde_json::from_value(json).unwrap()
    }

    /// Returns a violated trial with one finding for each name in `found`.
    pub fn trial(id: &str, found: &[&str]) -> TrialRecord {
        // The title and the severity are derived from the anomaly.
        let occurrence = |name: &&str| {
            let json = json!({
                "signature": name, "invariant": "AVAIL", "anomaly": name, "explanation": format!("{name} in {id}"),
                "violations": [{"kind": name, "extent": 1}],
            });
            serde_json::from_value(json).unwrap()
        };
        TrialRecord {
            id: id.to_owned(),
            system: "reference".to_owned(),
            builds: vec!["6f sha256:1".to_owned()],
            verdict: Some(Verdict::Violated),
            occurrences: found.iter().map(occurrence).collect(),
            plan_s: 40.0,
            entries: 3,
            ..TrialRecord::default()
        }
    }

    pub fn signature(name: &str) -> Signature {
        Signature::new(name)
    }
}
