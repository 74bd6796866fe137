//! The ledger, which caches the totals of a results directory, and catches up with the runs and records that changed.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_findings::{ID_VERSION, Signature};
use keyquake_results::{RunDir, write_atomically};
use keyquake_runner::with_causes;
use keyquake_trials::TrialRecord;
use keyquake_trials::archive::{RecordArchive, hour};
use keyquake_trials::progress::warn;
use keyquake_trials::read::{read_or_reuse, read_trial};
use rayon::prelude::*;
use serde::{Deserialize, Serialize};

use super::aggregate::AssessedFinding;
use super::known::KnownFindings;
use super::totals::{TrialRow, TrialTotals, fingerprint};
use super::tracked::TrackedFinding;
use super::usage::{RunUsage, modified};
use crate::upgrade::ledger::OldLedger;
use crate::upgrade::summaries::CampaignTimes;

/// The work directory of campaigns.
pub const WORK_DIR: &str = ".campaign";
/// The directory of the summaries, next to the runs.
pub const SUMMARIES: &str = "campaigns";
const LEDGER: &str = "ledger.json";
/// Increase this when the totals change their layout or meaning. The ledger is then rebuilt.
const FORMAT: u32 = 2;

#[derive(Default, Serialize, Deserialize)]
struct StoredLedger {
    version: [u32; 2],
    totals: TrialTotals,
    /// The size that each file of the archive had when it was read.
    archived: BTreeMap<String, u64>,
    /// A digest of the shared objects of each job that has been merged completely.
    merged: BTreeMap<String, u64>,
}

pub struct ResultsLedger {
    pub results: PathBuf,
    stored: StoredLedger,
    /// The entries of the results directory that are not recorded runs.
    pub others: BTreeSet<PathBuf>,
    /// The signatures in outdated records that have been replaced.
    pub replaced: BTreeSet<Signature>,
    /// The modification time of each entry when it was last examined, so that an unreadable run is read once.
    examined: BTreeMap<String, Option<i64>>,
    /// Whether the totals include the ledger of an earlier version, if there is one.
    has_old: bool,
}

/// How [`ResultsLedger::catch_up`] treats the results directory.
#[derive(Clone, Copy)]
pub enum LedgerAccess<'a> {
    /// Changes nothing, and reads only the runs that the function allows.
    Read(&'a (dyn Fn(&RunDir) -> bool + Sync)),
    /// Also archives new records. The work directory must be locked.
    Write,
}

/// The runs and old records of one hour that must be read.
#[derive(Default)]
struct PendingHour {
    runs: Vec<RunDir>,
    old: Vec<TrialRecord>,
}

impl ResultsLedger {
    /// Returns the totals of all trials in a results directory. This also works while a campaign is running.
    pub fn read(results: &Path) -> anyhow::Result<ResultsLedger> {
        let mut ledger = ResultsLedger::load(results);
        ledger.catch_up(LedgerAccess::Read(&|_| true))?;
        Ok(ledger)
    }

    /// Loads the ledger as it was saved. A missing, corrupt or outdated one is empty.
    pub fn load(results: &Path) -> ResultsLedger {
        let json = fs::read(results.join(WORK_DIR).join(LEDGER)).ok();
        let stored = json.and_then(|json| serde_json::from_slice::<StoredLedger>(&json).ok());
        ResultsLedger {
            results: results.to_owned(),
            stored: stored
                .filter(|stored| stored.version == [FORMAT, ID_VERSION])
                .unwrap_or_default(),
            others: BTreeSet::new(),
            replaced: BTreeSet::new(),
            examined: BTreeMap::new(),
            has_old: false,
        }
    }

    pub(super) fn save(&mut self) -> anyhow::Result<()> {
        self.stored.version = [FORMAT, ID_VERSION];
        let path = self.results.join(WORK_DIR).join(LEDGER);
        Ok(write_atomically(&path, &serde_json::to_vec(&self.stored)?)?)
    }

    pub fn totals(&self) -> &TrialTotals {
        &self.stored.totals
    }

    /// Allows changes that are not archived, and are therefore lost when the ledger is rebuilt.
    pub fn totals_mut(&mut self) -> &mut TrialTotals {
        &mut self.stored.totals
    }

