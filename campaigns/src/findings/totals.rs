//! The content of the ledger: totals that grow with each trial, and one short row per trial.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use jiff::Timestamp;
use keyquake_findings::{FindingOccurrence, Signature, stable_hash};
use keyquake_judge::Verdict;
use keyquake_trials::situation_totals::SituationTotals;
use keyquake_trials::{Coverage, TrialOrigin, TrialRecord};
use serde::{Deserialize, Serialize};

use super::class::{OccurrenceClasses, PlanSize, Sighting, needs_isolation};
use super::exposure::{Exposure, Prerequisites, increment};
use super::usage::RunUsage;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TrialTotals {
    /// The trials by ID, which sorts them by time.
    pub rows: BTreeMap<String, TrialRow>,
    pub classes: OccurrenceClasses,
    pub cohorts: Vec<Cohort>,
    stores: BTreeMap<String, StoreTotals>,
    /// The hardware on which each finding has occurred in a trial that ran in isolation.
    confirmed: BTreeMap<Signature, BTreeSet<Option<String>>>,
    /// The IDs of the trials that were repeated in isolation.
    pub repeated: BTreeSet<String>,
    /// See [`TrialRecord::build_names`].
    pub build_names: BTreeMap<String, String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct TrialRow {
    pub started: Timestamp,
    /// The index in [`TrialTotals::cohorts`].
    pub cohort: usize,
    pub verdict: Option<Verdict>,
    /// Whether host load is ruled out as the only explanation of the result.
    pub counts: bool,
    /// See [`keyquake_trials::TrialNote::reproduces`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reproduces: Option<String>,
    pub parallel: u32,
    pub plan: PlanSize,
    pub sightings: Vec<Sighting>,
    /// Changes if the record changes in a way that affects the totals.
    pub fingerprint: u64,
    /// `None` if the results directory does not have the run.
    pub usage: Option<RunUsage>,
}

/// The trials of one campaign on one build and one kind of host.
#[derive(Clone, Serialize, Deserialize)]
pub struct Cohort {
    pub key: CohortKey,
    pub exposure: Exposure,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CohortKey {
    pub campaign: Option<CampaignId>,
    pub origin: TrialOrigin,
    pub system: String,
    pub release: Option<String>,
    pub builds: Vec<String>,
    pub machine: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CampaignId {
    Began(Timestamp),
    /// All shards of a job.
    Job(String),
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StoreTotals {
    /// The number of trials that count toward rates, in total and by plan feature.
    pub rated: usize,
    pub features: BTreeMap<String, usize>,
    /// What each finding has disrupted, by ID.
    pub disrupted: BTreeMap<String, DisruptedTrials>,
    pub coverage: Coverage,
    pub situations: SituationTotals,
}

/// The trials that one finding has disrupted, and the gate plans among them.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct DisruptedTrials {
    pub trials: usize,
    pub gate_plans: BTreeSet<String>,
}

/// Some trials, such as those of one campaign.
#[derive(Default)]
pub struct TrialSet<'a> {
    pub ids: HashSet<&'a str>,
    exposures: Vec<Exposure>,
}

impl TrialTotals {
    pub fn of<'a>(trials: impl IntoIterator<Item = &'a TrialRecord>) -> TrialTotals {
        let mut totals = TrialTotals::default();
        trials.into_iter().for_each(|trial| totals.add(trial));
        totals
    }

    /// Adds a trial, unless it has been added before.
    pub fn add(&mut self, trial: &TrialRecord) {
        if self.rows.contains_key(&trial.id) {
            return;
        }
        let is_counted = self.is_counted(trial);
        let store = self.stores.entry(trial.system.clone()).or_default();
        if !is_counted {
            store.coverage.add(trial);
            store.situations.add(trial);
        }
        for id in (trial.disruptions.keys()).filter(|_| trial.note.counts && !is_counted) {
            let disrupted = store.disrupted.entry(id.clone()).or_default();
            let is_of_gate = trial.note.origin == TrialOrigin::Gate;
            disrupted.trials += 1;
            (disrupted.gate_plans).extend(trial.note.plan.clone().filter(|_| is_of_gate));
        }
        self.build_names.extend(trial.build_names.clone());
        if trial.is_rated() {
            store.rated += 1;
            trial
                .features
                .iter()
                .for_each(|label| increment(&mut store.features, label));
        }
        for one in trial
            .occurrences
            .iter()
            .filter(|_| trial.note.parallel == 1)
        {
            self.confirmed
                .entry(one.signature.clone())
                .or_default()
                .insert(trial.machine.clone());
        }
        self.repeated.extend(trial.note.repeats.clone());
        let row = TrialRow {
            started: trial.started,
            cohort: self.add_to_cohort(trial),
            verdict: trial.verdict,
            counts: trial.note.counts,
            reproduces: trial.note.reproduces.clone(),
            parallel: trial.note.parallel,
            plan: PlanSize::of(trial),
            sightings: trial
                .occurrences
                .iter()
                .map(|one| self.classes.add(one, trial))
                .collect(),
            fingerprint: fingerprint(trial),
            usage: None,
        };
        self.rows.insert(trial.id.clone(), row);
    }

    fn add_to_cohort(&mut self, trial: &TrialRecord) -> usize {
        let job = trial
            .note
            .part
            .as_ref()
            .map(|part| CampaignId::Job(part.job.clone()));
        let key = CohortKey {
            campaign: job.or(trial.note.campaign.map(CampaignId::Began)),
            origin: trial.note.origin,
            system: trial.system.clone(),
            release: trial.features.release().map(str::to_owned),
            builds: trial.builds.clone(),
            machine: trial.machine.clone(),
        };
        let index = self
            .cohorts
            .iter()
            .rposition(|one| one.key == key)
            .unwrap_or_else(|| {
                self.cohorts.push(Cohort {
                    key,
                    exposure: Exposure::default(),
                });
                self.cohorts.len() - 1
            });
        self.cohorts[index].exposure.add(trial);
        index
    }

    pub fn key(&self, row: &TrialRow) -> &CohortKey {
        &self.cohorts[row.cohort].key
    }

    pub fn store(&self, system: &str) -> Option<&StoreTotals> {
        self.stores.get(system)
    }

    pub fn coverage(&self, system: &str) -> Coverage {
        self.store(system)
            .map(|store| store.coverage.clone())
            .unwrap_or_default()
    }

    /// Returns whether `trial` repeats a trial that is already included in the results.
    pub fn is_counted(&self, trial: &TrialRecord) -> bool {
        let original = trial.note.repeats.as_ref().and_then(|id| self.rows.get(id));
        original.is_some_and(|row| row.counts)
    }

    pub fn shows(&self, row: &TrialRow, signature: &Signature) -> bool {
        row.sightings
            .iter()
            .any(|one| self.classes.signature(one) == signature)
    }

    /// Returns whether host load is ruled out as the cause of an occurrence. A timing-related finding must also have
    /// occurred in a trial that ran in isolation. If the hardware of both hosts is known, it must be the same.
    pub fn is_confirmed(&self, trial: &TrialRecord, one: &FindingOccurrence) -> bool {
        !needs_isolation(one, trial) || self.occurs_alone(&one.signature, trial.machine.as_ref())
    }

    /// Like [`Self::is_confirmed`], for a stored trial.
    pub fn is_certain(&self, row: &TrialRow, one: &Sighting) -> bool {
        !self.classes.of(one).needs_isolation
            || row.parallel == 1
            || self.occurs_alone(self.classes.signature(one), self.key(row).machine.as_ref())
    }

    fn occurs_alone(&self, signature: &Signature, host: Option<&String>) -> bool {
        let mut hosts = self.confirmed.get(signature).into_iter().flatten();
        hosts.any(|known| {
            known
                .as_ref()
                .zip(host)
                .is_none_or(|(known, host)| known == host)
        })
    }

    /// Returns the trials of the matching cohorts.
    pub fn select(&self, matches: impl Fn(&CohortKey) -> bool) -> TrialSet<'_> {
        let selected = Vec::from_iter(self.cohorts.iter().map(|one| matches(&one.key)));
        let rows = self.rows.iter().filter(|(_, row)| selected[row.cohort]);
        let cohorts = self
            .cohorts
            .iter()
            .zip(&selected)
            .filter(|(_, is_selected)| **is_selected);
        TrialSet {
            ids: rows.map(|(id, _)| id.as_str()).collect(),
            exposures: cohorts.map(|(one, _)| one.exposure.clone()).collect(),
        }
    }

    pub fn campaign(&self, id: Option<&CampaignId>) -> TrialSet<'_> {
        self.select(|key| id.is_some() && key.campaign.as_ref() == id)
    }
}

impl<'a> TrialSet<'a> {
    pub fn of(trials: &[&'a TrialRecord]) -> TrialSet<'a> {
        let mut exposure = Exposure::default();
        trials.iter().for_each(|trial| exposure.add(trial));
        TrialSet {
            ids: trials.iter().map(|trial| trial.id.as_str()).collect(),
            exposures: vec![exposure],
        }
    }

    pub fn rated(&self) -> usize {
        self.exposures.iter().map(|one| one.rated).sum()
    }

    pub fn could_show(&self, needs: &Prerequisites) -> usize {
        self.exposures.iter().map(|one| one.could_show(needs)).sum()
    }
}

pub fn fingerprint(trial: &TrialRecord) -> u64 {
    let all = trial.all_occurrences();
    let found = Vec::from_iter(all.map(|one| {
        (
            &one.signature,
            &one.title,
            one.behind.len(),
            &one.violations,
        )
    }));
    let facts = (
        trial.verdict,
        trial.note.counts,
        &trial.exercised,
        &trial.situations,
        found,
    );
    stable_hash(&serde_json::to_vec(&facts).unwrap_or_default())
}
