//! Findings as the summaries, the pages and `keyquake findings` list them.

use std::collections::{BTreeMap, HashSet};

use jiff::Timestamp;
use keyquake_findings::Signature;
use keyquake_trials::clock;
use serde::Serialize;

use super::catch_up::ResultsLedger;
use super::groups::{FindingGroup, groups};
use super::investigation::{Investigation, Investigations, Reproducer};
use super::known::{KnownFinding, KnownFindings};
use super::origin::{BuildComparison, BuildComparisons, FindingOrigin};
use super::totals::{TrialRow, TrialSet};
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
#[derive(Clone, Debug, Serialize)]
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
    pub investigation: Investigation,
    /// Whether this campaign has proven a fix.
    #[serde(skip)]
    pub is_newly_fixed: bool,
}

/// The lists into which findings are divided, in the order of display.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingList {
    Regressions,
    New,
    Fixed,
    Open,
    Accepted,
    FixedEarlier,
}

impl FindingList {
    pub const ALL: [FindingList; 6] = [
        Self::Regressions,
        Self::New,
        Self::Fixed,
        Self::Open,
        Self::Accepted,
        Self::FixedEarlier,
    ];

    pub fn title(self) -> &'static str {
        match self {
            Self::Regressions => "Regressions",
            Self::New => "New findings",
            Self::Fixed => "Fixed",
            Self::Open => "Open findings",
            Self::Accepted => "Known findings",
            Self::FixedEarlier => "Fixed earlier",
        }
    }

    /// Returns those of the findings that are in this list.
    pub fn select<'a>(self, all: &[&'a ListedFinding]) -> Vec<&'a ListedFinding> {
        Vec::from_iter(all.iter().copied().filter(|one| one.list() == self))
    }
}

impl ListedFinding {
    pub fn is_open(&self) -> bool {
        self.accepted.is_none() || self.is_over
    }

    pub fn is_regression(&self) -> bool {
        self.is_open() && self.investigation.undone_fix().is_some()
            || (self.comparison.as_ref()).is_some_and(|one| one.result == FindingOrigin::Regression)
    }

    /// A fixed finding is still open where another release of the campaign shows it.
    pub fn is_fixed(&self) -> bool {
        self.investigation.is_fixed() && self.tonight == 0
    }

    pub fn list(&self) -> FindingList {
        match () {
            () if self.is_fixed() && self.is_newly_fixed => FindingList::Fixed,
            () if self.is_fixed() => FindingList::FixedEarlier,
            () if self.is_regression() => FindingList::Regressions,
            () if !self.is_open() => FindingList::Accepted,
            () if self.is_new => FindingList::New,
            () => FindingList::Open,
        }
    }

    /// Returns the best reproducer.
    pub fn reproducer(&self) -> Option<&Reproducer> {
        self.investigation.reproducers.first()
    }

    pub fn is_first_seen(&self) -> bool {
        self.is_new && self.reopened.is_none() && self.investigation.fix.is_none()
    }

    /// Describes whether the finding is accepted, reopened or first seen, whether it is fixed, and how the previous
    /// build compares.
    pub fn status(&self) -> String {
        let state = match (&self.accepted, &self.reopened) {
            _ if self.is_fixed() => None,
            (_, Some(reason)) => Some(format!("reopened: {reason}")),
            (Some(entry), None) => Some(format!("accepted: {}", entry.reason())),
            (None, None) => {
                (self.is_first_seen() && !self.is_regression()).then(|| "first seen".to_owned())
            }
        };
        let comparison = self.comparison.as_ref().map(ToString::to_string);
        let parts = [state, self.investigation.status(), comparison];
        Vec::from_iter(parts.into_iter().flatten()).join("; ")
    }
}

