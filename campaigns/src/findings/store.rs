//! The ledger of a results directory. It has a record of every stored run, including runs that were not part of a
//! campaign.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_check::{JudgedRun, StoredRun};
use keyquake_findings::Signature;
use keyquake_judge::Verdict;
use keyquake_results::{RunDir, Runs, counted};
use keyquake_runner::{FREE_BYTES_MIN, check_space, free_bytes, with_causes};
use keyquake_systems::SystemName;
use keyquake_trials::ledger::Ledger;
use keyquake_trials::progress::{log, warn};
use keyquake_trials::read::{read_finished, read_trial};
use keyquake_trials::work_dir::{WorkDir, ledger_below};
use keyquake_trials::{TRIAL_NOTE, TrialRecord};

use super::tracked::findings;

/// The free disk space to maintain, as a multiple of the size of the largest trial.
const FREE_TRIALS: u64 = 2;
/// The work directory of campaigns.
pub const WORK_DIR: &str = ".campaign";

pub struct TrialStore {
    results: PathBuf,
    ledger: Ledger<TrialRecord>,
    trials: BTreeMap<String, TrialRecord>,
}

impl TrialStore {
    /// Opens the ledger, and adds any stored runs that are missing from it.
    pub fn open(results: &Path, work_dir: &WorkDir) -> anyhow::Result<TrialStore> {
        let ledger = Ledger::open(&work_dir.ledger())?;
        let mut store = TrialStore {
            results: results.to_owned(),
            trials: ledger.all()?,
            ledger,
        };
        for trial in read_new_runs(results, &store.trials)? {
            store.put(trial)?;
        }
        Ok(store)
    }

    /// Returns all trials, oldest first.
    pub fn trials(&self) -> impl Iterator<Item = &TrialRecord> + Clone {
        self.trials.values()
    }

    pub fn has(&self, id: &str) -> bool {
        self.trials.contains_key(id)
    }

    /// Adds the records of trials that ran on other hosts, without writing them to the ledger. These records omit the
    /// plan features, which have already been added to the coverage, and their runs are not stored locally.
    pub fn add_others(&mut self, trials: BTreeMap<String, TrialRecord>) {
        for (id, trial) in trials {
            self.trials.entry(id).or_insert(trial);
        }
    }

    /// Adds several trials in one transaction, and syncs the ledger to disk.
    pub fn put_all(&mut self, trials: Vec<TrialRecord>) -> anyhow::Result<()> {
        let entries = trials.iter().map(|trial| (trial.id.as_str(), trial));
        self.ledger.put_all(entries)?;
        let trials = trials.into_iter().map(|trial| (trial.id.clone(), trial));
        self.trials.extend(trials);
        Ok(())
    }

    /// Adds or replaces a trial, and syncs the ledger to disk.
    pub fn put(&mut self, trial: TrialRecord) -> anyhow::Result<()> {
        self.ledger.put(&trial.id, &trial)?;
        self.trials.insert(trial.id.clone(), trial);
        Ok(())
    }

    /// Deletes the data of trials until at most `keep` bytes remain and the disk has space for new trials. Runs that
    /// the user started are neither counted nor deleted.
    pub fn free_space(&mut self, keep: u64) -> anyhow::Result<()> {
        let own_bytes = |trial: &TrialRecord| {
            let note = self.results.join(&trial.id).join(TRIAL_NOTE);
            trial.data_bytes.filter(|_| note.exists())
        };
        let sizes = Vec::from_iter(self.trials().filter_map(own_bytes));
        let free = free_bytes(&self.results).unwrap_or(u64::MAX);
        let wanted = sizes
            .iter()
            .max()
            .map_or(0, |largest| largest * FREE_TRIALS + FREE_BYTES_MIN);
        let over_keep = sizes.iter().sum::<u64>().saturating_sub(keep);
        let excess = over_keep.max(wanted.saturating_sub(free));
        if excess == 0 {
            return Ok(());
        }
        let (mut freed, mut pruned) = (0, Vec::new());
        for trial in removal_order(self.trials()) {
            if let Some(bytes) = own_bytes(trial).filter(|_| freed < excess) {
                Runs::at(&self.results).find(&trial.id)?.remove_data()?;
                freed += bytes;
                pruned.push(TrialRecord {
                    data_bytes: None,
                    ..trial.clone()
                });
            }
        }
        if pruned.is_empty() {
            return Ok(());
        }
        log(format_args!(
            "deleted the histories, disks and logs of {}, because {}",
            counted(pruned.len(), "earlier trial"),
            if excess == over_keep {
                "the trials exceed `keep`"
            } else {
                "the disk is nearly full"
            }
        ));
        if check_space(&self.results).is_ok() {
            return self.put_all(pruned);
        }
        // The ledger refuses all writes after one has failed.
        self.trials
            .extend(pruned.into_iter().map(|trial| (trial.id.clone(), trial)));
        Ok(())
    }
}

