//! The surroundings of a run, made in the order in which they can be undone.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use jiff::Timestamp;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{
    Cluster, Disks, Groups, Network, NetworkKind, NodeSpec, ProcessRuntime, Runtime,
};
use keyquake_operator::Operator;
use keyquake_plan::{Encryption, Plan};
use keyquake_results::{PhaseTiming, RunDir, RunInUse, RunInfo, Runs, counted};
use keyquake_systems::{System, SystemOptions, system_of};
use keyquake_workloads::Recorder;

use super::docker::Docker;
use super::error::{RunError, RunErrorKind};
use super::info::{binaries, run_info};
use super::rehearsal::rehearse;
use super::stop::StopToken;
use super::{RunOptions, disks, host_support, journal_dir, keys};
use crate::observer::Observer;

/// Time in which a cluster has to serve.
const START_WITHIN: Duration = Duration::from_secs(20);
/// Time before a node that was asked to end is killed.
const GRACE: Duration = Duration::from_millis(500);

/// A run that is set up: folder, journal, store. The cluster comes with [`Environment::start_cluster`].
pub struct Environment {
    pub plan: Plan,
    pub folder: RunDir,
    in_use: RunInUse,
    pub info: RunInfo,
    pub system: Arc<dyn System>,
    pub specs: Vec<NodeSpec>,
    pub recorder: Recorder,
    /// `None` for a store without one.
    pub operator: Option<Arc<dyn Operator>>,
    pub observer: Arc<dyn Observer>,
    pub stop: StopToken,
    network: NetworkKind,
    /// `None` on processes.
    docker: Option<Docker>,
    journal: Arc<Journal>,
    /// `None` if no fault needs control groups.
    groups: Option<Arc<Groups>>,
    /// `None` if the nodes' data lies in the run's folder.
    disks: Option<Arc<Disks>>,
    cluster: Option<Arc<Cluster>>,
    /// The node that led when the cluster began to serve.
    pub first_leader: Option<u16>,
    /// Time zero of logs and history.
    begun: Instant,
    /// When the phase now under way began.
    phase_began: Instant,
}

/// A run between the end of its cluster and its verdict.
pub struct EndedRun {
    pub folder: RunDir,
    pub info: RunInfo,
    /// When its last phase ended.
    pub since: Instant,
    /// Until the run is judged.
    pub in_use: RunInUse,
}

impl Environment {
    /// Makes the run's folder with plan, keys and `run.json`.
    pub fn prepare(
        plan: &Plan,
        network: NetworkKind,
        mut docker: Option<Docker>,
        options: &RunOptions,
        begun: Instant,
    ) -> anyhow::Result<Environment> {
        let (results, programs) = (&options.results, &options.programs);
        let system = system_of(plan.cluster.system, programs.files(docker.is_some()));
        let system_options = SystemOptions {
            release: Some(plan.cluster.release.clone()),
            node_releases: plan.cluster.releases.clone(),
            spares: plan.cluster.spares,
            collide: plan.cluster.collide,
            bugs: plan.cluster.bugs.clone(),
            encryption: plan.cluster.encryption != Encryption::Off,
            first_port: plan.cluster.first_port,
            snapshot_every: plan.cluster.snapshot_every,
            sharding: plan.cluster.sharding(),
            env: Vec::new(),
        };
        let prepare =
            |folder: &Path| system.prepare(plan.cluster.nodes, folder, &network, &system_options);
        // Prepared for another folder first, so that a refused plan leaves no run behind.
        let specs = prepare(results)?;
        let operator = system.operator(&specs);
        let all = rehearse(plan, operator.as_deref(), &specs).map_err(RunError::plan)?;
        let binaries = binaries(plan, &all, programs)?;
        let images = docker.as_ref().map(|docker| docker.images_of(&all));
        let images = images.transpose()?.unwrap_or_default();
        // This comes last, so that an invalid plan gets the same error on every host.
        if docker.is_none() {
            host_support::check(plan)?;
        }
        let folder =
            Runs::at(results).create(plan.seed, Timestamp::now(), options.mark.as_deref())?;
        let in_use = folder.begin_use();
        let path = folder
            .path()
            .canonicalize()
            .context("failed to find the run folder that was just made")?;
        let make = || -> anyhow::Result<Environment> {
            let specs = prepare(&path)?;
            folder.write_plan(&plan.to_toml()?)?;
            let mut info = run_info(plan, &folder, &specs, &network, programs);
            (info.binaries, info.images) = (binaries, images);
            let operator = system.operator(&specs);
            if let Some(operator) = operator.as_deref().filter(|_| plan.needs_keys()) {
                info.encryption = Some(keys::make(operator, &path, plan.cluster.encryption)?);
            }
            folder.write_run(&info)?;
            let recorder = Recorder::create(&folder.history(), begun)?;
            let journal = Arc::new(Journal::open(&journal_dir(results), folder.id())?);
            if let Some(docker) = &mut docker {
                docker.begin(
                    folder.id(),
                    &path,
                    &specs,
                    plan.wiring(&specs),
                    &journal,
                    begun,
                );
            }
            options.observer.note(&format!(
                "run {}: seed {}, {} planned",
                folder.id(),
                plan.seed,
                counted(plan.faults.len() as u64, "fault")
            ));
            Ok(Environment {
                plan: plan.clone(),
                in_use,
                folder,
                info,
                system: system.clone(),
                specs,
                recorder,
                operator,
                observer: options.observer.clone(),
                stop: options.stop.clone(),
                network: network.clone(),
                docker,
                journal,
                groups: None,
                disks: None,
                cluster: None,
                first_leader: None,
                begun,
                phase_began: begun,
            })
        };
        make().map_err(|error| RunError::of(&path, error).into())
    }

