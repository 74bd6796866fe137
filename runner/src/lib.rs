//! Executes a run from cluster startup to the verdict.
//!
//! `environment` creates what a run needs, and `drive` runs the workloads and the nemesis on it. The history is
//! written to disk before [`keyquake_check`] reads it, so that a bug in a checker never loses a run.

mod awaited_finding;
mod backoff;
mod catch_up;
mod closing_restart;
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
mod final_restarts;
mod first_start;
mod go_version;
mod groups;
mod host_failure;
mod host_support;
mod info;
mod keys;
mod majority;
mod node_start;
mod observer;
mod overtime;
mod pinned;
mod probe;
mod progress;
mod rehearsal;
mod releases;
mod run_builds;
mod running_cluster;
mod schedule;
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

use anyhow::{Context, anyhow};
use keyquake_cluster::{HealReport, HealedRun, NetworkKind, enter_own_hub};
use keyquake_docker::{ContainerUndoer, Engine};

pub use self::closing_restart::{CLOSING_DOWNTIME, closing_restart};
use self::docker::Docker;
use self::environment::Environment;
pub(crate) use self::environment::RecordedRun;
pub use self::error::{RunError, RunErrorKind, with_causes, with_relative_paths};
pub use self::exact::ExactRuns;
pub use self::go_version::go_version;
pub use self::host_failure::{FREE_BYTES_MIN, check_space, free_bytes};
pub use self::host_support::{HostSupport, MissingNeed};
pub(crate) use self::info::binary_args;
pub use self::info::host;
pub use self::observer::{Observer, RunState, StepChange, StepEvent};
pub use self::pinned::PinnedBinaries;
pub use self::releases::is_script;
use self::run_builds::RunBuilds;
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
    /// The binaries as earlier runs have found them, if this run must use the same ones.
    #[doc(hidden)]
    pub pinned: Option<Arc<PinnedBinaries>>,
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
            pinned: None,
        }
    }

    /// Returns what the host offers to a run with these options.
    pub fn host(&self) -> HostSupport {
        HostSupport {
            network: self.network.clone(),
            is_elsewhere: self.elsewhere.is_some(),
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
    let options = &RunOptions {
        pinned: Some(options.pinned.clone().unwrap_or_default()),
        ..options.clone()
    };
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
    let report = keyquake_cluster::heal(&journals, &[&ContainerUndoer])
        .with_context(|| format!("failed to read the heal journals in {}", journals.display()))?;
    for healed in &report.dead {
        node_start::tidy_scratch(&results.join(&healed.run));
    }
    Ok(report)
}

/// Removes the containers that a killed keyquake had created to test the Docker engine, if there is one. They belong
/// to no results directory.
pub fn heal_engine() -> Option<HealedRun> {
    let removed = Engine::with(async |engine| engine.remove_abandoned_probes().await).ok()?;
    (!removed.is_empty()).then(|| HealedRun {
        run: "of the engine's test".to_owned(),
        undone: Vec::from_iter(removed.iter().map(|name| format!("container {name}"))),
        ..HealedRun::default()
    })
}

/// Returns the directory that holds the heal journals for the runs under this results directory.
pub fn journal_dir(results: &Path) -> PathBuf {
    results.join(".journal")
}

fn on_own_thread(plan: &Plan, options: &RunOptions) -> anyhow::Result<RecordedRun> {
    let started = Instant::now();
    let host = HostSupport {
        is_elsewhere: false,
        ..options.host()
    };
    host_failure::raise_file_limit();
    let builds = RunBuilds::check(plan, options, &host)?;
    keyquake_systems::trust::remember(plan.cluster.system);
    let network = match plan.cluster.runtime {
        RuntimeName::Docker => None,
        RuntimeName::Process => Some(host.network_of(plan)),
    };
    if let Some(NetworkKind::Loopback { why }) = &network {
        let text = format!("network: loopback, so partitions are unavailable ({why})");
        options.observer.note(&text);
    }
    if network == Some(NetworkKind::Namespace) {
        enter_own_hub()?;
    }
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    let result = runtime.block_on(session(plan, builds, network, options, started));
    // Don't wait for the tasks, because clients of stopped nodes may still be waiting for a response.
    runtime.shutdown_background();
    result
}

/// Performs the part of a run that needs the cluster. `network` is `None` for containers, because the container
/// engine creates their network.
async fn session(
    plan: &Plan,
    builds: RunBuilds,
    network: Option<NetworkKind>,
    options: &RunOptions,
    started: Instant,
) -> anyhow::Result<RecordedRun> {
    let (network, docker) = match network {
        Some(network) => (network, None),
        None => {
            let docker = tokio::select! {
                docker = Docker::prepare(plan, &builds.programs) => docker?,
                _ = options.stop.stopped() => return Err(drive::stopped_early()),
            };
            (docker.kind(), Some(docker))
        }
    };
    let mut environment = Environment::prepare(plan, builds, network, docker, options, started)?;
    let driven = drive::drive(&mut environment).await;
    let kms_error = environment.kms_error.get().cloned();
    let host_failure = environment.host.failure();
    // Tear down the cluster even after an error.
    let cleared = environment.tear_down().await;
    let recorded = match driven {
        _ if let Some(failure) = host_failure => Err(failure.into()),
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
