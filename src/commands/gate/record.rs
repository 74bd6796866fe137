//! `keyquake gate --record`: runs the plans of a gate on one build, so that later gates know its old bugs.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use keyquake_campaigns::findings::known::KnownFile;
use keyquake_campaigns::gate::identity::short_name;
use keyquake_campaigns::gate::parts::of_shard;
use keyquake_campaigns::gate::record::files::RecordFiles;
use keyquake_campaigns::gate::record::queue::RecordQueue;
use keyquake_campaigns::gate::record::report::RecordReport;
use keyquake_campaigns::gate::record::session::{RecordOutline, RecordWork};
use keyquake_campaigns::gate::retention::free_space;
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::planned::resume;
use keyquake_results::counted;
use keyquake_trials::engine::run_all;
use keyquake_trials::progress::warn;
use keyquake_trials::{Shard, clock};

use super::input::GateInput;
use super::{failure, print_page};
use crate::commands::sharding::open_share_store;
use crate::exit::{Done, Failure, input};

pub(super) fn record(
    gate: &GateInput<'_>,
    time: Duration,
    mut known: KnownFile,
    job: Option<SharedJob>,
    shard: Shard,
) -> Result<Done, Failure> {
    let (file, results) = (&gate.file, gate.args.results.root.as_path());
    if gate.builds.candidate.all().next().is_none() {
        return Err(input(anyhow!(
            "no build to record; pass --binary or --image"
        )));
    }
    let mut setup = gate.setup()?;
    let (host, began) = (setup.options.host(), clock::timestamp());
    let mut all = gate.plans(&host).map_err(input)?;
    let identities = gate.prepare(&mut all, &host)?;
    if !identities.candidate.is_fixed {
        return Err(input(anyhow!(
            "cannot record a script, because it can start a different build later; pass a compiled binary or an image"
        )));
    }
    for (name, why) in &all.omitted {
        warn(format_args!("not recording {name}: {why}"));
    }
    let deadline = clock::now()
        .checked_add(time)
        .ok_or_else(|| input(anyhow!("the time of --record is too long")))?;
    let work = RecordWork {
        outline: RecordOutline {
            system: file.system.as_str().to_owned(),
            build: short_name(&identities.candidate.parts),
            plans: all.all.iter().map(|one| one.name.clone()).collect(),
        },
        ..RecordWork::default()
    };
    let plans = of_shard(all.all, shard, file.time);
    let mounts_disks = plans.iter().any(|one| one.plan.mounts_disks());
    setup.prepare(
        mounts_disks,
        "stopping the running trials; the finished ones stay in the record",
    )?;
    let RecordOutline { system, build, .. } = &work.outline;
    eprintln!(
        "recording {} for {system} {build}, for {}",
        counted(plans.len(), "plan"),
        humantime::format_duration(time)
    );
    let (files, part) = (
        RecordFiles::at(results, system),
        job.as_ref().map(|job| job.part.clone()),
    );
    let (mut share, mut earlier) = (None, Vec::new());
    if let Some(job) = job {
        let share_store = open_share_store(&job, JobKind::Record)?;
        let (uploads, resumed) = resume(job, share_store, work.clone(), results, &setup.work_dir)?;
        setup.options.mark = Some(uploads.mark.clone());
        (share, earlier) = (Some(uploads), resumed);
    }
    let mut queue = RecordQueue::new(
        work,
        earlier,
        plans,
        (&gate.builds, &identities),
        results,
        deadline,
    )
    .map_err(input)?;
    (queue.share, queue.part) = (share, part);
    let ran = run_all(&mut queue, gate.width(), &setup.options, &setup.progress);
    let is_stopped = setup.options.stop.is_stopped();
    drop(setup.progress);
    let share = queue.share.take();
    let work = queue.finish();
    let uploaded = share.map_or(Ok(()), |mut share| {
        share.update(None, |shared| shared.clone_from(&work));
        share.end(ran.is_ok() && !is_stopped)
    });
    setup.work_dir.end();
    ran.map_err(failure)?;
    let interruptions =
        Vec::from_iter(is_stopped.then(|| "the recording was interrupted".to_owned()));
    let report = RecordReport::of(work, &files, known.read(), interruptions)?;
    let needed = report.changes.iter().map(|one| one.run.clone());
    if let Err(error) = free_space(results, file.keep, known.read(), began, needed) {
        warn(keyquake_runner::with_causes(&error));
    }
    let done = print_report(results, &report, gate.args.json)?;
    uploaded?;
    Ok(done)
}

/// Writes the report to the results directory and prints it.
pub fn print_report(results: &Path, report: &RecordReport, is_json: bool) -> anyhow::Result<Done> {
    print_page(
        report,
        is_json,
        || report.markdown(),
        &report.write(results)?,
    )?;
    Ok(Done::Stored(report.verdict))
}