    pub fn merged_jobs(&mut self) -> &mut BTreeMap<String, u64> {
        &mut self.stored.merged
    }

    /// Like [`TrialTotals::findings`], with each occurrence as its shortest run has it.
    pub fn findings<'k>(
        &self,
        known: &'k KnownFindings,
        includes: &dyn Fn(&TrialRow) -> bool,
    ) -> Vec<AssessedFinding<'k>> {
        let mut found = self.totals().findings(known, includes);
        found
            .iter_mut()
            .for_each(|(finding, _)| self.load_occurrence(finding));
        found
    }

    pub(super) fn load_occurrence(&self, finding: &mut TrackedFinding) {
        if finding.is_substitute
            && let Some(trial) = self.record(&finding.shortest)
        {
            finding.load_occurrence(&trial);
        }
    }

    /// Returns the record of a run that the results directory has.
    pub fn record(&self, id: &str) -> Option<TrialRecord> {
        let run = self.run(id)?;
        if run.record_json().exists() {
            return read_trial(&run).ok()?;
        }
        let archived = RecordArchive::of(&self.results).read(&hour(id)).ok()?;
        read_or_reuse(&run, archived.get(id)).ok()?
    }

    pub fn run(&self, id: &str) -> Option<RunDir> {
        self.totals().rows.get(id)?.usage?;
        RunDir::open(&self.results.join(id))
    }

    /// Archives records that started in one hour.
    pub(super) fn archive(&mut self, hour: &str, trials: &[&TrialRecord]) -> anyhow::Result<()> {
        let size = RecordArchive::of(&self.results).append(hour, trials)?;
        self.stored.archived.insert(hour.to_owned(), size);
        Ok(())
    }

    /// Updates what the results directory has of a run.
    pub fn measure(&mut self, id: &str) {
        if let Some(row) = self.stored.totals.rows.get_mut(id) {
            row.usage = RunDir::open(&self.results.join(id))
                .as_ref()
                .map(RunUsage::measure);
        }
    }

    /// Reads what has changed, and returns whether anything has. Totals cannot be subtracted, so they are rebuilt if a
    /// record has changed, as after `keyquake check --save`.
    pub fn catch_up(&mut self, access: LedgerAccess<'_>) -> anyhow::Result<bool> {
        let archive = RecordArchive::of(&self.results);
        let sizes = archive.sizes();
        if self
            .stored
            .archived
            .keys()
            .any(|hour| !sizes.contains_key(hour))
        {
            self.clear();
        }
        let mut old = (!std::mem::replace(&mut self.has_old, true))
            .then(|| OldLedger::read(&self.results, WORK_DIR));
        let (mut pending, mut is_changed) = self.changed_runs()?;
        for (hour, _) in sizes
            .iter()
            .filter(|(hour, size)| self.stored.archived.get(*hour) != Some(size))
        {
            pending.entry(hour.clone()).or_default();
        }
        for record in old
            .iter_mut()
            .flat_map(|old| std::mem::take(&mut old.records).into_values())
        {
            pending
                .entry(hour(&record.id))
                .or_default()
                .old
                .push(record);
        }
        let summaries = self.results.join(SUMMARIES);
        let campaigns = LazyCell::new(|| CampaignTimes::read(&summaries));
        for (hour, PendingHour { runs, old }) in pending {
            let archived = sizes.get(&hour).map(|size| {
                self.stored.archived.insert(hour.clone(), *size);
                archive
                    .read(&hour)
                    .inspect_err(|error| warn(with_causes(error)))
            });
            let mut records = archived.and_then(Result::ok).unwrap_or_default();
            let before = BTreeMap::from_iter(
                records
                    .iter()
                    .map(|(id, one)| (id.clone(), fingerprint(one))),
            );
            for record in old {
                records.entry(record.id.clone()).or_insert(record);
            }
            let usages = self.read_runs(&runs, &mut records, access);
            for trial in records
                .values_mut()
                .filter(|trial| CampaignTimes::is_needed(trial))
            {
                trial.note.campaign = campaigns.campaign_of(trial);
            }
            if let LedgerAccess::Write = access {
                let new = Vec::from_iter(
                    records
                        .values()
                        .filter(|one| before.get(&one.id) != Some(&fingerprint(one))),
                );
                if !new.is_empty() {
                    self.archive(&hour, &new)?;
                }
            }
            is_changed |= !records.is_empty();
            if !self.update_rows(&records, usages) {
                self.clear();
                return self.catch_up(access);
            }
        }
        if let (LedgerAccess::Write, Some(old)) = (access, old) {
            old.retire()?;
        }
        let (rows, results) = (&self.stored.totals.rows, &self.results);
        let is_run = |path: &PathBuf| {
            rows.get(&*path.strip_prefix(results).unwrap_or(path).to_string_lossy())
                .is_some()
        };
        self.others.retain(|path| !is_run(path));
        Ok(is_changed)
    }

    fn clear(&mut self) {
        (self.stored, self.examined, self.has_old) = Default::default();
    }

    /// Lists the results directory. Returns the runs that are new or were modified, and whether any were removed.
    fn changed_runs(&mut self) -> anyhow::Result<(BTreeMap<String, PendingHour>, bool)> {
        let entries = match fs::read_dir(&self.results) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.and_then(Iterator::collect).with_context(|| {
                format!("failed to list the runs in {}", self.results.display())
            })?,
        };
        let names = BTreeSet::from_iter(
            entries
                .iter()
                .map(|entry: &fs::DirEntry| entry.file_name().to_string_lossy().into_owned()),
        );
        let mut is_less = false;
        for (id, row) in &mut self.stored.totals.rows {
            is_less |= !names.contains(id) && row.usage.take().is_some();
        }
        let mut pending: BTreeMap<String, PendingHour> = BTreeMap::new();
        self.others.clear();
        self.examined.retain(|name, _| names.contains(name));
        for name in names {
            let (path, row) = (
                self.results.join(&name),
                self.stored.totals.rows.get_mut(&name),
            );
            if row.is_some_and(|row| {
                row.usage = row.usage.filter(|usage| usage.modified == modified(&path));
                row.usage.is_some()
            }) {
                continue;
            }
            let now = modified(&path);
            if self.examined.insert(name.clone(), now) != Some(now)
                && let Some(run) = RunDir::open(&path)
            {
                pending.entry(hour(&name)).or_default().runs.push(run);
            }
            self.others.insert(path);
        }
        Ok((pending, is_less))
    }

    /// Updates `records` from these runs, and measures them.
    fn read_runs(
        &mut self,
        runs: &[RunDir],
        records: &mut BTreeMap<String, TrialRecord>,
        access: LedgerAccess<'_>,
    ) -> BTreeMap<String, RunUsage> {
        let read = |run: &RunDir| {
            if matches!(access, LedgerAccess::Read(is_allowed) if !is_allowed(run)) {
                return None;
            }
            // Measure first, so that a concurrent change is noticed the next time.
            let usage = RunUsage::measure(run);
            let record = read_or_reuse(run, records.get(run.id()));
            let skip = |error: &anyhow::Error| {
                warn(format_args!(
                    "skipping run {}: {}",
                    run.id(),
                    with_causes(error)
                ))
            };
            Some((record.inspect_err(skip).ok()??, usage))
        };
        let mut usages = BTreeMap::new();
        for (record, usage) in runs.par_iter().filter_map(read).collect::<Vec<_>>() {
            usages.insert(record.id.clone(), usage);
            if let Some(earlier) = records
                .insert(record.id.clone(), record)
                .filter(|one| !one.has_current_ids())
            {
                self.replaced
                    .extend(earlier.occurrences.into_iter().map(|one| one.signature));
            }
        }
        usages
    }

    /// Adds the new ones of these records. Returns false if a run's record differs from the one that was added.
    fn update_rows(
        &mut self,
        records: &BTreeMap<String, TrialRecord>,
        usages: BTreeMap<String, RunUsage>,
    ) -> bool {
        let totals = &mut self.stored.totals;
        records.values().for_each(|trial| totals.add(trial));
        usages.into_iter().all(|(id, usage)| {
            totals.rows.get_mut(&id).is_some_and(|row| {
                row.usage = Some(usage);
                row.fingerprint == fingerprint(&records[&id])
            })
        })
    }
}
