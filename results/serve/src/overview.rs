//! Aggregates all runs: the findings with their history across campaigns, and the values to filter by.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use keyquake_campaigns::campaign::history::{self, StoredCampaign};
use keyquake_campaigns::campaign::page::tested;
use keyquake_campaigns::findings::known::KnownFindings;
use keyquake_campaigns::findings::listed::{CampaignScope, ListedFinding, list};
use keyquake_runner::with_causes;
use keyquake_trials::TrialRecord;

use super::facet::{Facet, FacetCounts};
use super::index::{IndexedRun, RunIndex};

/// Data aggregated across runs, for use by the pages.
#[derive(Default)]
pub struct Overview {
    /// The runs, newest first.
    pub runs: Vec<Arc<IndexedRun>>,
    /// The campaigns, newest first.
    pub campaigns: Vec<CampaignTrials>,
    /// The findings, in the order in which they are listed.
    pub findings: Vec<FindingHistory>,
    pub facets: FacetCounts,
    /// The number of runs whose findings have not been loaded yet.
    pub unread: usize,
    /// The error from reading the file of accepted findings.
    pub problem: Option<String>,
}

pub struct CampaignTrials {
    pub campaign: StoredCampaign,
    /// The number of trials, excluding those that an overloaded host may have affected. All rates count trials this way.
    pub counted: usize,
    /// A sentence that names the store and its builds, if the campaign has any trials.
    pub tested: Option<String>,
}

/// A finding, with the number of trials in which it occurred, per campaign and per release.
pub struct FindingHistory {
    pub listed: ListedFinding,
    /// The number of trials with this finding in each campaign, in the order of [`Overview::campaigns`].
    pub shown: Vec<usize>,
    /// For each release, the number of trials with this finding and the total number of trials. Trials that may have
    /// been affected by an overloaded host are excluded.
    pub releases: BTreeMap<String, (usize, usize)>,
}

impl FindingHistory {
    pub fn id(&self) -> &str {
        &self.listed.finding.id
    }
}

impl Overview {
    pub fn of(index: &RunIndex, results: &Path, known: &Path) -> Overview {
        let runs: Vec<Arc<IndexedRun>> = index.runs().rev().cloned().collect();
        let of_runs = runs.iter().filter_map(|run| run.trial.as_ref());
        let mut trials: Vec<&TrialRecord> = of_runs.chain(index.removed()).collect();
        trials.sort_by(|one, other| one.id.cmp(&other.id));
        let (known, problem) = match KnownFindings::read(known) {
            Ok(known) => (known, None),
            Err(error) => (KnownFindings::default(), Some(with_causes(&error))),
        };
        let campaigns = history::read(results);
        let trials = Trials::new(&trials, &campaigns);
        Overview {
            findings: trials.findings(&known, campaigns.first()),
            campaigns: campaigns
                .into_iter()
                .enumerate()
                .map(|(at, campaign)| CampaignTrials {
                    campaign,
                    counted: trials.counted[at],
                    tested: trials.tested[at]
                        .as_ref()
                        .map(|(system, builds)| tested(system, builds.iter().copied())),
                })
                .collect(),
            facets: facets(&runs),
            runs,
            unread: index.incomplete(),
            problem,
        }
    }

    pub fn run(&self, id: &str) -> Option<&Arc<IndexedRun>> {
        // The runs are sorted by ID in descending order, so the comparison is reversed.
        let at = self.runs.binary_search_by(|run| id.cmp(run.id()));
        at.ok().map(|at| &self.runs[at])
    }
}

fn facets(runs: &[Arc<IndexedRun>]) -> FacetCounts {
    let mut counts = FacetCounts::new();
    for facet in Facet::ALL {
        let of_facet = counts.entry(facet).or_default();
        for value in runs.iter().flat_map(|run| run.values(facet)) {
            match of_facet.get_mut(value) {
                Some(count) => *count += 1,
                None => _ = of_facet.insert(value.to_owned(), 1),
            }
        }
    }
    counts
}

/// All trials, each with the index of its campaign.
struct Trials<'a> {
    trials: &'a [&'a TrialRecord],
    by_id: HashMap<&'a str, (&'a TrialRecord, Option<usize>)>,
    /// The value of [`CampaignTrials::counted`] for each campaign.
    counted: Vec<usize>,
    /// The store and the builds of each campaign. Summaries of earlier versions do not record them.
    tested: Vec<Option<(&'a str, BTreeSet<&'a String>)>>,
}

