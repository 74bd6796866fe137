//! `keyquake campaign`: runs as many trials as fit in the given time, and summarizes them.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use keyquake_campaigns::campaign::available::Available;
use keyquake_campaigns::campaign::avoidance::Avoidance;
use keyquake_campaigns::campaign::backoff::FailureBackoff;
use keyquake_campaigns::campaign::batches::RepeatBatches;
use keyquake_campaigns::campaign::chooser::Chooser;
use keyquake_campaigns::campaign::example::CAMPAIGN;
use keyquake_campaigns::campaign::file::CampaignFile;
use keyquake_campaigns::campaign::fixed::{FixedTrial, FixedTrials, fixed_trials};
use keyquake_campaigns::campaign::inconclusive::CampaignNotes;
use keyquake_campaigns::campaign::kms::check_servers;
use keyquake_campaigns::campaign::named::Untried;
use keyquake_campaigns::campaign::new_findings::NewFindings;
use keyquake_campaigns::campaign::nightly::{CampaignQueue, TRIAL_OVERHEAD};
use keyquake_campaigns::campaign::on_new::OnNew;
use keyquake_campaigns::campaign::releases::{drop_missing_releases, warn_of_missing};
use keyquake_campaigns::campaign::shared::OpenShare;
use keyquake_campaigns::campaign::summary::CampaignSummary;
use keyquake_campaigns::campaign::{history, output, page, preflight, reach};
use keyquake_campaigns::findings::catch_up::WORK_DIR;
use keyquake_campaigns::findings::known::KnownFile;
use keyquake_campaigns::findings::store::TrialStore;
use keyquake_campaigns::follow_up::FollowUpQueue;
use keyquake_campaigns::regressions::builds::KeptBuilds;
use keyquake_campaigns::share::job::SharedJob;
use keyquake_nemesis::POWER_LOSS;
use keyquake_plan::{Programs, RuntimeName};
use keyquake_results::shell_quote;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::engine::run_all;
use keyquake_trials::progress::warn;
use keyquake_trials::setup::{TrialSetup, host_support, network_mode};
use keyquake_trials::width::Width;
use keyquake_trials::{Shard, clock};

use super::campaign_input;
use super::campaign_preview::{coverage, dry_run, example};
use super::quoted_options::quoted_options;
use super::sharding::{share_options, shared_job};
use crate::cli::CampaignArgs;
use crate::exit::{Done, Failure, input, run_failure};

/// A campaign that this host can run.
struct GivenCampaign {
    file: CampaignFile,
    fixed: Vec<FixedTrial>,
    known: KnownFile,
    programs: Programs,
    /// The values that the trials must cover. Releases without a binary are not among them.
    configured: Untried,
    job: Option<SharedJob>,
}

/// Runs trials until the time is up, and prints the summary.
pub fn campaign(args: CampaignArgs) -> Result<Done, Failure> {
    if args.example {
        let programs = args.programs.read().map_err(input)?;
        let builds = (&programs, args.programs.runtime(args.runtime));
        return example(&CAMPAIGN, args.system.as_deref(), builds, args.kms);
    }
    let (mut file, binaries) = campaign_input::read(&args)?;
    file.system.warnings().into_iter().for_each(warn);
    let fixed = fixed_trials(&file).map_err(input)?;
    let known = KnownFile::open(file.known.clone()).map_err(input)?;
    check_servers(&file.combine.kms).map_err(input)?;
    let missing = drop_missing_releases(&mut file, &binaries).map_err(input)?;
    let host = host_support(&file.runtimes().map_err(input)?)?;
    file.no_file_triggers = host.prevents(&POWER_LOSS, file.combine.runtimes());
    if args.coverage {
        return coverage(&args, &file, &binaries, &host);
    }
    check_time(args.time, &file, &fixed).map_err(input)?;
    file.combine.check_cluster_sizes().map_err(input)?;
    if args.dry_run {
        dry_run(&args, &file, &fixed, &binaries, &missing, &host)?;
    }
    preflight::check(&file, &fixed, &binaries, &host).map_err(run_failure)?;
    let path = args
        .file
        .as_deref()
        .unwrap_or(Path::new(file.system.as_str()));
    let job = shared_job(&args.share, path, file.share.as_ref())?;
    if args.dry_run {
        return Ok(Done::Fine);
    }
    warn_of_missing(&missing);
    let configured = Untried::of(&file);
    let given = GivenCampaign {
        file,
        fixed,
        known,
        programs: binaries,
        configured,
        job,
    };
    run(&args, given)
}

