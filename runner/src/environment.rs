//! Sets up the environment of a run, in an order that allows every step to be undone.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use jiff::Timestamp;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{
    Cluster, Disks, Ending, Groups, KMS_RECORD_FILE, Kms, KmsErrorSlot, KmsServer, Network,
    NetworkKind, NodeSpec, NodeStatus, ProcessRuntime, Runtime,
};
use keyquake_nemesis::ActiveFaults;
use keyquake_operator::Operator;
use keyquake_plan::Plan;
use keyquake_record::read_node_log;
use keyquake_results::{PhaseTiming, RunDir, RunInUse, RunInfo, Runs, counted};
use keyquake_systems::{KeyFiles, System};
use keyquake_workloads::Recorder;
use tokio::task::JoinSet;

use super::docker::Docker;
use super::error::{RunError, RunErrorKind};
use super::exit_reason::{exit_log, of_exit};
use super::host_failure::{FailureSlot, HostWatch};
use super::info::{binaries, run_info};
use super::node_start::{NodeStarts, tidy_scratch};
use super::rehearsal::prepare_nodes;
use super::run_builds::RunBuilds;
use super::start_failure::StartFailure;
use super::stop::StopToken;
use super::{RunOptions, disks, journal_dir, keys};
use keyquake_operator::FirstStart;

use crate::first_start;
use crate::observer::Observer;

/// The grace period between asking a node to terminate and killing it.
const GRACE: Duration = Duration::from_millis(500);

/// A prepared run, with its directory, its store and the journal of resources to clean up.
/// [`Environment::start_cluster`] starts the cluster.
pub struct Environment {
    pub plan: Plan,
    pub folder: RunDir,
    in_use: RunInUse,
    pub info: RunInfo,
    pub system: Arc<dyn System>,
    pub specs: Vec<NodeSpec>,
    pub recorder: Recorder,
    pub active: ActiveFaults,
    /// Runs operator steps on the store. `None` if the store does not implement [`Operator`].
    pub operator: Option<Arc<dyn Operator>>,
    pub observer: Arc<dyn Observer>,
    pub stop: StopToken,
    network: NetworkKind,
    /// The container engine and images, or `None` if the nodes run as processes.
    docker: Option<Docker>,
    journal: Arc<Journal>,
    /// The nodes' cgroups, or `None` if no fault needs them.
    groups: Option<Arc<Groups>>,
    /// The nodes' disks, or `None` if the nodes store their data directly in the run directory.
    disks: Option<Arc<Disks>>,
    /// The KMS server, or `None` if the key-encryption key is in a file.
    kms: Option<KmsServer>,
    pub kms_error: KmsErrorSlot,
    pub host: Arc<HostWatch>,
    pub starts: Arc<NodeStarts>,
    cluster: Option<Arc<Cluster>>,
    /// The tasks that run the store's hooks.
    hooks: JoinSet<()>,
    /// The leader at the time when the cluster started serving.
    pub first_leader: Option<u16>,
    pub first_start: Option<Arc<FirstStart>>,
    /// The time origin of the logs and the history.
    started: Instant,
    /// When the current phase started.
    phase_started: Instant,
}

/// A run whose cluster has been torn down, and which has not been checked yet.
pub struct RecordedRun {
    pub folder: RunDir,
    pub info: RunInfo,
    /// When the last phase finished.
    pub since: Instant,
    /// Marks the run as in use until it has been checked.
    pub in_use: RunInUse,
}

