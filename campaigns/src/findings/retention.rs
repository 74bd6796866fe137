//! Keeps a results directory within `keep`, and its disk from filling up.
//!
//! The least useful files are deleted first:
//!
//! 1. Reports, while they use more than a quarter of the limit. Their records stay in the archive.
//! 2. Histories, disks and logs: first those of trials without a verdict, then of valid ones, then of the others.
//! 3. The remaining reports, except for the latest ones, and summaries beyond a tenth of the limit.
//! 4. The disks of the shortest run of each finding, largest first. Nothing else of such a run is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use jiff::Timestamp;
use keyquake_judge::Verdict;
use keyquake_results::{RunDir, StoreError, counted, disk_bytes, size};
use keyquake_runner::{FREE_BYTES_MIN, free_bytes};
use keyquake_trials::TrialOrigin;
use keyquake_trials::archive::RECORDS;
use keyquake_trials::progress::log;

use super::catch_up::{ResultsLedger, SUMMARIES, WORK_DIR};
use super::known::KnownFindings;
use super::usage::{KeptFiles, RunUsage};

/// The directory of the copies of tested builds.
pub const BUILDS: &str = ".builds";
/// The free disk space to maintain, as a multiple of the size of the largest trial.
const FREE_TRIALS: u64 = 2;
/// The number of reports and of summaries that are never deleted.
const LATEST_REPORTS: usize = 20;
const LATEST_SUMMARIES: usize = 2;

pub struct Retention<'a> {
    pub keep: u64,
    pub known: &'a KnownFindings,
    /// A campaign deletes the trials of gates too, but a gate deletes nothing of a campaign, and no needed disks.
    pub by: TrialOrigin,
    /// The IDs of further runs to treat like the shortest run of a finding.
    pub needed: BTreeSet<String>,
}

/// A run that may be deleted.
struct Candidate {
    id: String,
    order: (u8, Timestamp),
    usage: RunUsage,
}

/// Returns the position of a trial in the order in which data is deleted.
pub fn removal_order(verdict: Option<Verdict>, started: Timestamp) -> (u8, Timestamp) {
    (
        verdict.map_or(0, |verdict| 1 + u8::from(verdict != Verdict::Valid)),
        started,
    )
}

