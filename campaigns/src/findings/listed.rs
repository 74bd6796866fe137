//! Findings as the summaries, the pages and `keyquake findings` list them.

use std::collections::{BTreeMap, HashSet};

use jiff::Timestamp;
use keyquake_findings::Signature;
use keyquake_trials::clock;
use serde::Serialize;

use super::aggregate::AssessedFinding;
use super::groups::{FindingGroup, groups};
use super::known::{KnownFinding, KnownFindings};
use super::origin::{BuildComparison, BuildComparisons, FindingOrigin};
use super::totals::TrialSet;
use super::tracked::TrackedFinding;

/// The campaign for which findings are listed.
#[derive(Default)]
pub struct CampaignScope<'a> {
    /// `None` if there is no campaign, in which case no finding is new.
    pub began: Option<Timestamp>,
    pub trials: TrialSet<'a>,
    /// The trials of the previous campaign.
    pub previous: TrialSet<'a>,
    pub comparisons: BuildComparisons,
}

/// The accepted or the open occurrences of a finding.
#[derive(Debug, Serialize)]
pub struct ListedFinding {
    #[serde(flatten)]
    pub finding: TrackedFinding,
    /// Whether no earlier campaign has shown the finding. Gates and single runs don't count, because they notify nobody.
    pub is_new: bool,
    /// The number of trials in this campaign that show the finding.
    pub tonight: usize,
    /// The same for the previous campaign, whether or not those occurrences are accepted.
    #[serde(skip)]
    pub previously: usize,
    /// The number of trials that could have shown the finding, in this campaign and in the previous one.
    #[serde(skip)]
    pub could_show: [usize; 2],
    pub accepted: Option<KnownFinding>,
    /// Whether the entry in `accepted` has expired.
    pub is_over: bool,
    /// Why the finding is open although the known-findings file lists it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reopened: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<FindingGroup>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<BuildComparison>,
}

impl ListedFinding {
    pub fn is_open(&self) -> bool {
        self.accepted.is_none() || self.is_over
    }

    pub fn is_regression(&self) -> bool {
        self.comparison
            .as_ref()
            .is_some_and(|one| one.result == FindingOrigin::Regression)
    }

    pub fn is_first_seen(&self) -> bool {
        self.is_new && self.reopened.is_none()
    }

    /// Describes whether the finding is accepted, reopened or first seen, and how the previous build compares.
    pub fn status(&self) -> String {
        let state = match (&self.accepted, &self.reopened) {
            (_, Some(reason)) => Some(format!("reopened: {reason}")),
            (Some(entry), None) => Some(format!("accepted: {}", entry.reason())),
            (None, None) => (self.is_new && !self.is_regression()).then(|| "first seen".to_owned()),
        };
        let comparison = self.comparison.as_ref().map(ToString::to_string);
        Vec::from_iter(state.into_iter().chain(comparison)).join("; ")
    }
}

/// Orders findings for display: first the regressions, then the other new ones, each by severity.
pub fn list(
    found: Vec<AssessedFinding<'_>>,
    known: &KnownFindings,
    scope: &CampaignScope<'_>,
) -> Vec<ListedFinding> {
    let today = clock::local().date();
    let (current, previous) = (&scope.trials, &scope.previous);
    let count = |finding: &TrackedFinding, set: &TrialSet<'_>| {
        finding
            .trials
            .iter()
            .filter(|id| set.ids.contains(id.as_str()))
            .count()
    };
    let mut previously: BTreeMap<Signature, usize> = BTreeMap::new();
    for (finding, _) in &found {
        *previously.entry(finding.signature.clone()).or_default() += count(finding, previous);
    }
    let all = found.into_iter().map(|(finding, entry)| {
        let is_over = entry.is_some_and(|entry| entry.is_over(today));
        let (tonight, previously) = (count(&finding, current), previously[&finding.signature]);
        ListedFinding {
            is_new: scope
                .began
                .zip(finding.first_in_campaign)
                .is_some_and(|(began, first)| first >= began),
            tonight,
            previously,
            could_show: [(current, tonight), (previous, previously)]
                .map(|(set, shown)| set.could_show(&finding.needs).max(shown)),
            accepted: entry.cloned(),
            is_over,
            reopened: match entry {
                Some(entry) => is_over.then(|| format!("acceptance expired ({})", entry.reason())),
                None => known.reopening(&finding),
            },
            group: None,
            comparison: scope
                .comparisons
                .get(&finding.id)
                .filter(|_| entry.is_none() || is_over)
                .cloned(),
            finding,
        }
    });
    // A regression cannot have the cause of an old finding, however similar they look.
    let mut parts: [Vec<ListedFinding>; 2] = all.partition(ListedFinding::is_regression).into();
    for part in parts.iter_mut().filter(|part| !part.is_empty()) {
        let assigned = groups(&Vec::from_iter(part.iter().map(|one| &one.finding)));
        for (one, group) in part.iter_mut().zip(assigned) {
            one.group = group;
        }
        part.sort_by_key(|one| !one.is_new);
    }
    parts.into_iter().flatten().collect()
}

