//! `keyquake gate`: decides whether a build may be released.

mod dry_run;
mod input;
pub mod record;

use std::path::Path;

use anyhow::ensure;
use keyquake_campaigns::campaign::named::Untried;
use keyquake_campaigns::campaign::releases::warn_of_missing;
use keyquake_campaigns::findings::known::KnownFile;
use keyquake_campaigns::gate::cache::GateCache;
use keyquake_campaigns::gate::decision::{GateScope, decide};
use keyquake_campaigns::gate::parts::of_shard;
use keyquake_campaigns::gate::plans::GatePlan;
use keyquake_campaigns::gate::queue::GateQueue;
use keyquake_campaigns::gate::record::excerpt::carry_over;
use keyquake_campaigns::gate::recorded::RecordExcerpt;
use keyquake_campaigns::gate::report::{GateReport, Problem, ProblemKind};
use keyquake_campaigns::gate::retention::free_space;
use keyquake_campaigns::gate::session::{GateWork, INTERRUPTED, TIME_LIMIT};
use keyquake_campaigns::gate::stage::WrongStage;
use keyquake_campaigns::gate::{TEMPLATES, page};
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::planned::resume;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::counted;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::engine::run_all;
use keyquake_trials::progress::warn;
use keyquake_trials::{Shard, clock};
use serde::Serialize;

use self::input::GateInput;
use super::campaign_preview::example;
use super::sharding::{open_share_store, shared_job};
use crate::cli::GateArgs;
use crate::exit::{Done, Failure, input};

pub fn gate(args: GateArgs) -> Result<Done, Failure> {
    if args.example {
        return example(
            &TEMPLATES,
            args.system.as_deref(),
            (&Default::default(), args.candidate.runtime(args.runtime)),
            None,
        );
    }
    let gate = GateInput::read(&args).map_err(input)?;
    gate.file.system.warnings().into_iter().for_each(warn);
    let known = KnownFile::open(gate.file.known.clone()).map_err(input)?;
    let job = shared_job(&args.share, gate.path(), gate.file.share.as_ref())?;
    check_share(&args, job.as_ref()).map_err(input)?;
    let shard = job
        .as_ref()
        .map(|job| job.part.shard)
        .or(args.share.shard)
        .unwrap_or(Shard::UNSHARDED);
    if args.dry_run {
        return dry_run::dry_run(&gate, shard);
    }
    warn_of_missing(&gate.missing_releases);
    if let Some(time) = args.record {
        return record::record(&gate, time, known, job, shard);
    }
    let (mut report, uploaded) = run(&gate, known, job, shard)?;
    print_report(&args.results.root, &mut report, args.json)?;
    if let Some(path) = &gate.file.gate.baseline
        && args.save_baseline
        && report.verdict == Verdict::Valid
    {
        report.baseline().write(path)?;
        eprintln!(
            "saved the baseline for the next build to {}",
            path.display()
        );
    }
    uploaded?;
    Ok(Done::Stored(report.verdict))
}

