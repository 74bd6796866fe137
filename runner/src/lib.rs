//! A run from its start to its verdict.
//!
//! `environment` creates what a run needs, and `drive` runs the workloads and the nemesis on it. The history is on
//! disk before [`keyquake_check`] reads it, so that a broken checker never costs a run.

mod catch_up;
mod disk_steps;
mod disks;
mod docker;
mod drive;
mod environment;
mod error;
mod evidence;
pub mod exact;
mod exits;
mod groups;
mod host_support;
mod info;
mod keys;
mod majority;
mod observer;
mod probe;
mod rehearsal;
mod releases;
mod running_cluster;
mod service;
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
pub(crate) use self::environment::EndedRun;
use self::environment::Environment;
pub use self::error::{RunError, RunErrorKind, with_causes};
pub use self::exact::ExactRuns;
pub use self::info::host;
pub(crate) use self::info::program_words;
pub use self::observer::{Observer, RunState, StepChange, StepEvent};
pub use self::stop::StopToken;
use keyquake_check::{JudgedRun, StoredRun};
use keyquake_plan::Programs;
use keyquake_plan::{Plan, RuntimeName};

/// Makes runs somewhere else than on this machine.
pub trait RunBackend: Send + Sync {
    /// As [`run`], and with the same errors.
    fn run(&self, plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError>;
}

/// What a run needs beside its plan.
#[derive(Clone)]
pub struct RunOptions {
    /// Where the run's folder is made. Runs of one process share it, so that no two have the same id.
    pub results: PathBuf,
    /// Added to the run's id, where several machines share their results.
    pub mark: Option<String>,
    /// What the nodes run, if the store is not built in.
    pub programs: Programs,
    /// The network that processes can have, from [`allow_own_networks`](keyquake_cluster::allow_own_networks);
    /// loopback, unless it is set.
    pub network: NetworkKind,
    /// What makes the run in place of this machine.
    pub elsewhere: Option<Arc<dyn RunBackend>>,
    /// Ends the run before its time.
    pub stop: StopToken,
    /// Learns how the run goes on.
    pub observer: Arc<dyn Observer>,
}

impl RunOptions {
    /// Those of a run that is stored below this folder.
    pub fn new(results: impl Into<PathBuf>) -> RunOptions {
        RunOptions {
            results: results.into(),
            mark: None,
            programs: Programs::default(),
            network: NetworkKind::Loopback {
                why: "the program that makes the run did not allow namespaces".to_owned(),
            },
            elsewhere: None,
            stop: StopToken::default(),
            observer: Arc::new(()),
        }
    }
}

/// Runs a plan: starts the cluster, drives clients and nemesis, collects evidence, judges, and writes the
/// run's folder.
///
/// Takes as long as the plan says, and some seconds more. For full disks on processes the caller needs
/// [`enter_own_mounts`](keyquake_cluster::enter_own_mounts).
///
/// # Errors
/// When there is no verdict. A store that breaks an invariant is no error, nor is an inconclusive run.
pub fn run(plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError> {
    if let Some(elsewhere) = &options.elsewhere {
        return elsewhere.run(plan, options);
    }
    let ended = record(plan, options)?;
    let path = ended.folder.path().to_owned();
    options.observer.judging();
    judge(plan, ended).map_err(|error| RunError::of(&path, error))
}

/// A run without its verdict.
pub(crate) fn record(plan: &Plan, options: &RunOptions) -> Result<EndedRun, RunError> {
    // A network namespace belongs to a thread and the threads that it starts.
    let ended = thread::scope(|scope| {
        let thread = thread::Builder::new().name("run".to_owned());
        let thread = thread.spawn_scoped(scope, || on_own_thread(plan, options));
        let thread = thread.context("failed to start a thread")?;
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    });
    Ok(ended?)
}

fn judge(plan: &Plan, ended: EndedRun) -> anyhow::Result<JudgedRun> {
    // Stores fill their logs with zeros before they write them. What can't be made smaller stays as it is.
    let _ = keyquake_audit::punch_holes(&ended.folder.nodes());
    let _in_use = ended.in_use;
    StoredRun::new(ended.folder, plan.clone())?.judge_and_store(ended.info, Some(ended.since))
}

/// Undoes what dead runs below this results folder left behind. Comes before
/// [`allow_own_networks`](keyquake_cluster::allow_own_networks), after which other processes may be hidden.
///
/// # Errors
/// When the journals can't be read.
pub fn heal(results: &Path) -> anyhow::Result<HealReport> {
    let journals = journal_dir(results);
    keyquake_cluster::heal(&journals, &[&ContainerUndoer])
        .with_context(|| format!("failed to read the heal journals in {}", journals.display()))
}

/// Where the heal journals of runs below this results folder are.
pub fn journal_dir(results: &Path) -> PathBuf {
    results.join(".journal")
}

fn on_own_thread(plan: &Plan, options: &RunOptions) -> anyhow::Result<EndedRun> {
    let begun = Instant::now();
    plan.check().map_err(RunError::plan)?;
    let network = match plan.cluster.runtime {
        RuntimeName::Docker => None,
        RuntimeName::Process => Some(network(plan, options)?),
    };
    if network == Some(NetworkKind::Namespace) {
        enter_own_hub()?;
    }
    let runtime = tokio::runtime::Runtime::new().context("failed to start the async runtime")?;
    let ended = runtime.block_on(session(plan, network, options, begun));
    // Clients of nodes that are gone may still wait for an answer.
    runtime.shutdown_background();
    ended
}

/// The network of a plan on processes; an error if the plan needs namespaces and there are none.
fn network(plan: &Plan, options: &RunOptions) -> anyhow::Result<NetworkKind> {
    let network = match plan.cluster.network {
        NetworkMode::Loopback => NetworkKind::Loopback {
            why: "it was asked for".to_owned(),
        },
        NetworkMode::Auto | NetworkMode::Namespace => options.network.clone(),
    };
    if let Some(why) = network.capabilities().why_not {
        ensure!(
            !plan.needs_links(),
            "the plan has faults of links, which needs network namespaces, and there are none: {why}; \
             or leave them out (--faults kill,pause)"
        );
        ensure!(
            plan.cluster.network != NetworkMode::Namespace,
            "the plan asks for network namespaces, and there are none: {why}"
        );
        let text = format!("network: loopback, so no partitions ({why})");
        options.observer.note(&text);
    }
    let mut given = options.programs.all();
    if given.any(|(_, source)| matches!(source, ImageSource::Named(_))) {
        return Err(RunError::plan(anyhow!("--image is for --runtime docker")).into());
    }
    Ok(network)
}

/// Everything that needs the cluster. `network` is `None` for containers: their engine makes it.
async fn session(
    plan: &Plan,
    network: Option<NetworkKind>,
    options: &RunOptions,
    begun: Instant,
) -> anyhow::Result<EndedRun> {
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
    let mut environment = Environment::prepare(plan, network, docker, options, begun)?;
    let driven = drive::drive(&mut environment).await;
    // The cluster is removed also after an error.
    let cleared = environment.tear_down().await;
    let ended = match driven {
        // The written part of the history can be judged.
        Err(error) if environment.recorder.close().await.is_err() => {
            options.observer.warn(&error);
            let reason = "the history could not be written any more".to_owned();
            environment.info.ended_early = Some(reason);
            cleared
        }
        driven => driven.and(cleared),
    };
    ended.map_err(|error| RunError::of(environment.folder.path(), error))?;
    Ok(environment.end())
}