impl Environment {
    /// Creates the run directory and writes the plan, the keys and `run.json` to it.
    pub fn prepare(
        plan: &Plan,
        builds: RunBuilds,
        network: NetworkKind,
        mut docker: Option<Docker>,
        options: &RunOptions,
        started: Instant,
    ) -> anyhow::Result<Environment> {
        let (results, sources) = (&options.results, &options.programs);
        let binaries = binaries(plan, &builds, sources)?;
        let images = docker
            .as_ref()
            .map(|docker| docker.images_of(&builds.starts))
            .transpose()?
            .unwrap_or_default();
        let dir = Runs::at(results).create(plan.seed, Timestamp::now(), options.mark.as_deref())?;
        let in_use = dir.mark_in_use();
        let path = dir
            .path()
            .canonicalize()
            .context("failed to resolve the path of the new run directory")?;
        let make = || -> anyhow::Result<Environment> {
            let (system, specs) = prepare_nodes(plan, &builds.programs, &network, &path)?;
            dir.write_plan(&plan.to_toml()?)?;
            let mut info = run_info(plan, &dir, &specs, &network, sources);
            (info.binaries, info.images) = (binaries, images);
            let operator = system.operator(&specs);
            if let Some(operator) = operator.as_deref().filter(|_| plan.needs_keys()) {
                info.encryption = Some(keys::make(operator, &path, plan.cluster.encryption)?);
            }
            dir.write_run(&info)?;
            let recorder = Recorder::create(&dir.history(), started)?;
            let journal = Arc::new(Journal::open(&journal_dir(results), dir.id())?);
            if let Some(docker) = &mut docker {
                docker.start(dir.id(), &path, plan, &specs, &journal, started);
            }
            options.observer.note(&format!(
                "run {}: seed {}, {} planned",
                dir.id(),
                plan.seed,
                counted(plan.faults.len() as u64, "fault")
            ));
            let failure = FailureSlot::default();
            let own_files = [dir.plan(), KeyFiles::of_run(&path).kek()];
            Ok(Environment {
                host: Arc::new(HostWatch::new(&path, own_files, failure.clone())),
                starts: Arc::new(NodeStarts {
                    run_dir: path.clone(),
                    is_process: docker.is_none(),
                    pinned: builds.pinned,
                    spellings: builds.spellings,
                    failure,
                }),
                plan: plan.clone(),
                in_use,
                folder: dir,
                info,
                system,
                specs,
                recorder,
                active: ActiveFaults::default(),
                operator,
                observer: options.observer.clone(),
                stop: options.stop.clone(),
                network: network.clone(),
                docker,
                journal,
                groups: None,
                disks: None,
                kms: None,
                kms_error: KmsErrorSlot::default(),
                cluster: None,
                hooks: JoinSet::new(),
                first_leader: None,
                first_start: None,
                started,
                phase_started: started,
            })
        };
        make().map_err(|error| RunError::of(&path, error).into())
    }

    /// Starts all nodes and waits until the cluster serves clients.
    pub async fn start_cluster(&mut self) -> anyhow::Result<Arc<Cluster>> {
        let dir = self.folder.path().canonicalize()?;
        let (runtime, network) = self.make_runtime(&dir).await?;
        let specs = self.specs.clone();
        let mut cluster = Cluster::new(runtime, network, specs, self.journal.clone())?;
        cluster = cluster.with_start_hook(self.starts.clone());
        if let Some(disks) = &self.disks {
            cluster = cluster.with_disks(disks.clone());
        }
        let kms = self.start_kms(&dir).await;
        if let Ok(Some(kms)) = &kms {
            cluster = cluster.with_kms(kms.clone());
        }
        let cluster = Arc::new(cluster);
        self.cluster = Some(cluster.clone());
        // Propagate a KMS error only after storing the cluster, so that `tear_down` can still remove its network.
        kms?;
        self.hooks = self.system.start_hooks(&cluster)?;
        self.first_start =
            first_start::start(&self.plan, &*self.system, &self.specs, &cluster).await?;
        let deadline = tokio::time::Instant::now() + self.system.facts().start_timeout;
        for spec in self.members() {
            self.ready(&cluster, spec, deadline).await?;
        }
        self.first_leader = Some(self.system.serving(self.members(), deadline).await?);
        Ok(cluster)
    }

