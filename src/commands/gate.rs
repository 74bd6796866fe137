//! `keyquake gate`: decides whether a build may be released.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::chooser::Chooser;
use keyquake_campaigns::campaign::dry_run::{DiskUse, DryRun, PlannedTrial, drawn_from};
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_campaigns::campaign::kms::check_servers;
use keyquake_campaigns::campaign::named::Untried;
use keyquake_campaigns::campaign::nightly::TRIAL_OVERHEAD;
use keyquake_campaigns::campaign::releases::{drop_missing_releases, warn_of_missing};
use keyquake_campaigns::findings::known::KnownFile;
use keyquake_campaigns::gate::baseline::Baseline;
use keyquake_campaigns::gate::parts::{of_shard, take_settled};
use keyquake_campaigns::gate::previous::queue::{ComparedBuilds, ComparisonQueue};
use keyquake_campaigns::gate::queue::{GateQueue, GateTrial, plans, trial};
use keyquake_campaigns::gate::report::{GateComparison, GateReport, GateTrials};
use keyquake_campaigns::gate::result::{RANDOM, digest};
use keyquake_campaigns::gate::session::{GateOutline, GateWork};
use keyquake_campaigns::gate::{TEMPLATES, page};
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::planned::resume;
use keyquake_cluster::{NetworkMode, allow_own_networks, can_lose_power};
use keyquake_plan::generate::HostCapabilities;
use keyquake_plan::{Plan, Programs};
use keyquake_results::{counted, shell_quote};
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::binaries::{self, digests};
use keyquake_trials::engine::{Trial, run_all};
use keyquake_trials::needs::{MissingNeed, Needs, missing};
use keyquake_trials::plan_features::features;
use keyquake_trials::planned::PlannedTrials;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::width::Width;
use keyquake_trials::{Coverage, Features, Shard, clock};

use super::campaign_preview::example;
use super::sharding::{open_share_store, share_options, shared_job};
use crate::cli::GateArgs;
use crate::exit::{Done, Failure, input};

/// How many times a random trial that does not complete may be replaced by another one.
const SPARES: usize = 3;