impl<'a> Trials<'a> {
    fn new(trials: &'a [&'a TrialRecord], campaigns: &[StoredCampaign]) -> Trials<'a> {
        let mut counted = vec![0; campaigns.len()];
        let mut tested = vec![None; campaigns.len()];
        let mut by_id = HashMap::new();
        let jobs: HashMap<&str, usize> = campaigns
            .iter()
            .enumerate()
            .filter_map(|(at, one)| Some((one.job.as_deref()?, at)))
            .collect();
        for trial in trials {
            let part = trial.note.part.as_ref();
            let job = part.and_then(|part| jobs.get(part.job.as_str()).copied());
            let campaign = job.or_else(|| campaigns.iter().position(|one| one.contains(trial)));
            if let Some(campaign) = campaign.filter(|_| trial.is_rated()) {
                counted[campaign] += 1;
                let (_, builds) = tested[campaign].get_or_insert((&*trial.system, BTreeSet::new()));
                builds.extend(&trial.builds);
            }
            by_id.insert(trial.id.as_str(), (*trial, campaign));
        }
        Trials {
            trials,
            by_id,
            counted,
            tested,
        }
    }

    fn findings(
        &self,
        known: &KnownFindings,
        latest: Option<&StoredCampaign>,
    ) -> Vec<FindingHistory> {
        let all = self.releases(self.trials.iter().copied());
        let [trials, previous] = [0, 1].map(|at| {
            Vec::from_iter(
                self.by_id
                    .values()
                    .filter(|(_, campaign)| *campaign == Some(at))
                    .map(|(trial, _)| *trial),
            )
        });
        let scope = CampaignScope {
            began: latest.map(|one| one.started),
            trials: &trials,
            previous: &previous,
            comparisons: latest
                .map(|one| one.comparisons.clone())
                .unwrap_or_default(),
        };
        let found = list(self.trials, known, &scope);
        let history = |listed: ListedFinding| {
            let finding = listed.finding;
            let of_it: Vec<_> = finding
                .trials
                .iter()
                .filter_map(|id| self.by_id.get(id.as_str()))
                .collect();
            let mut shown = vec![0; self.counted.len()];
            for campaign in of_it.iter().filter_map(|(_, campaign)| *campaign) {
                shown[campaign] += 1;
            }
            let releases = self.releases(of_it.iter().map(|(trial, _)| *trial));
            let of_all = |release: String, count| {
                let all = all.get(&release).copied().unwrap_or(count);
                (release, (count, all))
            };
            let releases = releases.into_iter();
            FindingHistory {
                releases: releases
                    .map(|(release, count)| of_all(release, count))
                    .collect(),
                listed: ListedFinding {
                    finding: finding.with_common(self.trials.iter().copied()),
                    ..listed
                },
                shown,
            }
        };
        found.into_iter().map(history).collect()
    }

    /// Counts the trials by the release of their cluster, skipping those that may have been affected by an overloaded
    /// host.
    fn releases<'t>(
        &self,
        trials: impl Iterator<Item = &'t TrialRecord>,
    ) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for trial in trials.filter(|trial| trial.is_rated()) {
            if let Some(release) = trial.features.release() {
                *counts.entry(release.to_owned()).or_default() += 1;
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use keyquake_judge::Verdict;

    use super::*;

    #[test]
    fn a_campaign_names_its_build_and_counts_trials_like_a_release() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("campaigns")).unwrap();
        std::fs::write(dir.path().join("campaigns/19700101T000000Z.md"), "valid").unwrap();
        let records = [Verdict::Violated, Verdict::Inconclusive].map(|verdict| TrialRecord {
            system: "etcd".to_owned(),
            builds: vec!["3.6 sha256:0123456789abcdef".to_owned()],
            verdict: Some(verdict),
            features: ["release 3.6"].into_iter().collect(),
            ..TrialRecord::default()
        });
        let all = records.each_ref();
        let trials = Trials::new(&all, &history::read(dir.path()));
        assert_eq!(
            (trials.counted[0], trials.releases(records.iter())["3.6"]),
            (2, 2)
        );
        let (system, builds) = trials.tested[0].clone().unwrap();
        assert_eq!(
            tested(system, builds),
            "Store: etcd, build sha256:0123456789ab (3.6)"
        );
    }
}
