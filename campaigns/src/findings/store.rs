//! Adds trials to a results directory: to its archive of records, and to its ledger.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::path::Path;

use keyquake_check::{JudgedRun, StoredRun};
use keyquake_results::RunDir;
use keyquake_runner::with_causes;
use keyquake_trials::archive::{RecordArchive, hour};
use keyquake_trials::progress::warn;
use keyquake_trials::read::record_finished;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{TrialOrigin, TrialRecord};

use super::catch_up::{LedgerAccess, ResultsLedger, WORK_DIR};
use super::totals::fingerprint;

/// The ledger is saved after this many trials. Readers add the others from their records.
const SAVE_EVERY: usize = 50;

pub struct TrialStore {
    ledger: ResultsLedger,
    unsaved: usize,
    /// Whether the totals include trials that are not archived here, and so must not be saved.
    has_others: bool,
}

impl TrialStore {
    /// Opens the ledger, and adds any stored runs that are missing from it.
    pub fn open(results: &Path, _lock: &WorkDir) -> anyhow::Result<TrialStore> {
        let mut store = TrialStore {
            ledger: ResultsLedger::load(results),
            unsaved: 0,
            has_others: false,
        };
        if store.catch_up(LedgerAccess::Write)? {
            store.save();
        }
        Ok(store)
    }

    /// Adds trials of other hosts to the totals of this process.
    pub fn add_others(&mut self, trials: &[TrialRecord]) {
        self.has_others = true;
        trials.iter().for_each(|trial| self.totals_mut().add(trial));
    }

    /// Archives and adds the trials that are new.
    pub fn put_all(&mut self, trials: &[TrialRecord]) -> anyhow::Result<()> {
        let mut hours: BTreeMap<String, Vec<&TrialRecord>> = BTreeMap::new();
        for trial in trials
            .iter()
            .filter(|trial| !self.totals().rows.contains_key(&trial.id))
        {
            hours.entry(hour(&trial.id)).or_default().push(trial);
        }
        for (hour, trials) in hours {
            self.ledger.archive(&hour, &trials)?;
            trials.iter().for_each(|trial| self.totals_mut().add(trial));
        }
        Ok(())
    }

    /// Adds a trial whose run has been moved to the results directory.
    pub fn put(&mut self, trial: &TrialRecord) -> anyhow::Result<()> {
        self.put_all(std::slice::from_ref(trial))?;
        self.measure(&trial.id);
        self.unsaved += 1;
        if self.unsaved >= SAVE_EVERY {
            self.save();
        }
        Ok(())
    }

    /// Saves the ledger. It is only a cache, so a failure is a warning.
    pub fn save(&mut self) {
        self.unsaved = 0;
        if !self.has_others
            && let Err(error) = self.ledger.save()
        {
            warn(with_causes(&error));
        }
    }
}

impl Deref for TrialStore {
    type Target = ResultsLedger;

    fn deref(&self) -> &ResultsLedger {
        &self.ledger
    }
}

impl DerefMut for TrialStore {
    fn deref_mut(&mut self) -> &mut ResultsLedger {
        &mut self.ledger
    }
}

/// Checks a run again, and stores its verdict and its record. The ledger notices the change when it is read.
pub fn replace_verdict(run: StoredRun) -> anyhow::Result<JudgedRun> {
    let path = run.dir.path().canonicalize()?;
    // Nothing may change while a campaign uses the ledger.
    let results = path
        .parent()
        .filter(|results| results.join(WORK_DIR).exists());
    let _lock = results
        .map(|results| WorkDir::open(results, WORK_DIR, "campaign"))
        .transpose()?;
    let run = run.replace_verdict()?;
    record_finished(&path)?;
    Ok(run)
}

/// Archives the record of a run that is about to be deleted, unless the user started it in a directory without
/// campaigns. `ledger` must have been read from the run's results directory.
pub fn archive_before_deletion(ledger: &ResultsLedger, run: &RunDir) -> anyhow::Result<()> {
    let totals = ledger.totals();
    let row = totals.rows.get(run.id());
    let row = row.filter(|row| {
        totals.key(row).origin != TrialOrigin::User || ledger.results.join(WORK_DIR).exists()
    });
    // The record differs if the ledger of an earlier version has a more complete one.
    match row.and_then(|row| {
        ledger
            .record(run.id())
            .filter(|trial| fingerprint(trial) == row.fingerprint)
    }) {
        Some(trial) => RecordArchive::of(&ledger.results)
            .append(&hour(run.id()), &[&trial])
            .map(drop),
        None => Ok(()),
    }
}
