//! Executes a run from cluster startup to the verdict.
//!
//! `environment` creates what a run needs, and `drive` runs the workloads and the nemesis on it. The history is
//! written to disk before [`keyquake_check`] reads it, so that a bug in a checker never loses a run.

mod awaited_finding;
mod backoff;
mod catch_up;
mod disk_steps;
mod disks;
mod docker;
mod drive;
mod environment;
mod error;
mod evidence;
pub mod exact;
mod exit_reason;
mod exits;
mod groups;
mod host_support;
mod info;
mod keys;
mod majority;
mod observer;
mod overtime;
mod probe;
mod progress;
mod rehearsal;
mod releases;
mod running_cluster;
mod scheduling;
mod service;
mod start_failure;
mod starts;
mod stop;

use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use anyhow::{Context, anyhow, ensure};
use keyquake_cluster::{HealReport, NetworkKind, NetworkMode, enter_own_hub};
use keyquake_docker::{ContainerUndoer, ImageSource};

use self::docker::Docker;
use self::environment::Environment;
pub(crate) use self::environment::RecordedRun;
pub use self::error::{RunError, RunErrorKind, with_causes, with_relative_paths};
pub use self::exact::ExactRuns;
pub(crate) use self::info::binary_args;
pub use self::info::host;
pub use self::observer::{Observer, RunState, StepChange, StepEvent};
pub use self::releases::is_script;
pub use self::scheduling::unmeasured_load;
pub use self::start_failure::StartFailure;
pub use self::stop::StopToken;
use keyquake_check::{JudgedRun, StoredRun};
use keyquake_plan::Programs;
use keyquake_plan::{Plan, RuntimeName};

