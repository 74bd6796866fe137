//! Describes the trials and resource needs of a campaign or gate without running it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use keyquake_plan::Plan;
use keyquake_plan::untried::NONE;
use keyquake_results::counted;
use keyquake_runner::{MissingNeed, free_bytes};
use keyquake_trials::plan_features::features;
use keyquake_trials::title::title;
use nix::unistd::{AccessFlags, access};
use serde::Serialize;

use super::file::CampaignFile;
use super::named::{Untried, by_kind};
use super::nightly::TRIAL_OVERHEAD;
use crate::findings::catch_up::ResultsLedger;
use crate::findings::usage::KeptFiles;

#[derive(Debug, Serialize)]
pub struct DryRun {
    /// The trials that are known in advance, in execution order.
    pub trials: Vec<PlannedTrial>,
    /// The estimated number of additional random trials.
    pub random: usize,
    /// The values from which random trials are generated, grouped by their key in the campaign file.
    pub drawn_from: BTreeMap<String, Vec<String>>,
    /// The faults and settings that the store and the host support but that the campaign file does not use, grouped by
    /// key.
    pub unused: BTreeMap<String, Vec<String>>,
    #[serde(rename = "side_by_side")]
    pub parallel: usize,
    /// The estimated total duration in seconds.
    pub takes_s: u64,
    pub disk: DiskUse,
    pub missing: Vec<MissingNeed>,
    /// The reason for each of the gate's built-in plans that does not apply.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub inapplicable: BTreeMap<String, String>,
}

#[derive(Debug, Serialize)]
pub struct PlannedTrial {
    pub name: String,
    /// The duration of the workloads in seconds.
    pub time_s: u64,
    /// A summary of the trial's faults.
    pub what: String,
    /// If set to `n`, this trial is repeated once every `n` trials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<usize>,
}

/// Disk usage in bytes.
#[derive(Debug, Serialize)]
pub struct DiskUse {
    /// The mean size of the stored trials that tested the same store, or `None` if there are none.
    pub of_trial: Option<u64>,
    /// The limit on the size of the results directory.
    pub keep: u64,
    pub free: Option<u64>,
}

impl PlannedTrial {
    pub fn new(name: &str, plan: &Plan, every: Option<usize>) -> PlannedTrial {
        PlannedTrial {
            name: name.to_owned(),
            time_s: plan.time.as_secs(),
            what: title(&features(plan)),
            every,
        }
    }
}

impl DiskUse {
    /// Fails if the real command could not store its results.
    pub fn of(file: &CampaignFile, results: &Path) -> anyhow::Result<DiskUse> {
        let (ledger, system) = (ResultsLedger::read(results)?, file.system.to_string());
        let rows = ledger
            .totals()
            .rows
            .values()
            .filter(|row| ledger.totals().key(row).system == system);
        let whole = rows
            .filter_map(|row| row.usage)
            .filter(|usage| usage.kept != KeptFiles::Report);
        let sizes = Vec::from_iter(whole.map(|usage| usage.bytes));
        let mean = sizes.iter().sum::<u64>().checked_div(sizes.len() as u64);
        // The results directory may not exist yet, so use its nearest existing ancestor.
        let absolute = std::path::absolute(results)?;
        let existing = absolute
            .ancestors()
            .find(|path| path.exists())
            .unwrap_or(&absolute);
        access(&existing.join("."), AccessFlags::W_OK).with_context(|| {
            format!(
                "cannot write to {}; pass a different --results",
                existing.display()
            )
        })?;
        Ok(DiskUse {
            of_trial: mean,
            keep: file.keep,
            free: free_bytes(existing),
        })
    }
}

/// Returns the values from which random trials are generated, grouped by their key in the campaign file.
pub fn drawn_from(file: &CampaignFile) -> BTreeMap<String, Vec<String>> {
    let mut all = by_kind(Untried::for_random_trials(file).all());
    let unnamed = match file.combine.faults.as_slice() {
        [] => "all that this host supports",
        _ => NONE,
    };
    let faults = all.entry("fault".to_owned());
    faults.or_insert_with(|| vec![unnamed.to_owned()]);
    all
}

/// Returns how many trials of duration `one` fit into `time`.
pub fn fitting(time: Duration, one: Duration, parallel: usize) -> usize {
    let in_a_row = time.as_secs() / (one + TRIAL_OVERHEAD).as_secs().max(1);
    in_a_row as usize * parallel
}

impl fmt::Display for DryRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = (self.trials.iter().filter(|one| one.every.is_none())).count() + self.random;
        let takes = humantime::format_duration(Duration::from_secs(self.takes_s));
        writeln!(
            f,
            "about {}, {} at a time, for a total of {takes}",
            counted(all as u64, "trial"),
            self.parallel
        )?;
        let width = self.trials.iter().map(|one| one.name.len()).max();
        for one in &self.trials {
            let width = width.unwrap_or_default();
            write!(
                f,
                "  {:<width$}  {:>4} s  {}",
                one.name, one.time_s, one.what
            )?;
            match one.every {
                Some(every) => writeln!(f, "; once every {every} trials")?,
                None => writeln!(f)?,
            }
        }
        if let Some(width) = self.inapplicable.keys().map(String::len).max() {
            writeln!(f, "plans that don't apply")?;
            for (name, reason) in &self.inapplicable {
                writeln!(f, "  {name:<width$}  {reason}")?;
            }
        }
        if !self.drawn_from.is_empty() {
            writeln!(f, "random trials are generated from")?;
        }
        for (kind, values) in &self.drawn_from {
            writeln!(f, "  {kind:<10}  {}", values.join(", "))?;
        }
        if !self.unused.is_empty() {
            writeln!(f, "available, but not used")?;
        }
        for (kind, values) in &self.unused {
            writeln!(f, "  {kind:<10}  {}", values.join(", "))?;
        }
        let DiskUse {
            of_trial,
            keep,
            free,
        } = &self.disk;
        let needed = of_trial
            .map(|one| (one * all as u64).min(*keep))
            .map_or("unknown until a trial has run".to_owned(), |needed| {
                format!("about {}", size(needed))
            });
        let free = free.map_or(String::new(), |free| format!(", {} free", size(free)));
        writeln!(f, "disk space: {needed}; limit {}{free}", size(*keep))?;
        for MissingNeed { what, why } in &self.missing {
            writeln!(f, "unavailable on this host: {}: {why}", what.join(", "))?;
        }
        Ok(())
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        1_000_000_000.. => format!("{:.1} GB", bytes as f64 / 1e9),
        _ => format!("{:.0} MB", bytes as f64 / 1e6),
    }
}