/// Runs the trials of a shard. Returns the report, and whether the results reached the `--share` location.
fn run(
    gate: &GateInput<'_>,
    mut known: KnownFile,
    job: Option<SharedJob>,
    shard: Shard,
) -> Result<(GateReport, anyhow::Result<()>), Failure> {
    let GateInput {
        args, file, builds, ..
    } = gate;
    let results = args.results.root.as_path();
    let mut setup = gate.setup()?;
    page::clear(results)?;
    let host = setup.options.host();
    let mut all = gate.plans(&host).map_err(input)?;
    let identities = gate.prepare(&mut all, &host)?;
    let (mut outline, tested) = (
        gate.outline(&all, &identities)?,
        gate.tested(&all, &identities),
    );
    let record = gate.record(&mut all, &identities).map_err(input)?;
    let plans = of_shard(all.all, shard, file.time);
    let mounts_disks = plans
        .iter()
        .flat_map(GatePlan::with_spares)
        .any(Plan::mounts_disks);
    setup.prepare(
        mounts_disks,
        "stopping the running trials; an interrupted gate does not pass",
    )?;
    eprintln!(
        "gate: {} for {}, seed {}, time limit {}",
        counted(plans.len(), "plan"),
        tested.system,
        args.seed,
        humantime::format_duration(file.gate.limit)
    );
    if let Some(RecordExcerpt { summary, .. }) = &record {
        eprintln!(
            "using the record of {}, with {}",
            summary.build,
            counted(summary.trials, "trial")
        );
    }
    let cache = GateCache::open(results, &identities)?;
    outline.name = (!identities.are_fixed()).then(|| match &job {
        Some(job) => job.part.job.clone(),
        None => format!("{:.3}", cache.opened),
    });
    let mut scope = GateScope {
        plans: plans.iter().map(|one| one.name.clone()).collect(),
        interruptions: Vec::new(),
        advice: advice(gate, &cache),
        tested,
        began: clock::timestamp(),
    };
    let work = GateWork {
        gate: job
            .as_ref()
            .map(|job| job.campaign.clone())
            .unwrap_or_default(),
        untried: outline.words.clone(),
        missing: all
            .omitted
            .into_iter()
            .filter(|_| shard.number() == 1)
            .collect(),
        outline,
        record,
        ..GateWork::default()
    };
    let mut queue = GateQueue::new(
        work.clone(),
        file,
        builds,
        &identities,
        &cache,
        results,
        &mut known,
    );
    if let Some(job) = job {
        let share_store = open_share_store(&job, JobKind::Gate)?;
        queue.part = Some(job.part.clone());
        let (share, earlier) = resume(job, share_store, work, results, &setup.work_dir)?;
        setup.options.mark = Some(share.mark.clone());
        queue.share = Some(share);
        if identities.are_fixed() {
            queue.earlier = earlier;
        } else if !earlier.is_empty() {
            eprintln!(
                "those trials run again, because a script or a command on the PATH can start different builds"
            );
        }
    }
    queue.add_all(plans)?;
    let ran = run_all(&mut queue, gate.width(), &setup.options, &setup.progress);
    let is_done = ran.is_ok() && !setup.options.stop.is_stopped();
    drop(setup.progress);
    let (share, part) = (queue.share.take(), queue.part.take());
    let mut work = queue.finish(if is_done { TIME_LIMIT } else { INTERRUPTED });
    let uploaded = share.map_or(Ok(()), |mut share| {
        share.update(None, |shared| shared.clone_from(&work));
        share.end(is_done)
    });
    setup.work_dir.end();
    // Propagate the error only now, so that the results of finished trials are still uploaded.
    ran.map_err(failure)?;
    if setup.options.stop.is_stopped() {
        scope.interruptions.push(Problem::new(
            ProblemKind::Interrupted,
            "gate",
            INTERRUPTED,
            None,
        ));
    }
    if !shard.is_unsharded() {
        // Other shards may have covered the values that this one did not.
        work.untried = Untried::default();
    }
    let mut report = decide(&work, scope, known.read());
    report.command = gate.command();
    report.part = part.filter(|_| !shard.is_unsharded());
    let needed = report.problems.iter().filter_map(|one| one.run.clone());
    if let Err(error) = free_space(results, file.keep, known.read(), report.began, needed) {
        warn(keyquake_runner::with_causes(&error));
    }
    // If a failed gate started over, retrying could pass an intermittent regression.
    if report.verdict == Verdict::Valid {
        cache.finish();
        if shard.is_unsharded() {
            carry_over(&work, results);
        }
    }
    Ok((report, uploaded))
}

fn failure(error: anyhow::Error) -> Failure {
    if error.is::<WrongStage>() {
        input(error)
    } else {
        error.into()
    }
}

fn advice(gate: &GateInput<'_>, cache: &GateCache) -> String {
    if cache.can_continue() {
        return format!("To continue, run: {}", gate.command());
    }
    "Run the gate again, with a higher `limit` in a gate file if necessary. It can continue where it stopped only if \
     the candidate is a compiled binary or an image"
        .to_owned()
}

/// Writes the report to the results directory and prints it.
pub fn print_report(results: &Path, report: &mut GateReport, is_json: bool) -> anyhow::Result<()> {
    page::add_run_details(results, report);
    let page = page::write(results, report)?;
    print_page(report, is_json, || page::markdown(report), &page)
}

fn print_page(
    report: &impl Serialize,
    is_json: bool,
    markdown: impl Fn() -> String,
    page: &Path,
) -> anyhow::Result<()> {
    if is_json {
        println!("{}", serde_json::to_string_pretty(report)?);
        eprintln!("report   {}", page.display());
    } else {
        print_markdown(&format!("{}\nreport   {}", markdown(), page.display()))
    }
    Ok(())
}

/// Rejects options that need the verdict of the whole gate, which a single shard does not have.
fn check_share(args: &GateArgs, job: Option<&SharedJob>) -> anyhow::Result<()> {
    match job {
        None => ensure!(
            args.share.shard.is_none() || args.dry_run,
            "--shard requires --share, because a shard runs only part of the gate and `keyquake merge` computes \
             the verdict"
        ),
        Some(job) => ensure!(
            !args.save_baseline || job.part.shard.is_unsharded(),
            "--save-baseline requires the verdict of the whole gate; with shards, `keyquake merge` writes the \
             baseline of a passing build to gate/baseline.json in its results directory"
        ),
    }
    Ok(())
}