/// Executes runs somewhere other than directly on this host.
pub trait RunBackend: Send + Sync {
    /// Executes a run like [`run`], and returns the same errors.
    fn run(&self, plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError>;
}

/// The inputs of a run other than its plan.
#[derive(Clone)]
pub struct RunOptions {
    /// The directory in which the run directory is created. All runs of a process share it, which keeps their IDs
    /// unique.
    pub results: PathBuf,
    /// A tag that is added to the run's ID when several hosts share their results.
    pub mark: Option<String>,
    /// The binaries or images that the nodes run, if the store is not built in.
    pub programs: Programs,
    /// The network that is available to nodes that run as processes, as returned by
    /// [`allow_own_networks`](keyquake_cluster::allow_own_networks). Defaults to loopback.
    pub network: NetworkKind,
    /// A backend that executes the run instead of this host.
    pub elsewhere: Option<Arc<dyn RunBackend>>,
    /// Stops the run early.
    pub stop: StopToken,
    /// Receives progress updates and warnings.
    pub observer: Arc<dyn Observer>,
}

impl RunOptions {
    /// Returns the default options for a run that is stored under this directory.
    pub fn new(results: impl Into<PathBuf>) -> RunOptions {
        RunOptions {
            results: results.into(),
            mark: None,
            programs: Programs::default(),
            network: NetworkKind::Loopback {
                why: "the calling program did not enable network namespaces".to_owned(),
            },
            elsewhere: None,
            stop: StopToken::default(),
            observer: Arc::new(()),
        }
    }
}

/// Runs a plan. This starts the cluster, drives the clients and the nemesis, collects evidence, checks the result and
/// writes the run directory.
///
/// The call takes a few seconds longer than the plan's duration. To inject full-disk faults into nodes that run as
/// processes, call [`enter_own_mounts`](keyquake_cluster::enter_own_mounts) first.
///
/// # Errors
/// Returns an error if the run does not reach a verdict. A violated invariant or an inconclusive run is not an error.
pub fn run(plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError> {
    if let Some(elsewhere) = &options.elsewhere {
        return elsewhere.run(plan, options);
    }
    let recorded = record(plan, options).inspect_err(pack_failed_run)?;
    let path = recorded.folder.path().to_owned();
    options.observer.judging();
    check(plan, recorded)
        .map_err(|error| RunError::of(&path, error))
        .inspect_err(pack_failed_run)
}

/// Packs a run that has no verdict. Errors are ignored, so that they do not hide why the run failed.
fn pack_failed_run(error: &RunError) {
    if let Some(dir) = &error.folder {
        let _ = keyquake_audit::punch_holes(&dir.join("nodes"));
        let _ = keyquake_audit::pack(dir);
    }
}

/// Executes a run without checking it.
pub(crate) fn record(plan: &Plan, options: &RunOptions) -> Result<RecordedRun, RunError> {
    // Use a dedicated thread, because a network namespace applies to a thread and to the threads that it starts.
    let recorded = thread::scope(|scope| {
        let thread = thread::Builder::new().name("run".to_owned());
        let thread = thread.spawn_scoped(scope, || on_own_thread(plan, options));
        let thread = thread.context("failed to start a thread")?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    });
    Ok(recorded?)
}

fn check(plan: &Plan, recorded: RecordedRun) -> anyhow::Result<JudgedRun> {
    // Stores preallocate their logs with zeros. Reclaiming that space is optional, so errors are ignored.
    let _ = keyquake_audit::punch_holes(&recorded.folder.nodes());
    let _in_use = recorded.in_use;
    StoredRun::new(recorded.folder, plan.clone())?
        .judge_and_store(recorded.info, Some(recorded.since))
}

/// Cleans up after crashed or killed runs under this results directory. Call this before
/// [`allow_own_networks`](keyquake_cluster::allow_own_networks), which may hide other processes.
///
/// # Errors
/// Returns an error if the heal journals can't be read.
pub fn heal(results: &Path) -> anyhow::Result<HealReport> {
    let journals = journal_dir(results);
    keyquake_cluster::heal(&journals, &[&ContainerUndoer])
        .with_context(|| format!("failed to read the heal journals in {}", journals.display()))
}

/// Returns the directory that holds the heal journals for the runs under this results directory.
pub fn journal_dir(results: &Path) -> PathBuf {
    results.join(".journal")
}

fn on_own_thread(plan: &Plan, options: &RunOptions) -> anyhow::Result<RecordedRun> {
    let started = Instant::now();
    plan.check().map_err(RunError::plan)?;
    plan.reject_missing_builds(&options.programs)
        .map_err(RunError::plan)?;
    plan.reject_missing_features(&options.programs)
        .map_err(RunError::plan)?;
    let network = match plan.cluster.runtime {
        RuntimeName::Docker => None,
        RuntimeName::Process => Some(network(plan, options)?),
    };
    if network == Some(NetworkKind::Namespace) {
        enter_own_hub()?;
    }
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    let result = runtime.block_on(session(plan, network, options, started));
    // Don't wait for the tasks, because clients of stopped nodes may still be waiting for a response.
    runtime.shutdown_background();
    result
}

/// Selects the network for nodes that run as processes. Returns an error if the plan requires network namespaces and
/// they are unavailable.
fn network(plan: &Plan, options: &RunOptions) -> anyhow::Result<NetworkKind> {
    let network = match plan.cluster.network {
        NetworkMode::Loopback => NetworkKind::Loopback {
            why: "loopback was requested".to_owned(),
        },
        NetworkMode::Auto | NetworkMode::Namespace => options.network.clone(),
    };
    if let Some(why) = network.capabilities().why_not {
        ensure!(
            !plan.needs_links(),
            "the plan has network faults, but network namespaces are unavailable: {why}; to run without them, select \
             other faults, such as --faults kill,pause"
        );
        ensure!(
            plan.cluster.network != NetworkMode::Namespace,
            "the plan requires network namespaces, but they are unavailable: {why}"
        );
        let text = format!("network: loopback, so partitions are unavailable ({why})");
        options.observer.note(&text);
    }
    let mut given = options.programs.all();
    if given.any(|(_, source)| matches!(source, ImageSource::Named(_))) {
        return Err(RunError::plan(anyhow!("--image requires --runtime docker")).into());
    }
    Ok(network)
}

/// Performs the part of a run that needs the cluster. `network` is `None` for containers, because the container
/// engine creates their network.
async fn session(
    plan: &Plan,
    network: Option<NetworkKind>,
    options: &RunOptions,
    started: Instant,
) -> anyhow::Result<RecordedRun> {
    let (network, docker) = match network {
        Some(network) => (network, None),
        None => {
            let docker = tokio::select! {
                docker = Docker::prepare(plan, &options.programs) => docker?,
                _ = options.stop.stopped() => return Err(drive::stopped_early()),
            };
            (docker.kind(), Some(docker))
        }
    };
    let mut environment = Environment::prepare(plan, network, docker, options, started)?;
    let driven = drive::drive(&mut environment).await;
    let kms_error = environment.kms_error.get().cloned();
    // Tear down the cluster even after an error.
    let cleared = environment.tear_down().await;
    let recorded = match driven {
        _ if let Some(error) = kms_error => Err(anyhow!(
            "keyquake's own KMS failed, which is not a bug in the store: {error}; see the log in the run's `kms` \
             directory, and repeat the run"
        )),
        // If writing the history failed, the part that was written can still be checked.
        Err(error) if environment.recorder.close().await.is_err() => {
            options.observer.warn(&error);
            let reason = "writing the history failed".to_owned();
            environment.info.ended_early = Some(reason);
            cleared
        }
        driven => driven.and(cleared),
    };
    recorded.map_err(|error| RunError::of(environment.folder.path(), error))?;
    // A warning is enough, because the checks that need the listings are inconclusive without them.
    if let Err(error) = evidence::list_envelopes(&environment).await {
        options.observer.warn(&error);
    }
    Ok(environment.end())
}