/// Fails if no random trial fits in the campaign's `time`, and warns of each fixed plan that does not fit.
fn check_time(time: Duration, file: &CampaignFile, fixed: &[FixedTrial]) -> anyhow::Result<()> {
    let (limit, trial) = (humantime::format_duration(time), file.time + TRIAL_OVERHEAD);
    ensure!(
        time >= trial,
        "--time {limit} is too short for one trial, which takes {}; --time is the length of the campaign, and \
         `time` in a campaign file is the length of each trial",
        humantime::format_duration(trial)
    );
    for one in fixed
        .iter()
        .filter(|one| one.plan.time + TRIAL_OVERHEAD > time)
    {
        warn(format_args!(
            "--time {limit} is too short for the plan {}",
            one.file.display()
        ));
    }
    Ok(())
}

/// Prepares the trials, runs them, and prints the summary.
fn run(args: &CampaignArgs, given: GivenCampaign) -> Result<Done, Failure> {
    let GivenCampaign {
        file,
        fixed,
        known,
        programs: binaries,
        configured,
        job,
    } = given;
    let results = args.results.root.as_path();
    let mut setup = open_setup(results, &file, &fixed, binaries.clone())?;
    let mut store = TrialStore::open(results, &setup.work_dir)?;
    let builds = KeptBuilds::open(results, &file, &binaries)?;
    let part = job.as_ref().map(|job| job.part.clone());
    let of_job = part.as_ref().map(|part| part.shard);
    let shard = of_job.or(args.share.shard).unwrap_or(Shard::UNSHARDED);
    let share = job
        .as_ref()
        .map(|job| OpenShare::open(job, &mut store))
        .transpose()
        .map_err(input)?;
    let before = share.as_ref().map_or(0, OpenShare::trials_before);
    let left = share.as_ref().map(|share| share.time_left(args.time));
    let random = || u64::from(rand::random::<u32>());
    let seed = args.seed.unwrap_or_else(random);
    // Offset the seed, so that a restarted shard continues with different trials.
    let own_seed = seed.wrapping_add(before as u64);
    let (host, runtimes) = (setup.options.host(), file.combine.runtimes());
    let mut chooser = Chooser::new(
        &file,
        &binaries,
        host.capabilities(runtimes),
        own_seed,
        shard,
    );
    let mut coverage = store
        .totals()
        .coverage(&file.system.to_string())
        .of_shard(shard);
    // A shard needs the frequency of each feature to estimate what the others have tested.
    let checked = if shard.is_unsharded() {
        chooser.validate(&mut coverage)
    } else {
        chooser.survey(&mut coverage)
    };
    checked.map_err(input)?;
    eprintln!(
        "campaign with seed {seed}: {} already stored in {}",
        keyquake_results::counted(store.totals().rows.len(), "trial"),
        results.display()
    );
    let command = command(args, seed);
    let uploads = share.map(|share| {
        share.upload(
            &file,
            &command,
            &configured,
            results,
            &setup.work_dir,
            &store,
        )
    });
    setup.options.mark = uploads.as_ref().map(|uploads| uploads.mark.clone());
    let nightly = CampaignQueue {
        file: &file,
        fixed: FixedTrials {
            all: fixed,
            shard,
            started: before as u32,
        },
        chooser,
        coverage,
        new_findings: NewFindings::new(file.on_new.as_ref().map(|command| {
            let work = setup.work_dir.results();
            OnNew::start(command, &file.folder, &work)
        })),
        until_found: args.until_found,
        has_found: false,
        listed: Vec::new(),
        build_name: args
            .build_name
            .clone()
            .filter(|_| binaries.all().count() <= 1),
        previous: history::read(results)
            .first()
            .map(history::CampaignHead::id),
        avoidance: Avoidance::default(),
        command,
        store,
        trials: BTreeMap::new(),
        results,
        until: clock::now() + left.unwrap_or(args.time),
        repeats: VecDeque::new(),
        batches: RepeatBatches::default(),
        running: 0,
        began: clock::timestamp(),
        stop: setup.options.stop.clone(),
        backoff: FailureBackoff::new(args.time),
        known,
        notes: CampaignNotes {
            untried: configured,
            situations: reach::applicable(&file),
            unused: Available::on_this_host(file.system, &binaries, &host, runtimes)
                .unused(&file.combine),
            ..CampaignNotes::default()
        },
        part,
        uploads,
    };
    let (summary, upload_result) = run_trials(nightly, builds, args, setup)?;
    print_summary(results, &summary, args.json)?;
    upload_result?;
    Ok(Done::Stored(summary.verdict))
}

