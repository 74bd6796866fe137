//! `keyquake merge`: combines the results that several hosts uploaded to a share (a directory or S3 prefix).

use anyhow::anyhow;
use keyquake_campaigns::campaign::merge::{MergedCampaigns, SharedCampaigns};
use keyquake_campaigns::campaign::page;
use keyquake_campaigns::campaign::summary::CampaignSummary;
use keyquake_campaigns::findings::catch_up::WORK_DIR;
use keyquake_campaigns::findings::known::KnownFindings;
use keyquake_campaigns::findings::store::TrialStore;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::store::ShareStore;
use keyquake_campaigns::{gate, repeat};
use keyquake_judge::Verdict;
use keyquake_results::{counted, shell_quote};
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::work_dir::WorkDir;
use serde::Serialize;

use super::gate::{print_report, record};
use super::merged_job::merged_job;
use crate::cli::MergeArgs;
use crate::exit::{Done, Failure, input};

/// The file in the results directory that receives the performance baseline of a passing gate.
const BASELINE: &str = "gate/baseline.json";

/// The output of `--json`.
#[derive(Serialize)]
struct Merged<'a> {
    /// The worst verdict of the jobs.
    verdict: Verdict,
    /// The jobs that determine the verdict.
    jobs: Vec<&'a CampaignSummary>,
    /// The uploaded files that could not be read, and the runs that are missing from the upload location.
    missing: Vec<String>,
}

pub fn merge(args: &MergeArgs) -> Result<Done, Failure> {
    let share_store = ShareStore::existing(&args.place).map_err(input)?;
    match merged_job(args, &share_store)? {
        (JobKind::Gate, job) => merge_gate(args, &share_store, &job),
        (JobKind::Record, job) => merge_record(args, &share_store, &job),
        (JobKind::Replay, job) => merge_replay(args, &share_store, &job),
        (JobKind::Campaign, _) => merge_campaigns(args, &share_store),
    }
}

fn merge_gate(args: &MergeArgs, share_store: &ShareStore, job: &str) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let results = args.results.root.as_path();
    let mut report = gate::merge::merge(share_store, job, &known, results)?;
    let share = shell_quote(args.place.as_ref());
    report.command = format!("keyquake merge {share} --job {job}");
    print_report(results, &mut report, args.json)?;
    if report.verdict == Verdict::Valid {
        report.baseline().write(&results.join(BASELINE))?;
    }
    Ok(Done::Stored(report.verdict))
}

fn merge_record(args: &MergeArgs, share_store: &ShareStore, job: &str) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let report = gate::record::merge::merge(share_store, job, &known, &args.results.root)?;
    Ok(record::print_report(
        &args.results.root,
        &report,
        args.json,
    )?)
}

fn merge_replay(args: &MergeArgs, share_store: &ShareStore, job: &str) -> Result<Done, Failure> {
    let (text, verdict) =
        repeat::merge::merge(share_store, job, &args.results.root)?.render(args.json)?;
    println!("{text}");
    Ok(verdict.map_or(Done::Fine, Done::Judged))
}

fn merge_campaigns(args: &MergeArgs, share_store: &ShareStore) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let mut shared = SharedCampaigns::open(share_store)?;
    let name = share_store.name();
    if shared.found.sessions.is_empty() && shared.found.damaged.is_empty() {
        return Err(input(anyhow!(
            "{name} contains no results; upload results with `keyquake campaign FILE --share {name}`"
        )));
    }
    let results = args.results.root.as_path();
    let work_dir = WorkDir::open(results, WORK_DIR, "campaign or merge")?;
    let mut store = TrialStore::open(results, &work_dir)?;
    let MergedCampaigns {
        deciding,
        trials,
        mut missing,
    } = shared.merge(args.job.as_deref(), &known, &mut store, &work_dir)?;
    let found = &shared.found;
    eprintln!(
        "merged {} from {} into {}",
        counted(trials, "trial"),
        counted(found.sessions.len(), "session"),
        results.display()
    );
    missing.extend(found.damaged.iter().map(ToString::to_string));
    for what in &missing {
        eprintln!("warning: skipped {what}");
    }
    if let Err(error) = shared.free_space(store.totals()) {
        eprintln!("warning: {}", keyquake_runner::with_causes(&error));
    }
    work_dir.end();
    let jobs = Vec::from_iter(deciding.iter().map(|(summary, _)| summary));
    let mut names = Vec::from_iter(found.sessions.iter().map(|one| one.part.job.as_str()));
    names.sort_unstable();
    names.dedup();
    if let Some(job) = args.job.as_ref().filter(|_| jobs.is_empty()) {
        let error = anyhow!("unknown job {job} in {name}");
        return Err(input(keyquake_plan::names::unknown(error, job, &names)));
    }
    // If an uploaded file is unreadable and its job is unknown, any job may be missing results, so the verdict is
    // inconclusive.
    let homeless = found
        .damaged
        .iter()
        .any(|object| object.is_ours && !object.job().is_some_and(|job| names.contains(&job)));
    let homeless = homeless.then_some(Verdict::Inconclusive);
    let verdicts = jobs.iter().map(|summary| summary.verdict);
    let verdict = verdicts
        .chain(homeless)
        .max()
        .unwrap_or(Verdict::Inconclusive);
    if args.json {
        let merged = Merged {
            verdict,
            jobs,
            missing,
        };
        println!("{}", serde_json::to_string_pretty(&merged)?);
        return Ok(Done::Stored(verdict));
    }
    for (summary, page) in &deciding {
        print_markdown(&format!(
            "{}\nsummary  {}",
            page::markdown(summary),
            page.display()
        ));
    }
    Ok(Done::Stored(verdict))
}