impl Retention<'_> {
    /// Frees space. If the directory still exceeds the limit, returns a sentence that says what remains.
    pub fn apply(mut self, ledger: &mut ResultsLedger) -> anyhow::Result<Option<String>> {
        let runs = self.candidates(ledger);
        let largest = runs.iter().map(|run| run.usage.bytes).max();
        let wanted = largest.map_or(0, |largest| largest * FREE_TRIALS + FREE_BYTES_MIN);
        let lacking = wanted.saturating_sub(free_bytes(&ledger.results).unwrap_or(u64::MAX));
        let excess = self
            .contents(ledger)
            .values()
            .sum::<u64>()
            .saturating_sub(self.keep);
        if excess == 0 && lacking == 0 {
            return Ok(None);
        }
        let findings = ledger.totals().findings(self.known, &|_| true);
        self.needed
            .extend(findings.into_iter().map(|(one, _)| one.shortest));
        let (mut needed, runs): (Vec<_>, Vec<_>) = runs
            .into_iter()
            .partition(|run| self.needed.contains(&run.id));
        let (reports, with_data): (Vec<_>, Vec<_>) = runs
            .into_iter()
            .partition(|run| run.usage.kept == KeptFiles::Report);
        let surplus = reports
            .iter()
            .map(|run| run.usage.bytes)
            .sum::<u64>()
            .saturating_sub(self.keep / 4);
        let mut freed = free(
            ledger,
            &self.old_reports(ledger),
            excess.min(surplus),
            RunDir::delete,
        )?
        .0;
        let (bytes, count) = free(
            ledger,
            &with_data,
            excess.max(lacking).saturating_sub(freed),
            RunDir::remove_data,
        )?;
        if count > 0 {
            let why = if excess >= lacking {
                "the results exceed `keep`"
            } else {
                "the disk is nearly full"
            };
            log(format_args!(
                "deleted the histories, disks and logs of {}, because {why}",
                counted(count, "earlier trial")
            ));
        }
        freed += bytes;
        if freed < excess {
            freed += free(
                ledger,
                &self.old_reports(ledger),
                excess - freed,
                RunDir::delete,
            )?
            .0;
        }
        if freed < excess && self.by == TrialOrigin::Campaign {
            freed += self.remove_summaries(ledger);
        }
        needed.retain(|run| run.usage.kept == KeptFiles::All && self.by == TrialOrigin::Campaign);
        needed.sort_by_key(|run| std::cmp::Reverse(run.usage.bytes));
        freed += free(
            ledger,
            &needed,
            excess.saturating_sub(freed),
            RunDir::remove_disks,
        )?
        .0;
        Ok((freed < excess).then(|| self.describe(ledger)))
    }

    /// Returns the stored runs that may be deleted, in the order of deletion.
    fn candidates(&self, ledger: &ResultsLedger) -> Vec<Candidate> {
        let totals = ledger.totals();
        let rows = totals
            .rows
            .iter()
            .filter(|(_, row)| [self.by, TrialOrigin::Gate].contains(&totals.key(row).origin));
        let mut all = Vec::from_iter(rows.filter_map(|(id, row)| {
            Some(Candidate {
                usage: row.usage?,
                id: id.clone(),
                order: removal_order(row.verdict, row.started),
            })
        }));
        all.sort_by_key(|run| run.order);
        all
    }

    /// Returns the runs without data that may be deleted, oldest first.
    fn old_reports(&self, ledger: &ResultsLedger) -> Vec<Candidate> {
        let mut all = self.candidates(ledger);
        all.sort_by_key(|run| run.order.1);
        all.truncate(all.len().saturating_sub(LATEST_REPORTS));
        all.retain(|run| run.usage.kept == KeptFiles::Report && !self.needed.contains(&run.id));
        all
    }

    /// Deletes the oldest summaries, and returns their size.
    fn remove_summaries(&self, ledger: &ResultsLedger) -> u64 {
        let files = fs::read_dir(ledger.results.join(SUMMARIES))
            .into_iter()
            .flatten()
            .flatten();
        let mut summaries: BTreeMap<PathBuf, Vec<PathBuf>> = BTreeMap::new();
        for path in files.map(|file| file.path()) {
            summaries
                .entry(path.with_extension(""))
                .or_default()
                .push(path);
        }
        let mut summaries = Vec::from_iter(summaries.into_values());
        summaries.sort_by_cached_key(|files| {
            std::cmp::Reverse(files[0].metadata().and_then(|data| data.modified()).ok())
        });
        let (mut total, mut freed) = (0, 0);
        for (age, files) in summaries.iter().enumerate() {
            let bytes: u64 = files.iter().map(|file| disk_bytes(file)).sum();
            total += bytes;
            if age >= LATEST_SUMMARIES
                && total > self.keep / 10
                && files.iter().all(|file| fs::remove_file(file).is_ok())
            {
                freed += bytes;
            }
        }
        freed
    }

    /// Returns the size of each kind of content. Running trials don't count.
    fn contents(&self, ledger: &ResultsLedger) -> BTreeMap<&'static str, u64> {
        let (mut all, totals) = (BTreeMap::new(), ledger.totals());
        for (id, row, usage) in totals
            .rows
            .iter()
            .filter_map(|(id, row)| Some((id, row, row.usage?)))
        {
            let what = match totals.key(row).origin {
                TrialOrigin::User => "runs that you started",
                TrialOrigin::Campaign if self.by == TrialOrigin::Gate => "trials of campaigns",
                _ if self.needed.contains(id) => "the runs that findings need",
                _ => "the latest reports",
            };
            *all.entry(what).or_default() += usage.bytes;
        }
        let own = [BUILDS, RECORDS, SUMMARIES, WORK_DIR].map(|name| ledger.results.join(name));
        for path in BTreeSet::from_iter(ledger.others.iter().chain(&own)) {
            let what = match own.iter().position(|own| own == path) {
                Some(0) => "the builds that regressions are compared with",
                Some(_) => "records and summaries",
                None => "other files",
            };
            let is_work_dir = path.join("now").is_dir();
            *all.entry(what).or_default() += match fs::read_dir(path).ok().filter(|_| is_work_dir) {
                Some(entries) => entries
                    .flatten()
                    .filter(|entry| entry.file_name() != "now")
                    .map(|entry| disk_bytes(&entry.path()))
                    .sum(),
                None => disk_bytes(path),
            };
        }
        all
    }

    fn describe(&self, ledger: &ResultsLedger) -> String {
        let mut contents = Vec::from_iter(
            self.contents(ledger)
                .into_iter()
                .filter(|(_, bytes)| *bytes > 0),
        );
        contents.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        format!(
            "The results use {}, although `keep` is {}, because these are never deleted: {}.",
            size(contents.iter().map(|(_, bytes)| bytes).sum()),
            size(self.keep),
            Vec::from_iter(
                contents
                    .iter()
                    .map(|(what, bytes)| format!("{what} ({})", size(*bytes)))
            )
            .join(", ")
        )
    }
}

/// Applies `remove` to one run after another, until `wanted` bytes are free. Returns the bytes and the number of runs.
fn free(
    ledger: &mut ResultsLedger,
    runs: &[Candidate],
    wanted: u64,
    remove: fn(&RunDir) -> Result<(), StoreError>,
) -> anyhow::Result<(u64, usize)> {
    let (mut freed, mut count) = (0, 0);
    for candidate in runs {
        if freed >= wanted {
            break;
        }
        if let Some(run) = ledger.run(&candidate.id).filter(|run| !run.is_in_use()) {
            remove(&run)?;
            count += 1;
        }
        ledger.measure(&candidate.id);
        let left = ledger.totals().rows[&candidate.id]
            .usage
            .map_or(0, |usage| usage.bytes);
        freed += candidate.usage.bytes.saturating_sub(left);
    }
    Ok((freed, count))
}