/// Returns the trials in the order in which their data is deleted: first those without a verdict, then valid ones, then
/// inconclusive and violated ones. The shortest trial of each finding is omitted, so its data is never deleted.
pub fn removal_order<'a>(
    trials: impl Iterator<Item = &'a TrialRecord> + Clone,
) -> Vec<&'a TrialRecord> {
    let findings = findings(trials.clone()).into_iter();
    let shortest: BTreeSet<String> = findings.map(|one| one.shortest).collect();
    let order = |trial: &TrialRecord| match trial.verdict {
        None => 0,
        Some(Verdict::Valid) => 1,
        Some(_) => 2,
    };
    let mut order_of: Vec<&TrialRecord> = trials
        .filter(|trial| !shortest.contains(&trial.id))
        .collect();
    order_of.sort_by_key(|trial| (order(trial), trial.started));
    order_of
}

/// Reads all trials in a results directory. This also works while a campaign has the ledger open.
pub fn read(results: &Path) -> anyhow::Result<Vec<TrialRecord>> {
    Ok(read_and_upgrade(results)?.0)
}

/// Like [`read`], but also returns the signatures under which an earlier version recorded findings in the ledger.
pub fn read_and_upgrade(results: &Path) -> anyhow::Result<(Vec<TrialRecord>, BTreeSet<Signature>)> {
    let ledger = ledger_below(results, WORK_DIR);
    let stored = if ledger.exists() {
        Ledger::read_unlocked(&ledger)
    } else {
        Ok(BTreeMap::new())
    };
    let mut trials = stored.unwrap_or_else(|error| {
        let why = with_causes(&error);
        warn(format_args!(
            "{why}; only trials whose run directories still exist are included"
        ));
        BTreeMap::new()
    });
    let mut earlier = BTreeSet::new();
    for trial in read_new_runs(results, &trials)? {
        if let Some(replaced) = trials.insert(trial.id.clone(), trial) {
            earlier.extend(replaced.occurrences.into_iter().map(|one| one.signature));
        }
    }
    Ok((trials.into_values().collect(), earlier))
}

/// Checks a run again, and stores the verdict in its directory and in the ledger next to it.
pub fn replace_verdict(run: StoredRun) -> anyhow::Result<JudgedRun> {
    let path = run.dir.path().canonicalize()?;
    let Some(results) = path
        .parent()
        .filter(|results| ledger_below(results, WORK_DIR).exists())
    else {
        return run.replace_verdict();
    };
    // Lock the ledger first, so that nothing changes while a campaign uses it.
    let work_dir = WorkDir::open(results, WORK_DIR, "campaign")?;
    let ledger = Ledger::open(&work_dir.ledger())?;
    let run = run.replace_verdict()?;
    let trial = read_finished(&path)?;
    ledger.put(&trial.id, &trial)?;
    Ok(run)
}

pub fn of_system<'a>(
    trials: impl Iterator<Item = &'a TrialRecord>,
    system: SystemName,
) -> impl Iterator<Item = &'a TrialRecord> {
    let system = system.to_string();
    trials.filter(move |trial| trial.system == system)
}

/// Reads the runs that have a verdict and are either missing from `known` or were recorded by an earlier version that
/// assigned other IDs.
fn read_new_runs(
    results: &Path,
    known: &BTreeMap<String, TrialRecord>,
) -> anyhow::Result<Vec<TrialRecord>> {
    let runs = Runs::at(results)
        .dirs()
        .context("failed to list the runs")?;
    let mut new = Vec::new();
    let is_complete = |run: &&RunDir| {
        let known = known.get(run.id());
        known.is_some_and(|known| known.has_current_ids() || !run.has_data())
    };
    for run_dir in runs.iter().filter(|run| !is_complete(run)) {
        match read_trial(run_dir) {
            Ok(trial) => new.extend(trial),
            Err(error) => warn(format_args!(
                "skipping run {}: {}",
                run_dir.id(),
                with_causes(&error)
            )),
        }
    }
    Ok(new)
}