/// Returns the findings of the trials that `includes` selects, by [`FindingList`] and then by rank.
pub fn list(
    ledger: &ResultsLedger,
    includes: &dyn Fn(&TrialRow) -> bool,
    known: &KnownFindings,
    scope: &CampaignScope<'_>,
) -> Vec<ListedFinding> {
    let mut stores = BTreeMap::new();
    for system in ledger.totals().cohorts.iter().map(|one| &one.key.system) {
        (stores.entry(system))
            .or_insert_with(|| Investigations::of_results(&ledger.results, system).all);
    }
    let known = &mut known.clone();
    known.findings.retain(|entry| {
        let mut own = stores.values().filter_map(|all| all.get(&entry.id));
        !own.any(|one| one.outdates(entry))
    });
    let found = ledger.findings(known, includes);
    let is_recent = |time: Option<Timestamp>| {
        scope
            .began
            .zip(time)
            .is_some_and(|(began, time)| time >= began)
    };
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
        let investigation = stores[&finding.system]
            .get(&finding.id)
            .cloned()
            .unwrap_or_default();
        let fix = investigation.fix.as_ref();
        let returned = fix.and_then(|fix| Some(fix.returned.as_ref()?.1));
        ListedFinding {
            is_new: is_recent(finding.first_in_campaign) || is_recent(returned),
            is_newly_fixed: is_recent(fix.map(|fix| fix.at)),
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
            investigation,
            finding,
        }
    });
    // A regression cannot have the cause of an old finding, and an open finding not that of a fixed one.
    let mut parts: BTreeMap<_, Vec<ListedFinding>> = BTreeMap::new();
    for one in all {
        parts
            .entry((one.is_regression(), one.is_fixed()))
            .or_default()
            .push(one);
    }
    for part in parts.values_mut() {
        let members = part
            .iter()
            .map(|one| (&one.finding, &one.investigation.reproducers[..]));
        let assigned = groups(&Vec::from_iter(members), &known.duplicates);
        for (one, group) in part.iter_mut().zip(assigned) {
            one.group = group;
        }
    }
    let mut all = Vec::from_iter(parts.into_values().flatten());
    all.sort_by_cached_key(|one| (one.list(), one.finding.rank()));
    all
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
        Some(format!("Group of {}: {}", group.id, group.cause))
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
    use keyquake_trials::{TrialOrigin, TrialRecord};

    use super::super::aggregate::tests::findings;
    use super::super::known::Duplicate;
    use super::super::tracked::tests::{signature, trial};
    use super::*;

    fn listed(
        trials: &[&TrialRecord],
        known: &KnownFindings,
        scope: &CampaignScope<'_>,
    ) -> Vec<ListedFinding> {
        let mut ledger = ResultsLedger::load("none".as_ref());
        trials
            .iter()
            .for_each(|trial| ledger.totals_mut().add(trial));
        list(&ledger, &|_| true, known, scope)
    }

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
        let all = listed(&[&old, &new], &known, &scope);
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
            listed(&[&old, &new], &known, &scope)[0].is_new
        };
        assert_eq!(
            [TrialOrigin::Gate, TrialOrigin::User, TrialOrigin::Campaign].map(is_new),
            [true, true, false]
        );
    }

    #[test]
    fn a_regression_is_first_and_joins_no_old_group() {
        let trial = trial("1", &["lost-append", "lost-update", "G1c"]);
        let duplicate = |name| Duplicate {
            id: signature(name).id(),
            of: signature("lost-append").id(),
        };
        let known = KnownFindings {
            duplicates: ["lost-update", "G1c"].map(duplicate).into(),
            ..KnownFindings::default()
        };
        let regression = BuildComparison {
            result: FindingOrigin::Regression,
            ..BuildComparison::default()
        };
        let scope = CampaignScope {
            comparisons: [(signature("G1c").id(), regression)].into(),
            ..CampaignScope::default()
        };
        let all = listed(&[&trial], &known, &scope);
        assert_eq!(
            Vec::from_iter(ListedGroup::all(&all).iter().map(|one| one.members.len())),
            [1, 2]
        );
    }
}