fn open_setup(
    results: &Path,
    file: &CampaignFile,
    fixed: &[FixedTrial],
    binaries: Programs,
) -> anyhow::Result<TrialSetup> {
    let network = network_mode(&file.runtimes()?);
    let mut setup = TrialSetup::open(results, (WORK_DIR, "campaign"), network, binaries)?;
    let mounts_disks = may_mount(file) || fixed.iter().any(|one| one.plan.mounts_disks());
    let then =
        "stopping the running trials; the next campaign will continue where this one stopped";
    setup.prepare(mounts_disks, then)?;
    Ok(setup)
}

/// Runs trials until the time is up. Returns the summary, along with a separate error if some of this shard's results
/// could not be uploaded to the `--share` location.
fn run_trials(
    mut nightly: CampaignQueue<'_>,
    builds: KeptBuilds,
    args: &CampaignArgs,
    setup: TrialSetup,
) -> anyhow::Result<(CampaignSummary, anyhow::Result<()>)> {
    let host = setup.options.host();
    nightly.resume_repeats(|plan| host.check(plan, &setup.options.programs).is_ok())?;
    let name = args.build_name.as_deref();
    let mut queue = FollowUpQueue::new(
        nightly,
        builds,
        name,
        (setup.options.programs.clone(), host),
    );
    let ran = run_all(
        &mut queue,
        Width::given_or_light(args.side_by_side),
        &setup.options,
        &setup.progress,
    );
    let mut nightly = queue.end();
    nightly.new_findings.end();
    let is_stopped = setup.options.stop.is_stopped() && !nightly.has_found;
    let is_done = ran.is_ok() && !is_stopped;
    let upload_result = nightly.uploads.take().map(|uploads| uploads.end(is_done));
    drop(setup.progress);
    ran?;
    setup.work_dir.end();
    nightly.free_space()?;
    nightly.store.save();
    if is_stopped {
        let reason = "the campaign was interrupted before its time was up";
        nightly.notes.gave_up.get_or_insert(reason.to_owned());
    }
    Ok((nightly.summary(), upload_result.unwrap_or(Ok(()))))
}

fn print_summary(results: &Path, summary: &CampaignSummary, is_json: bool) -> anyhow::Result<()> {
    let page = output::write(results, summary)?;
    if is_json {
        println!("{}", serde_json::to_string_pretty(summary)?)
    } else {
        print_markdown(&format!(
            "{}\nsummary  {}",
            page::markdown(summary),
            page.display()
        ))
    }
    Ok(())
}

/// Returns the command line that repeats this campaign with the same trials.
fn command(args: &CampaignArgs, seed: u64) -> String {
    let mut argv = vec!["keyquake campaign".to_owned()];
    argv.extend(args.file.iter().map(|file| shell_quote(file.as_os_str())));
    argv.extend(quoted_options(&[
        ("--system", args.system.as_slice()),
        ("--binary", &args.programs.binary),
        ("--image", &args.programs.image),
        ("--build-name", args.build_name.as_slice()),
    ]));
    argv.extend(args.runtime.map(|runtime| format!("--runtime {runtime}")));
    argv.extend(args.kms.map(|kms| format!("--kms {}", kms.as_str())));
    argv.extend([
        format!(
            "--time {}",
            humantime::format_duration(args.time)
                .to_string()
                .replace(' ', "")
        ),
        format!("--seed {seed}"),
    ]);
    argv.extend(share_options(&args.share));
    let width = args.side_by_side.iter();
    argv.extend(width.map(|width| format!("--parallel {width}")));
    argv.join(" ")
}

/// Returns whether a random trial may use disks that this process must mount.
fn may_mount(file: &CampaignFile) -> bool {
    let has_disks = file.no_file_triggers.is_none()
        || file
            .combine
            .fault_kinds()
            .iter()
            .any(|kind| kind.needs_disks);
    has_disks && file.combine.runtimes().contains(&RuntimeName::Process)
}