    /// Starts the plan's KMS, if it has one. The nodes' network must exist.
    async fn start_kms(&mut self, dir: &Path) -> anyhow::Result<Option<Arc<Kms>>> {
        let Some(kind) = self.plan.cluster.kms else {
            return Ok(None);
        };
        let (record, network) = (
            dir.join(KMS_RECORD_FILE),
            (&self.network, self.plan.all_nodes()),
        );
        let error = self.kms_error.clone();
        let server =
            KmsServer::start(kind, &record, network, &self.journal, self.started, error).await;
        let server = server.with_context(|| format!("failed to start the KMS `{kind}`"))?;
        let kms = self.kms.insert(server).kms();
        if let Some(operator) = &self.operator {
            operator.use_kms(kms.key().clone());
        }
        Ok(Some(kms.clone()))
    }

    /// Returns the directory in which the files of a node's data directory can be watched throughout the run. A disk of
    /// limited size has none, because an open file would keep its space.
    pub fn watchable_data_dir(&self, node: &NodeSpec) -> Option<PathBuf> {
        match &self.disks {
            _ if self.plan.disks().bytes.is_some() => None,
            Some(disks) => disks.backing_data_dir(node.index),
            None => Some(node.data_dir.clone()),
        }
    }

    /// Returns the initial members. The remaining nodes are spares.
    pub fn members(&self) -> &[NodeSpec] {
        let count = usize::from(self.plan.cluster.nodes);
        self.specs.get(..count).unwrap_or(&self.specs)
    }

    async fn make_runtime(
        &mut self,
        dir: &Path,
    ) -> anyhow::Result<(Arc<dyn Runtime>, Arc<Network>)> {
        if let Some(docker) = &self.docker {
            let parts = docker.make_parts().await?;
            self.disks = parts.disks;
            return Ok((parts.runtime, parts.network));
        }
        self.disks = disks::make(&self.plan, dir, &self.journal).await?;
        let nodes = self.plan.all_nodes();
        let wiring = self.plan.wiring(&self.specs);
        let network = Arc::new(Network::wired(&self.network, nodes, wiring).await?);
        let marker = self.journal.marker();
        let mut runtime = ProcessRuntime::new(network.clone(), marker, self.started)?;
        if self.plan.needs_groups() {
            let names: Vec<_> = self.specs.iter().map(|spec| spec.id.clone()).collect();
            let groups = Arc::new(Groups::make(&self.journal, &names)?);
            self.groups = Some(groups.clone());
            runtime = runtime.grouped(groups);
        }
        if let Some(disks) = &self.disks {
            runtime = runtime.on_disks(disks.clone());
        }
        Ok((Arc::new(runtime), network))
    }

    /// Performs the encryption steps that the plan requires before the workloads start.
    pub async fn encrypt(&mut self) -> anyhow::Result<()> {
        let changes = self.plan.cluster.encryption.changes();
        let (Some(operator), false) = (self.operator.clone(), changes.is_empty()) else {
            return Ok(());
        };
        for change in changes {
            let step = keys::step(operator.as_ref(), *change).await?;
            if let Some(info) = &mut self.info.encryption {
                info.steps.push(step);
            }
            // Write `run.json` after each step, so that the step's log index is recorded even if the run is killed.
            self.folder.write_run(&self.info)?;
        }
        if let Some(info) = &self.info.encryption {
            if let Some(last) = info.steps.last().filter(|_| self.plan.cluster.groups > 1) {
                keys::wait_for_all(operator.as_ref(), last, self.plan.cluster.nodes).await?;
            }
            let steps = keys::summary(&info.steps);
            self.observer.note(&format!("encryption: {steps}"));
        }
        self.end_phase("encrypt");
        Ok(())
    }

