//! `keyquake run`: runs a cluster under faults and checks the result.

use std::sync::Arc;

use anyhow::anyhow;
use keyquake_campaigns::repeat::binaries::binaries_of;
use keyquake_campaigns::repeat::stored_plan::StoredPlan;
use keyquake_cluster::{NetworkKind, allow_own_networks, enter_own_mounts};
use keyquake_docker::ImageSource;
use keyquake_plan::generate;
use keyquake_plan::version::split_build;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::{ExactRuns, RunOptions};
use keyquake_terminal as terminal;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::heal_dead_runs;

use super::verdict;
use crate::cli::RunArgs;
use crate::exit::{Done, Failure, input, run_failure};
use crate::progress::RunProgress;

/// Runs a scenario, a stored plan or a random plan, and prints the verdict.
pub fn run(mut args: Box<RunArgs>) -> Result<Done, Failure> {
    terminal::ignore_write_signals()?;
    if args.plan.is_none() {
        args.shape.set_runtime();
    }
    let given = given_plan(&args).map_err(input)?;
    let is_scenario = args.built_in.scenario.is_some();
    let cluster = given.as_ref().map(|given| &given.plan.cluster);
    let runtime = args
        .shape
        .runtime
        .or(cluster.map(|one| one.runtime))
        .unwrap_or_default();
    let system = cluster.map_or(args.shape.system, |cluster| cluster.system);
    system.warnings().into_iter().for_each(warn);
    let is_repeated = given.as_ref().is_some_and(|given| given.run.is_some());
    let may_replace_built_in =
        args.is_system_given || given.as_ref().is_some_and(uses_other_builds);
    let binaries = if is_repeated {
        args.programs.read()
    } else {
        args.programs.for_store(system, runtime)
    };
    let binaries = binaries.map_err(input)?;
    let mode = cluster.map_or(args.shape.network.into(), |cluster| cluster.network);
    heal_dead_runs(&args.results.root)?;
    let mut options = RunOptions {
        programs: binaries,
        ..RunOptions::new(&args.results.root)
    };
    if let Some(seed) = args.exact {
        options.elsewhere = Some(Arc::new(ExactRuns::new(std::iter::once(seed))?));
        // An emulated VM supports everything that a plan may need, regardless of the host.
        options.network = NetworkKind::Namespace;
    } else if runtime.is_process() {
        options.network = allow_own_networks(mode)?;
    }
    let plan = match given {
        Some(StoredPlan { mut plan, run }) => {
            plan.cluster.runtime = runtime;
            let is_given = options.programs.all().next().is_some();
            if let Some(run) = run.filter(|_| !is_given) {
                options.programs = binaries_of(&run, &plan.cluster).map_err(input)?;
            }
            if let Some(untried) = plan.untried_message() {
                eprintln!("warning: {untried}; the run will be inconclusive");
            }
            plan
        }
        None => {
            let support = options.host();
            let host = support.capabilities(&[runtime]);
            let generated =
                generate::plan(&args.shape.options(), &options.programs, host).map_err(input)?;
            if let Some(note) = &generated.note {
                eprintln!("{note}");
            } else if args.shape.wants_faults() && generated.plan.faults.is_empty() {
                eprintln!(
                    "warning: a run of {} is too short for any fault, so none will be injected",
                    humantime::format_duration(generated.plan.time)
                );
            }
            generated.plan
        }
    };
    let is_binary = |source: &ImageSource| matches!(source, ImageSource::Program(_));
    let mut given = options.programs.all();
    let is_built_in = keyquake_systems::facts(plan.cluster.system).is_built_in;
    if is_built_in && !may_replace_built_in && given.any(|(_, one)| is_binary(one)) {
        return Err(input(anyhow!(
            "--binary requires --system, because the reference store is built in"
        )));
    }
    keyquake_trials::notices::print(&plan);
    check_releases(&plan, &options.programs, is_scenario).map_err(input)?;
    // If the host lacks something, the run reports that, after any error in the plan.
    if args.exact.is_none() && options.host().missing(&plan).is_empty() && plan.mounts_disks() {
        enter_own_mounts()?;
    }
    // Namespaces must be entered before the first thread starts.
    options.stop = terminal::stop_token("stopping early; the history so far will be checked")?;
    // A running emulated VM reports only the elapsed time, so the progress display cannot show operator steps.
    options.observer = Arc::new(if is_scenario && args.exact.is_none() {
        RunProgress::with_steps(&plan)
    } else {
        RunProgress::new(&plan)
    });
    let run = keyquake_runner::run(&plan, &options).map_err(run_failure)?;
    verdict::print_notes(&run);
    if args.json {
        println!("{}", serde_json::to_string_pretty(&run.judgement)?);
    } else {
        verdict::print(&run, false);
    }
    Ok(verdict::done(&run))
}

/// Checks whether a plan names a build, or its run replaced the built-in store. Otherwise, a binary for the built-in
/// store most likely means that the user forgot `--system`.
fn uses_other_builds(stored: &StoredPlan) -> bool {
    let mut binaries = stored.run.iter().flat_map(|run| &run.binaries);
    let releases = stored.plan.releases();
    binaries.any(|binary| binary.replaces_built_in)
        || releases.iter().any(|name| split_build(name).1.is_some())
}

/// Returns the plan that `--scenario` or `--plan` names, or `None` if a random plan is to be generated.
fn given_plan(args: &RunArgs) -> anyhow::Result<Option<StoredPlan>> {
    if let Some(scenario) = args.built_in.scenario {
        let plan = super::plan::scenario_plan(scenario, &args.shape.options())?;
        return Ok(Some(StoredPlan { plan, run: None }));
    }
    let Some(name) = &args.plan else {
        return Ok(None);
    };
    let mut stored = StoredPlan::read(&args.results.root, name)?;
    if args.is_system_given && args.shape.system != stored.plan.cluster.system {
        stored.plan.cluster.system = args.shape.system;
        stored.plan.cluster.encryption =
            stored.plan.cluster.encryption.for_store(args.shape.system);
        // Don't reuse the earlier run's binaries, because they belong to a different store.
        stored.run = None;
    }
    Ok(Some(stored))
}

/// Fails with a single error that lists all releases without a build.
fn check_releases(plan: &Plan, binaries: &Programs, is_scenario: bool) -> anyhow::Result<()> {
    let unnamed = plan.unnamed_releases(binaries);
    let has_fallback = binaries.all().any(|(release, _)| release.is_none());
    let is_acceptable = if is_scenario {
        // A scenario tests upgrades between releases, so the default binary may be used for at most one of them.
        has_fallback && unnamed.len() == 1
    } else {
        // If only one release is missing, let the run report it, because that error also names the step that needs it.
        has_fallback || unnamed.len() == 1
    };
    if is_acceptable {
        return Ok(());
    }
    plan.reject_missing_releases(&unnamed)
}
