//! `keyquake crash-points`: tests whether a cluster operation survives a crash at each of its disk operations.

use anyhow::anyhow;
use keyquake_campaigns::crash_points::operation::CrashedOperation;
use keyquake_campaigns::crash_points::page;
use keyquake_campaigns::crash_points::recorded::list;
use keyquake_campaigns::crash_points::sweep::sweep;
use keyquake_runner::RunErrorKind;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::setup::{TrialSetup, host_support, network_mode};
use keyquake_trials::width::Width;

use crate::cli::CrashPointsArgs;
use crate::exit::{Done, Failure, input, run_failure};

/// Runs the trials that have no result yet, and prints the results of all trials.
pub fn crash_points(args: &CrashPointsArgs) -> Result<Done, Failure> {
    let mut operation = CrashedOperation::new(
        args.operation.clone(),
        args.node.as_deref(),
        args.system,
        args.plan.as_deref(),
        &args.by,
        args.like.as_deref(),
    )
    .map_err(input)?;
    if args.plan.is_none() || args.runtime.is_some() {
        operation.set_runtime(args.programs.runtime(args.runtime));
    }
    let listing = operation.listing()?;
    let cluster = &listing.cluster;
    let binaries = args
        .programs
        .for_store(cluster.system, cluster.runtime)
        .map_err(input)?;
    let runtimes = [cluster.runtime];
    let host = host_support(&runtimes)?;
    if let Err(error) = host.check(&listing, &binaries) {
        return Err(match host.missing(&listing).first() {
            // The user did not write this plan, and cannot remove its triggers.
            Some(missing) if error.kind == RunErrorKind::HostCapabilities => {
                anyhow!("this host cannot run crash-points: {}", missing.why).into()
            }
            _ => run_failure(error),
        });
    }
    let dir_spec = (".crash-points", "crash-points");
    let results = &args.results.root;
    let mut setup = TrialSetup::open(results, dir_spec, network_mode(&runtimes), binaries)?;
    let then = "stopping the running trials; run the same command to resume";
    setup.prepare(listing.mounts_disks(), then)?;
    let steps = list(&operation, &setup)?;
    if steps.is_empty() && !setup.options.stop.is_stopped() {
        return Err(Failure::Suite(anyhow!(
            "{} performed no disk operations during {}",
            operation.node,
            args.operation
        )));
    }
    eprintln!(
        "{} performs {}:",
        operation.node,
        keyquake_results::counted(steps.len() as u64, "disk operation")
    );
    for step in &steps {
        eprintln!("{:>4} {step}", step.number);
    }
    let width = Width::fixed(args.side_by_side);
    let points = sweep(&operation, &steps, width, &setup, results)?;
    drop(setup);
    let all = steps.len() * operation.crashes.len();
    if args.json {
        println!("{}", serde_json::to_string_pretty(&points)?)
    } else {
        print_markdown(page::table(&points, all).trim_end())
    }
    Ok(Done::Judged(page::verdict(&points, all)))
}