    /// Waits until a node serves clients. Returns an error if the node exits first.
    pub async fn ready(
        &self,
        cluster: &Cluster,
        spec: &NodeSpec,
        deadline: tokio::time::Instant,
    ) -> anyhow::Result<()> {
        tokio::select! {
            ready = self.system.ready(spec, deadline) => Ok(ready?),
            exit_status = cluster.wait_exit(spec.index) => Err(self.startup_exit(spec, exit_status?).await),
        }
    }

    /// Returns the error for a member that has exited before the workloads, if there is one.
    pub async fn exited_member(&self, cluster: &Cluster) -> Option<anyhow::Error> {
        for spec in self.members() {
            if let NodeStatus::Exited(exit_status) = cluster.status(spec.index) {
                return Some(self.startup_exit(spec, exit_status).await);
            }
        }
        None
    }

    async fn startup_exit(&self, spec: &NodeSpec, exit_status: Ending) -> anyhow::Error {
        let log = exit_log(spec, exit_status).await;
        let reason = log.and_then(|log| of_exit(self.operator.as_deref(), &log));
        let failure = StartFailure::Exit {
            message: format!(
                "{} {exit_status} during startup; its log ends with:\n{}",
                spec.id,
                self.exit_log_excerpt(spec, exit_status)
            ),
            log_line: reason.map(|reason| reason.line),
        };
        RunError::new(RunErrorKind::Start, failure).into()
    }

    /// Returns the log line that explains why a node exited, or else the last lines of its log.
    fn exit_log_excerpt(&self, node: &NodeSpec, exit_status: Ending) -> String {
        let operator = self.operator.as_ref();
        if let Some(reason) =
            operator.and_then(|operator| operator.exit_reason(node, 0, Some(exit_status)))
        {
            return format!("  {}", reason.line);
        }
        let path = node.log_dir.join(format!("{}.log", node.id));
        match read_node_log(&node.log_dir, &node.id) {
            Ok(text) => {
                let lines: Vec<_> = text.lines().map(|line| format!("  {line}")).collect();
                lines[lines.len().saturating_sub(5)..].join("\n")
            }
            Err(error) => format!("  (failed to read the log {}: {error})", path.display()),
        }
    }

    pub fn end_phase(&mut self, name: &str) {
        let now = Instant::now();
        let ms = now.duration_since(self.phase_started).as_millis() as u64;
        self.info.phases.push(PhaseTiming {
            name: name.to_owned(),
            ms,
        });
        self.phase_started = now;
    }

    /// Stops all nodes and closes the heal journal. This can be called at any stage of the run.
    pub async fn tear_down(&mut self) -> anyhow::Result<()> {
        self.hooks.shutdown().await;
        let stopped = match self.cluster.take() {
            Some(cluster) => cluster.shutdown(GRACE).await,
            None => Ok(()),
        };
        let kms_stopped = match self.kms.take() {
            Some(server) => server.stop().await,
            None => Ok(()),
        };
        // The processes of a container end with it.
        let daemons_killed = match self.docker {
            Some(_) => Ok(()),
            None => self.journal.kill_daemons(),
        };
        tidy_scratch(self.folder.path());
        // The disks of containers are unmounted by a container, so they go first.
        let disks_cleared = match &self.disks {
            Some(disks) => disks::clear(disks, &self.journal).await,
            None => Ok(()),
        };
        if let Some(docker) = &self.docker {
            docker.clear().await?;
        }
        stopped?;
        daemons_killed.context("failed to end the processes that the nodes left behind")?;
        disks_cleared?;
        kms_stopped.context("failed to stop the KMS")?;
        if let Some(groups) = &self.groups {
            groups.clear(&self.journal)?;
        }
        // Ignore errors here. The caller closes the history recorder again, and then checks whether the history is
        // complete.
        let _ = self.recorder.close().await;
        self.journal.finish()?;
        Ok(())
    }

    pub fn end(self) -> RecordedRun {
        RecordedRun {
            folder: self.folder,
            info: self.info,
            since: self.phase_started,
            in_use: self.in_use,
        }
    }
}
