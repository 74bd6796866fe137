//! `keyquake delete`: deletes stored runs. The records of trials are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{anyhow, ensure};
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::findings::store::archive_before_deletion;
use keyquake_results::{ListedRun, Runs, counted, size};
use serde::Serialize;

use super::chosen_runs::chosen;
use crate::cli::DeleteArgs;
use crate::exit::{Done, Failure, input};

#[derive(Serialize)]
struct Deletion {
    /// Whether this was a dry run, in which nothing was deleted.
    dry_run: bool,
    deleted: Vec<DeletedRun>,
    kept: Vec<KeptRun>,
    bytes: u64,
}

#[derive(Serialize)]
struct DeletedRun {
    id: String,
    bytes: u64,
}

#[derive(Serialize)]
struct KeptRun {
    id: String,
    why: String,
}

/// Deletes the named or matching runs, except those that are in progress or needed to reproduce a finding.
pub fn delete(args: &DeleteArgs) -> Result<Done, Failure> {
    let results = args.results.root.as_path();
    if args.runs.is_empty() && args.filter.is_empty() {
        let text = "name the runs to delete, or select them with filters such as `--verdict valid` or `--before 30d`";
        return Err(input(anyhow!(text)));
    }
    let mut runs = chosen(&args.results, &args.filter)?;
    if !args.runs.is_empty() {
        let named = named(results, &args.runs).map_err(input)?;
        runs.retain(|run| named.contains(&run.id));
    }
    let live = if args.dry_run {
        Vec::new()
    } else {
        live_runs(results)?
    };
    let ledger = ResultsLedger::read(results)?;
    let findings = ledger
        .all_findings()
        .into_iter()
        .filter(|_| !args.with_findings);
    let repeated = BTreeMap::from_iter(findings.map(|one| (one.shortest, one.id)));
    let mut done = Deletion {
        dry_run: args.dry_run,
        deleted: Vec::new(),
        kept: Vec::new(),
        bytes: 0,
    };
    let mut dirs = Vec::new();
    for ListedRun { id, .. } in runs {
        let run_dir = Runs::at(results).find(&id)?;
        let foreign = run_dir.require_own_files().err();
        let why = match repeated.get(&id) {
            _ if run_dir.is_in_use() || live.contains(&id) => "it is still in progress".to_owned(),
            _ if foreign.is_some() => foreign.map_or(String::new(), |error| error.to_string()),
            Some(finding) => {
                format!(
                    "it is needed to reproduce {finding} (use --with-findings to delete it anyway)"
                )
            }
            None => {
                dirs.push(run_dir);
                continue;
            }
        };
        done.kept.push(KeptRun { id, why });
    }
    // If an explicitly named run must be kept, the user may have meant another one, so delete nothing.
    if let Some(KeptRun { id, why }) = done.kept.first().filter(|_| !args.runs.is_empty()) {
        let error = anyhow!("cannot delete run {id}: {why}; nothing was deleted");
        return Err(input(error));
    }
    for run_dir in dirs {
        let bytes = run_dir.disk_bytes();
        if !args.dry_run {
            archive_before_deletion(&ledger, &run_dir)?;
            run_dir.delete()?;
        }
        done.bytes += bytes;
        let id = run_dir.id().to_owned();
        done.deleted.push(DeletedRun { id, bytes });
    }
    print(&done, args.json)?;
    Ok(Done::Fine)
}

/// Resolves run names to IDs. Every run must be in this results directory.
fn named(results: &Path, names: &[String]) -> anyhow::Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for name in names {
        let run = Runs::at(results).find(name)?;
        let stored = results.join(run.id()).canonicalize().ok();
        ensure!(
            stored == run.path().canonicalize().ok(),
            "{} is not in {}; pass its results directory with --results",
            run.path().display(),
            results.display()
        );
        ids.insert(run.id().to_owned());
    }
    Ok(ids)
}

/// Cleans up after runs that were killed, and returns the IDs of the runs in progress.
fn live_runs(results: &Path) -> anyhow::Result<Vec<String>> {
    let report = keyquake_runner::heal(results)?;
    if !report.is_empty() {
        eprint!("{report}");
    }
    Ok(report.live)
}

fn print(done: &Deletion, as_json: bool) -> Result<(), Failure> {
    if as_json {
        println!("{}", serde_json::to_string_pretty(done)?);
        return Ok(());
    }
    for run in &done.deleted {
        println!("{}  {}", run.id, size(run.bytes));
    }
    for run in &done.kept {
        println!("{}  kept: {}", run.id, run.why);
    }
    let what = if done.dry_run {
        "would be deleted"
    } else {
        "deleted"
    };
    let count = counted(done.deleted.len() as u64, "run");
    println!("{count} {what}, {}", size(done.bytes));
    Ok(())
}
