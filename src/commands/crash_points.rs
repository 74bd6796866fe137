//! `keyquake crash-points`: does an operation survive a crash at each of its steps?

use anyhow::anyhow;
use keyquake_campaigns::crash_points::operation::CrashedOperation;
use keyquake_campaigns::crash_points::page;
use keyquake_campaigns::crash_points::recorded::list;
use keyquake_campaigns::crash_points::sweep::sweep;
use keyquake_cluster::{NetworkMode, enter_own_mounts};
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::width::Width;

use crate::cli::CrashPointsArgs;
use crate::commands::run::without_mounts;
use crate::exit::{Done, Failure, input};

/// Runs the trials that are not done yet, and prints all of them.
pub fn crash_points(args: &CrashPointsArgs) -> Result<Done, Failure> {
    let operation = CrashedOperation::new(
        args.operation,
        args.node.as_deref(),
        args.system,
        args.plan.as_deref(),
        &args.by,
        args.like.as_deref(),
    )
    .map_err(input)?;
    let listing = operation.listing()?;
    let cluster = &listing.cluster;
    let programs = args.programs.for_store(cluster.system, cluster.runtime);
    let programs = programs.map_err(input)?;
    let folder = (".crash-points", "crash-points");
    let results = &args.results.root;
    let mut setup = TrialSetup::open(results, folder, NetworkMode::Auto, programs)?;
    if listing.mounts_disks() {
        let instead = "use a machine that permits it: crash-points needs them";
        enter_own_mounts().map_err(|error| without_mounts(error, instead))?;
    }
    let then = "ending the trials under way; the same command goes on from here";
    setup.begin(false, then)?;
    let steps = list(&operation, &setup)?;
    if steps.is_empty() && !setup.options.stop.is_stopped() {
        return Err(Failure::Suite(anyhow!(
            "{} did nothing to its files during {}",
            operation.node,
            args.operation
        )));
    }
    eprintln!("{} does {} steps on its disk:", operation.node, steps.len());
    for step in &steps {
        eprintln!("{:>4} {step}", step.place);
    }
    let width = Width::fixed(args.side_by_side);
    let points = sweep(&operation, &steps, width, &setup, results)?;
    drop(setup);
    let all = steps.len() * operation.crashes.len();
    match args.json {
        true => println!("{}", serde_json::to_string_pretty(&points)?),
        false => print_markdown(page::table(&points, all).trim_end()),
    }
    Ok(Done::Judged(page::verdict(&points, all)))
}