/// Omits the accepted occurrences of the findings that also have open ones, so that their IDs appear once.
pub fn without_duplicates<'a>(
    all: impl Iterator<Item = &'a ListedFinding> + Clone,
) -> Vec<&'a ListedFinding> {
    let open: HashSet<_> = all
        .clone()
        .filter(|one| one.is_open())
        .map(|one| &one.finding.signature)
        .collect();
    all.filter(|one| one.is_open() || !open.contains(&one.finding.signature))
        .collect()
}

/// The members of a group that appear in one list, or a single finding.
pub struct ListedGroup<'a> {
    pub members: Vec<&'a ListedFinding>,
}

impl<'a> ListedGroup<'a> {
    /// Collects the members of each group at the position of its first member.
    pub fn all(findings: impl IntoIterator<Item = &'a ListedFinding>) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for one in findings {
            match all
                .iter_mut()
                .find(|known| one.group.is_some() && known.members[0].group == one.group)
            {
                Some(known) => known.members.push(one),
                None => all.push(ListedGroup { members: vec![one] }),
            }
        }
        all
    }

    /// Returns the line above the members. A single member has one if the others are in another list.
    pub fn heading(&self) -> Option<String> {
        let group = self.members[0].group.as_ref()?;
        Some(format!("Probable cause: {}", group.cause))
    }

    /// Returns the members with their labels for a text table, in which a branch marks them as part of the group.
    pub fn labelled(&self) -> impl Iterator<Item = (String, &'a ListedFinding)> {
        self.members.iter().enumerate().map(|(at, one)| {
            let branch = match one.group {
                None => "",
                Some(_) if at + 1 == self.members.len() => "└ ",
                Some(_) => "├ ",
            };
            (format!("{branch}{}", one.finding.id), *one)
        })
    }
}

#[cfg(test)]
mod tests {
    use keyquake_findings::Circumstance;
    use keyquake_trials::TrialOrigin;

    use super::super::aggregate::tests::findings;
    use super::super::tracked::tests::{signature, trial};
    use super::*;

    #[test]
    fn a_reopened_finding_is_listed_once_with_its_reason_and_occurrence() {
        let (mut old, new) = (trial("1", &["stale"]), trial("2", &["stale"]));
        old.occurrences[0].violations[0].circumstances = [Circumstance::DuringFault].into();
        let known = KnownFindings {
            findings: KnownFinding::of(&findings([&old].into_iter())[0], "issue 1", None),
            ..KnownFindings::default()
        };
        let scope = CampaignScope {
            began: Some(new.started),
            trials: TrialSet::of(&[&new]),
            previous: TrialSet::of(&[&old]),
            ..CampaignScope::default()
        };
        let all = list(known.findings([&old, &new].into_iter()), &known, &scope);
        let [one] = without_duplicates(all.iter())[..] else {
            panic!("{all:?}");
        };
        assert_eq!(
            one.status(),
            "reopened: accepted only during a fault; now seen without one"
        );
        assert_eq!(
            (one.tonight, one.previously, &*one.finding.shortest),
            (1, 1, "2")
        );
    }

    #[test]
    fn a_finding_is_new_until_a_campaign_has_shown_it() {
        let is_new = |origin| {
            let (mut old, mut new, known) = (
                trial("1", &["lost"]),
                trial("2", &["lost"]),
                KnownFindings::default(),
            );
            (old.note.origin, new.started) = (origin, Timestamp::MAX);
            let scope = CampaignScope {
                began: Some(new.started),
                ..CampaignScope::default()
            };
            list(known.findings([&old, &new].into_iter()), &known, &scope)[0].is_new
        };
        assert_eq!(
            [TrialOrigin::Gate, TrialOrigin::User, TrialOrigin::Campaign].map(is_new),
            [true, true, false]
        );
    }

    #[test]
    fn a_regression_is_first_and_joins_no_old_group() {
        let (trial, known) = (
            trial("1", &["lost-append", "lost-update", "G1c"]),
            KnownFindings::default(),
        );
        let regression = BuildComparison {
            result: FindingOrigin::Regression,
            ..BuildComparison::default()
        };
        let scope = CampaignScope {
            comparisons: [(signature("G1c").id(), regression)].into(),
            ..CampaignScope::default()
        };
        let all = list(known.findings([&trial].into_iter()), &known, &scope);
        assert_eq!(
            Vec::from_iter(ListedGroup::all(&all).iter().map(|one| one.members.len())),
            [1, 2]
        );
    }
}