    /// Starts all nodes and waits until the cluster serves.
    pub async fn start_cluster(&mut self) -> anyhow::Result<Arc<Cluster>> {
        let folder = self.folder.path().canonicalize()?;
        self.disks = disks::make(&self.plan, &folder, &self.specs, &self.journal).await?;
        let (runtime, network) = self.make_runtime().await?;
        let specs = self.specs.clone();
        let mut cluster = Cluster::new(runtime, network, specs, self.journal.clone())?;
        if let Some(disks) = &self.disks {
            cluster = cluster.with_disks(disks.clone());
        }
        let cluster = Arc::new(cluster);
        self.cluster = Some(cluster.clone());
        cluster.start_first(self.plan.cluster.nodes).await?;
        let deadline = tokio::time::Instant::now() + START_WITHIN;
        for spec in self.members() {
            self.ready(&cluster, spec, deadline).await?;
        }
        self.first_leader = Some(self.system.serving(self.members(), deadline).await?);
        Ok(cluster)
    }

    /// The nodes that are members at first; the others are spares.
    pub fn members(&self) -> &[NodeSpec] {
        let count = usize::from(self.plan.cluster.nodes);
        self.specs.get(..count).unwrap_or(&self.specs)
    }

    async fn make_runtime(&mut self) -> anyhow::Result<(Arc<dyn Runtime>, Arc<Network>)> {
        if let Some(docker) = &self.docker {
            return docker.make_network().await;
        }
        let nodes = self.plan.all_nodes();
        let wiring = self.plan.wiring(&self.specs);
        let network = Arc::new(Network::wired(&self.network, nodes, wiring).await?);
        let marker = self.journal.marker();
        let mut runtime = ProcessRuntime::new(network.clone(), marker, self.begun)?;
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

    /// Makes the plan's encryption steps that come before the workloads.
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
            // Written after each step, so that a killed run has the indexes too.
            self.folder.write_run(&self.info)?;
        }
        if let Some(info) = &self.info.encryption {
            let steps = keys::summary(&info.steps);
            self.observer.note(&format!("encryption: {steps}"));
        }
        self.end_phase("encrypt");
        Ok(())
    }

    /// Waits until a node serves; an error if it ends before.
    pub async fn ready(
        &self,
        cluster: &Cluster,
        spec: &NodeSpec,
        deadline: tokio::time::Instant,
    ) -> anyhow::Result<()> {
        tokio::select! {
            ready = self.system.ready(spec, deadline) => Ok(ready?),
            ending = cluster.wait_exit(spec.index) => {
                let cause = anyhow!(
                    "{} {} while it was started; its log ends:\n{}", spec.id, ending?, self.why_it_ended(spec)
                );
                Err(RunError::new(RunErrorKind::Start, cause).into())
            }
        }
    }

    /// The line of a node's log that says why it ended, else the log's last lines.
    fn why_it_ended(&self, node: &NodeSpec) -> String {
        let operator = self.operator.as_ref();
        if let Some(reason) = operator.and_then(|operator| operator.exit_reason(node, 0)) {
            return format!("  {}", reason.line);
        }
        let path = node.log_dir.join(format!("{}.log", node.id));
        match std::fs::read_to_string(&path) {
            Ok(text) => {
                let lines: Vec<_> = text.lines().map(|line| format!("  {line}")).collect();
                lines[lines.len().saturating_sub(5)..].join("\n")
            }
            Err(error) => format!("  (its log {} can't be read: {error})", path.display()),
        }
    }

    pub fn end_phase(&mut self, name: &str) {
        let now = Instant::now();
        let ms = now.duration_since(self.phase_began).as_millis() as u64;
        self.info.phases.push(PhaseTiming {
            name: name.to_owned(),
            ms,
        });
        self.phase_began = now;
    }

    /// Ends all nodes and closes the heal journal. Can be called at any time.
    pub async fn tear_down(&mut self) -> anyhow::Result<()> {
        let stopped = match self.cluster.take() {
            Some(cluster) => cluster.shutdown(GRACE).await,
            None => Ok(()),
        };
        if let Some(docker) = &self.docker {
            docker.clear().await?;
        }
        stopped?;
        if let Some(groups) = &self.groups {
            groups.clear(&self.journal)?;
        }
        if let Some(disks) = &self.disks {
            disks::clear(disks, &self.journal).await?;
        }
        // The caller closes it again to learn whether the history is whole.
        let _ = self.recorder.close().await;
        self.journal.finish()?;
        Ok(())
    }

    pub fn end(self) -> EndedRun {
        EndedRun {
            folder: self.folder,
            info: self.info,
            since: self.phase_began,
            in_use: self.in_use,
        }
    }
}