/// Runs the trials in the gate file, and prints everything that blocks a release.
pub fn gate(args: GateArgs) -> Result<Done, Failure> {
    let Some(path) = args.file.as_deref().filter(|_| !args.example) else {
        return example(&TEMPLATES, args.system.as_deref());
    };
    let mut file = CampaignFile::read(path).map_err(input)?;
    let rules = file.gate.clone();
    let plans = plans(&file, path).map_err(input)?;
    if plans.is_empty() && rules.random == 0 {
        return Err(input(anyhow!(
            "the gate {} has no trials; add a [[plan]], or set `random` in [gate]",
            path.display()
        )));
    }
    let baseline = match &rules.baseline {
        // With `--save-baseline`, the baseline file may be missing, because the first gate run creates it.
        Some(baseline) if baseline.exists() || !args.save_baseline => Baseline::read(baseline),
        _ => Ok(Baseline::default()),
    };
    let mut baseline = baseline.map_err(input)?;
    let save = args.save_baseline.then_some(rules.baseline.as_deref());
    if save == Some(None) {
        let text = "--save-baseline requires a file name; set `baseline` in [gate]";
        return Err(input(anyhow!(text)));
    }
    let known = KnownFile::open(file.known.clone()).map_err(input)?;
    let binaries = file.programs().map_err(input)?;
    let builds = compared_builds(&args, &file, &binaries).map_err(input)?;
    check_servers(&file.combine.kms).map_err(input)?;
    let configured = match file.gate.random {
        0 => Untried::default(),
        _ => Untried::for_random_trials(&file),
    };
    let missing = drop_missing_releases(&mut file, &binaries).map_err(input)?;
    let job = shared_job(&args.share, path, file.share.as_ref())?;
    check_share(&args, job.as_ref()).map_err(input)?;
    let part = job.as_ref().map(|job| job.part.clone());
    let shard = part
        .as_ref()
        .map(|part| part.shard)
        .or(args.share.shard)
        .unwrap_or(Shard::UNSHARDED);
    if args.dry_run {
        return dry_run(&args, &file, plans, &binaries, missing, shard);
    }
    warn_of_missing(&missing);
    let results = args.results.root.as_path();
    let dir_spec = (".gate", "gate");
    let mut setup = TrialSetup::open(results, dir_spec, NetworkMode::Auto, binaries.clone())?;
    let host = HostCapabilities {
        network: Some(&setup.options.network),
        power: can_lose_power(),
    };
    let random = random_trials(&file, &binaries, host, args.seed)?;
    let outline = GateOutline {
        plans: plans
            .iter()
            .map(named_digest)
            .collect::<anyhow::Result<_>>()?,
        random: random.len(),
        seed: args.seed,
        programs: digests(&binaries)?,
        words: configured.clone(),
        slower: rules.slower,
        inconclusive: rules.inconclusive.clone(),
        baseline: baseline.clone(),
        previous: builds
            .as_ref()
            .map_or(Ok(Vec::new()), |builds| digests(builds.previous()))?,
        block_pre_existing: rules.block_pre_existing,
    };
    let all = plans.into_iter().chain(random).collect();
    let mut trials = of_shard(all, shard, file.time);
    // Drop the baselines of plans that other shards run.
    baseline.plans.retain(|name, _| {
        !outline.names(name) || trials.iter().any(|trial| trial.about.name == *name)
    });
    let named_plans: Vec<_> = trials.iter().flat_map(with_spares).collect();
    let mounts_disks = named_plans.iter().any(|(_, plan)| plan.mounts_disks());
    let then = "stopping the running trials; the remaining trials will not count as passed";
    setup.prepare(mounts_disks, then)?;
    let started = clock::timestamp();
    let random = trials
        .iter()
        .filter(|trial| trial.about.name == RANDOM)
        .count();
    eprintln!(
        "gate: {} and {}, seed {}, time limit {}",
        counted((trials.len() - random) as u64, "plan"),
        counted(random as u64, "random trial"),
        args.seed,
        humantime::format_duration(rules.limit)
    );
    let mut queue = GateQueue {
        untried: configured,
        trials: PlannedTrials::new([]),
        baseline: &baseline,
        slower: rules.slower,
        until: clock::now() + rules.limit,
        results,
        known,
        done: Vec::new(),
        missing: Vec::new(),
        share: None,
    };
    if let Some(job) = job {
        open_share(job, outline, &mut trials, &mut queue, &mut setup)?;
    }
    for trial in &mut trials {
        trial.about.part.clone_from(&part);
    }
    queue.trials = PlannedTrials::new(trials);
    let width = || Width::fixed(Some(args.side_by_side));
    let mut compared = Vec::new();
    let ran = run_all(&mut queue, width(), &setup.options, &setup.progress).and_then(|()| {
        let Some(builds) = &builds else { return Ok(()) };
        let mut comparison =
            ComparisonQueue::new(builds, named_plans, &queue.done, results, queue.until)?;
        let ran = run_all(&mut comparison, width(), &setup.options, &setup.progress);
        compared = comparison.samples;
        ran
    });
    let is_done = ran.is_ok() && !setup.options.stop.is_stopped();
    drop(setup.progress);
    queue.give_up("the gate was stopped before the trial ran");
    let share = queue.share.take();
    let upload_result = share.map(|mut share| {
        share.update(None, |work| {
            work.missing.clone_from(&queue.missing);
            work.untried.clone_from(&queue.untried);
            work.compared.clone_from(&compared);
        });
        share.end(is_done)
    });
    // Propagate the error only now, so that the results of finished trials are still uploaded.
    ran?;
    setup.work_dir.end();
    let untried = if shard.is_unsharded() {
        queue.untried
    } else {
        // Don't report which configured options this shard left untested, because other shards may have tested them.
        Untried::default()
    };
    let command = command(&args, path);
    let advice = if builds.as_ref().is_some_and(ComparedBuilds::can_continue) {
        format!("To continue the comparison, run: {command}")
    } else {
        "Raise `limit` in the gate file. A comparison can be resumed only if the builds are identified by a binary or \
         an image digest"
            .to_owned()
    };
    let trials = GateTrials {
        done: &queue.done,
        missing: &queue.missing,
        comparison: builds.as_ref().map(|_| GateComparison {
            plans: &compared,
            advice: &advice,
        }),
    };
    let mut report = GateReport::of(
        trials,
        &rules,
        &baseline,
        queue.known.read(),
        &untried,
        started,
    );
    report.command = command;
    report.part = part.filter(|_| !shard.is_unsharded());
    print_report(results, &report, args.json)?;
    if let Some(Some(path)) = save.filter(|_| report.verdict.exit_code() == 0) {
        report.baseline().write(path)?;
        eprintln!(
            "saved the baseline for the next build to {}",
            path.display()
        );
    }
    upload_result.transpose()?;
    Ok(Done::Stored(report.verdict))
}

