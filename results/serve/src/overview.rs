//! The findings with their history across campaigns, derived from the totals in the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use jiff::Timestamp;
use keyquake_campaigns::campaign::history::{self, CampaignHead, StoredCampaign};
use keyquake_campaigns::campaign::page::tested;
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::findings::known::KnownFindings;
use keyquake_campaigns::findings::listed::{CampaignScope, ListedFinding, list};
use keyquake_campaigns::findings::totals::{Cohort, TrialTotals};
use keyquake_results::RunDir;
use keyquake_runner::with_causes;

/// Data aggregated across runs, for use by the pages.
#[derive(Default)]
pub struct Overview {
    pub latest: Option<StoredCampaign>,
    /// A sentence that names the store and the builds of the latest campaign, if it has any trials.
    pub tested: Option<String>,
    /// Whether the campaign before the latest one had any trials.
    pub has_previous: bool,
    /// The findings, in the order in which they are listed.
    pub findings: Vec<FindingHistory>,
    /// The IDs of the stored runs that have a record.
    pub stored: BTreeSet<String>,
    /// The other runs, which may be in progress.
    pub unfinished: Vec<RunDir>,
    /// The error from reading the file of accepted findings.
    pub problem: Option<String>,
}

/// A finding, with the number of trials that showed it and the number that could have.
pub struct FindingHistory {
    pub listed: ListedFinding,
    /// The counts of each campaign with its start, newest first.
    pub campaigns: Vec<(Timestamp, (usize, usize))>,
    pub releases: BTreeMap<String, (usize, usize)>,
}

impl FindingHistory {
    pub fn id(&self) -> &str {
        &self.listed.finding.id
    }

    /// `positions` has the index in `campaigns` of each cohort.
    fn of(
        listed: ListedFinding,
        totals: &TrialTotals,
        campaigns: &[CampaignHead],
        positions: &[Option<usize>],
    ) -> Self {
        let mut shown = vec![0; totals.cohorts.len()];
        for row in listed
            .finding
            .trials
            .iter()
            .filter_map(|id| totals.rows.get(id))
        {
            shown[row.cohort] += 1;
        }
        let mut campaigns = Vec::from_iter(campaigns.iter().map(|one| (one.began, (0, 0))));
        let mut releases: BTreeMap<String, (usize, usize)> = BTreeMap::new();
        let cohorts = totals.cohorts.iter().zip(shown).zip(positions);
        for ((Cohort { key, exposure }, shown), position) in
            cohorts.filter(|((one, _), _)| one.key.system == listed.finding.system)
        {
            let could_show = exposure.could_show(&listed.finding.needs).max(shown);
            let of_release = key
                .release
                .clone()
                .map(|release| releases.entry(release).or_default());
            for counts in of_release
                .into_iter()
                .chain(position.map(|at| &mut campaigns[at].1))
            {
                *counts = (counts.0 + shown, counts.1 + could_show);
            }
        }
        FindingHistory {
            listed,
            campaigns,
            releases,
        }
    }
}

impl Overview {
    pub fn of(ledger: &ResultsLedger, known: &Path) -> Overview {
        let (known, problem) = match KnownFindings::read(known) {
            Ok(known) => (known, None),
            Err(error) => (KnownFindings::default(), Some(with_causes(&error))),
        };
        let (campaigns, totals) = (history::read(&ledger.results), ledger.totals());
        let ids = Vec::from_iter(campaigns.iter().map(CampaignHead::id));
        let position = |one: &Cohort| {
            ids.iter()
                .position(|id| one.key.campaign.as_ref() == Some(id))
        };
        let positions = Vec::from_iter(totals.cohorts.iter().map(position));
        let scope = CampaignScope {
            began: campaigns.first().map(|one| one.began),
            trials: totals.campaign(ids.first()),
            previous: totals.campaign(ids.get(1)),
            comparisons: campaigns
                .first()
                .map(|one| one.comparisons.clone())
                .unwrap_or_default(),
        };
        let latest = totals
            .cohorts
            .iter()
            .filter(|one| one.exposure.rated > 0 && position(one) == Some(0));
        let findings = list(ledger, &|_| true, &known, &scope);
        let stored = totals.rows.iter().filter(|(_, row)| row.usage.is_some());
        Overview {
            latest: campaigns
                .first()
                .and_then(|one| one.load(&Vec::from_iter(&findings))),
            tested: latest.clone().next().map(|one| {
                tested(
                    &one.key.system,
                    latest.flat_map(|one| &one.key.builds),
                    &totals.build_names,
                )
            }),
            has_previous: scope.previous.rated() > 0,
            findings: findings
                .into_iter()
                .map(|one| FindingHistory::of(one, totals, &campaigns, &positions))
                .collect(),
            stored: stored.map(|(id, _)| id.clone()).collect(),
            unfinished: ledger
                .others
                .iter()
                .filter_map(|path| RunDir::open(path))
                .collect(),
            problem,
        }
    }
}