/// Returns the current and previous builds to compare, or `None` if neither the options nor the gate file name a
/// previous release.
fn compared_builds(
    args: &GateArgs,
    file: &CampaignFile,
    candidate: &Programs,
) -> anyhow::Result<Option<ComparedBuilds>> {
    let sources = [
        (&args.previous_binary, &args.previous_image),
        (&file.gate.previous_binary, &file.gate.previous_image),
    ];
    let Some((binaries, images)) = sources
        .into_iter()
        .find(|(binaries, images)| binaries.len() + images.len() > 0)
    else {
        return Ok(None);
    };
    let previous = binaries::parse(binaries, images).context("invalid previous release")?;
    ComparedBuilds::new(&args.results.root, candidate, previous).map(Some)
}

/// Returns the name and plan of a trial and of each of its replacements.
fn with_spares(trial: &Trial<GateTrial>) -> impl Iterator<Item = (String, Plan)> {
    let spares = trial.about.spares.iter().map(|spare| &spare.plan);
    std::iter::once(&trial.plan)
        .chain(spares)
        .map(|plan| (trial.about.name.clone(), plan.clone()))
}

/// Starts uploading results to the `--share` location, and skips the trials that already have a result from an earlier
/// invocation of this shard.
fn open_share(
    job: SharedJob,
    outline: GateOutline,
    trials: &mut Vec<Trial<GateTrial>>,
    queue: &mut GateQueue<'_>,
    setup: &mut TrialSetup,
) -> Result<(), Failure> {
    let share_store = open_share_store(&job, JobKind::Gate)?;
    let work = GateWork {
        gate: job.campaign.clone(),
        outline,
        done: Vec::new(),
        missing: Vec::new(),
        untried: Untried::default(),
        compared: Vec::new(),
    };
    let (mut share, earlier) = resume(job, share_store, work, queue.results, &setup.work_dir)?;
    setup.options.mark = Some(share.mark.clone());
    let earlier = earlier.into_iter().flat_map(|work| work.done).collect();
    for (trial, result) in take_settled(trials, earlier, queue.baseline, queue.slower)? {
        eprintln!(
            "gate: {} was already completed in run {}",
            trial.name, result.trial.id
        );
        if let Some(tried) = result.trial.tried() {
            queue.untried.note(&trial.named, tried);
        }
        queue.done.push(result);
    }
    share.update(None, |work| work.done.clone_from(&queue.done));
    queue.share = Some(share);
    Ok(())
}

/// Writes the report to the results directory and prints it.
pub fn print_report(results: &Path, report: &GateReport, is_json: bool) -> anyhow::Result<()> {
    let page = page::write(results, report)?;
    if is_json {
        println!("{}", serde_json::to_string_pretty(report)?);
        eprintln!("report   {}", page.display());
    } else {
        print_markdown(&format!(
            "{}\nreport   {}",
            page::markdown(report),
            page.display()
        ))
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

/// Returns the name of a plan and the digest of its contents.
fn named_digest(trial: &Trial<GateTrial>) -> anyhow::Result<(String, String)> {
    Ok((trial.about.name.clone(), digest(&trial.plan)?))
}

/// Generates the random trials of a gate. The same seed yields the same trials.
fn random_trials(
    file: &CampaignFile,
    binaries: &Programs,
    host: HostCapabilities<'_>,
    seed: u64,
) -> Result<Vec<Trial<GateTrial>>, Failure> {
    let mut chooser = Chooser::new(file, binaries, host, seed, Shard::UNSHARDED);
    let mut coverage = Coverage::default();
    chooser.survey(&mut coverage).map_err(input)?;
    let mut random: Vec<Trial<GateTrial>> = Vec::new();
    let count = file.gate.random;
    for number in 0..count * (1 + SPARES) {
        let generated = chooser
            .next(&mut coverage, &Features::default())
            .map_err(input)?;
        coverage.start(&features(&generated.plan));
        if number < count {
            random.push(trial(RANDOM.to_owned(), generated));
        } else {
            random[number % count].about.spares.push(generated);
        }
    }
    Ok(random)
}

fn command(args: &GateArgs, file: &Path) -> String {
    let file = shell_quote(file.as_os_str());
    let mut argv = vec![format!(
        "keyquake gate {file} --seed {} --parallel {}",
        args.seed, args.side_by_side
    )];
    for (option, values) in [
        ("--previous-binary", &args.previous_binary),
        ("--previous-image", &args.previous_image),
    ] {
        argv.extend(
            values
                .iter()
                .map(|value| format!("{option} {}", shell_quote(value.as_ref()))),
        );
    }
    argv.push(format!(
        "--results {}",
        shell_quote(args.results.root.as_os_str())
    ));
    argv.extend(args.save_baseline.then(|| "--save-baseline".to_owned()));
    argv.extend(share_options(&args.share));
    argv.join(" ")
}

/// Prints the trials that would run.
fn dry_run(
    args: &GateArgs,
    file: &CampaignFile,
    plans: Vec<Trial<GateTrial>>,
    binaries: &Programs,
    missing_binaries: Vec<String>,
    shard: Shard,
) -> Result<Done, Failure> {
    let power = can_lose_power();
    let network = allow_own_networks(NetworkMode::Auto)?;
    let host = HostCapabilities {
        network: Some(&network),
        power,
    };
    let random = random_trials(file, binaries, host, args.seed)?;
    let all = of_shard(plans.into_iter().chain(random).collect(), shard, file.time);
    let all = || all.iter();
    let needs: Vec<Needs> = all()
        .map(|trial| Needs::of_plan(&trial.about.name, &trial.plan))
        .collect();
    let unused = Available::on_this_host(file.system, &network).unused(&file.combine);
    let mut missing = missing(&needs, binaries, &network)?;
    missing.extend(MissingNeed::binaries(missing_binaries));
    let times = all().map(|trial| trial.plan.time + TRIAL_OVERHEAD);
    let longest = times.clone().max().unwrap_or_default();
    let parallel = args.side_by_side as usize;
    let takes = (times.sum::<Duration>() / args.side_by_side).max(longest);
    let planned = all().map(|trial| PlannedTrial::new(&trial.about.name, &trial.plan, None));
    let dry_run = DryRun {
        trials: planned.collect(),
        random: 0,
        drawn_from: drawn_from(file),
        unused,
        parallel,
        takes_s: takes.as_secs(),
        disk: DiskUse::of(file, &args.results.root)?,
        missing,
    };
    if args.json {
        println!("{}", serde_json::to_string_pretty(&dry_run)?);
        return Ok(Done::Fine);
    }
    print!("{dry_run}");
    if takes > file.gate.limit {
        println!(
            "not all trials will run, because they need longer than the gate's time limit (`limit`) of {}",
            humantime::format_duration(file.gate.limit)
        );
    }
    Ok(Done::Fine)
}

#[cfg(test)]
mod tests {
    use keyquake_systems::SystemName;

    use super::*;

    #[test]
    fn random_trials_of_the_example_cover_all_its_values() {
        let host = HostCapabilities {
            network: None,
            power: true,
        };
        for system in SystemName::all() {
            let text =
                TEMPLATES.example(system.as_str(), system, &Available::new(system, |_| None));
            let file = CampaignFile::parse(&text).unwrap();
            let is_slow = std::env::var_os("KEYQUAKE_SLOW").is_some();
            for seed in 1..=if is_slow { 3 } else { 1 } {
                let mut untried = Untried::for_random_trials(&file);
                let Ok(trials) = random_trials(&file, &Programs::default(), host, seed) else {
                    panic!("no trials for {system}");
                };
                for trial in trials {
                    untried.note(&trial.about.named, &features(&trial.plan));
                }
                let untried = Vec::from_iter(untried.all());
                assert_eq!(untried, [] as [&_; 0], "{system}, seed {seed}");
            }
        }
    }
}
