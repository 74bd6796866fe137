//! Runs each node in a container that shares the network and PID namespaces of its pause container.

mod launcher;
mod limits;
mod node;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::journal::{NODE_VARIABLE, RUN_VARIABLE, Undo};
use keyquake_cluster::{
    ClockCommand, ClockState, Disks, EFFECT_SECONDS, NodeLog, NodeResources, NodeSpec, NodeStatus,
    ProcessExit, Running, Runtime, RuntimeError, ThreadCensus, check_directory, done_by,
};
use nix::sys::signal::Signal;

use crate::agent::Agent;
use crate::engine::{ContainerSpec, Engine, Limits, NamespaceSource};
use crate::error::DockerError;
use crate::helper::Helper;
use crate::image::{Image, Images};
use crate::labels::RunLabels;
use crate::sockets::{AGENTS, SOCKETS};
use launcher::{Launcher, NodeDisks};
use node::NodeContainer;

/// The part of a node that survives restarts: the pause container, which holds the network and PID namespaces, and
/// the agent in it.
pub(crate) struct NodeSandbox {
    pub(crate) pause: String,
    pub(crate) agent: Agent,
}

pub struct ContainerRuntime {
    engine: Engine,
    images: Images,
    labels: RunLabels,
    /// The run directory, which is mounted at the same path in the containers.
    folder: PathBuf,
    sandboxes: Vec<NodeSandbox>,
    disks: Option<NodeDisks>,
    begun: Instant,
    nodes: Mutex<HashMap<String, Arc<NodeContainer>>>,
    /// The limits of each node, which persist when its container is replaced.
    limits: Mutex<HashMap<String, Limits>>,
}

impl ContainerRuntime {
    pub(crate) fn new(
        engine: Engine,
        images: Images,
        labels: RunLabels,
        dir: PathBuf,
        sandboxes: Vec<NodeSandbox>,
        started: Instant,
    ) -> Self {
        Self {
            engine,
            images,
            labels,
            folder: dir,
            sandboxes,
            disks: None,
            begun: started,
            nodes: Mutex::default(),
            limits: Mutex::default(),
        }
    }

    /// Gives each node its disk, and forwards its `sync` calls to it.
    pub(crate) fn on_disks(mut self, disks: Arc<Disks>, helper: Arc<Helper>) -> Self {
        self.disks = Some(NodeDisks { disks, helper });
        self
    }

    fn nodes(&self) -> MutexGuard<'_, HashMap<String, Arc<NodeContainer>>> {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn container(&self, node: &str) -> Option<Arc<NodeContainer>> {
        self.nodes().get(node).cloned()
    }

    /// Returns the container and sandbox of a node that is up.
    fn up(
        &self,
        node: &str,
        done: &'static str,
    ) -> Result<(Arc<NodeContainer>, &NodeSandbox), RuntimeError> {
        let status = self.status(node);
        let container = self.container(node).filter(|_| status.is_up());
        container
            .zip(self.sandbox(node))
            .ok_or_else(|| RuntimeError::NotUp {
                node: node.to_owned(),
                done,
                status,
            })
    }

    fn sandbox(&self, node: &str) -> Option<&NodeSandbox> {
        (0u16..)
            .zip(&self.sandboxes)
            .find(|(index, _)| keyquake_cluster::node_name(*index) == node)
            .map(|(_, sandbox)| sandbox)
    }

    fn recipe(&self, spec: &NodeSpec, image: &Image, sandbox: &NodeSandbox) -> ContainerSpec {
        let own = [
            (RUN_VARIABLE, &self.labels.marker),
            (NODE_VARIABLE, &spec.id),
        ];
        let own = own.map(|(name, value)| format!("{name}={value}"));
        let env = spec
            .launch
            .env
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        // keyquake must be able to read and remove the files that the node writes.
        let user = format!("{}:{}", nix::unistd::geteuid(), nix::unistd::getegid());
        ContainerSpec {
            name: self.labels.name(&spec.id),
            image: image.id.clone(),
            command: [&image.command[..], &spec.launch.args].concat(),
            env: env.chain(own).collect(),
            user: Some(user),
            labels: self.labels.of_node(&spec.id, "node", self.images.labels()),
            bind_mounts: vec![(self.folder.clone(), self.folder.clone())],
            namespaces: NamespaceSource::Container(sandbox.pause.clone()),
            limits: self.limits_of(&spec.id),
            ..ContainerSpec::default()
        }
    }

    /// Returns a container that is ready to start. The previous container is reused if its spec is the same.
    async fn ready(&self, spec: &NodeSpec, recipe: &ContainerSpec) -> Result<String, RuntimeError> {
        let refused = |what| refused(&spec.id, what);
        if let Some(last) = self.container(&spec.id) {
            if last.recipe == fingerprint(recipe) {
                return Ok(last.id.clone());
            }
            let removed = self.engine.remove(&last.id).await;
            removed.map_err(refused("replace the container of"))?;
        }
        let result = self.engine.create(recipe).await;
        let id = result.map_err(refused("create a container for"))?;
        if self.disks.is_some() {
            let installed = Launcher::install(&self.engine, &id).await;
            installed.map_err(refused("create a container for"))?;
        }
        Ok(id)
    }

    /// Starts the companion processes of a node, and lets each of its processes pass the launcher, if it has one.
    async fn launch(
        &self,
        spec: &NodeSpec,
        (id, image): (&str, &Image),
        mut launcher: Option<Launcher>,
        log: &NodeLog,
    ) -> Result<(), DockerError> {
        let prefix = launcher.as_ref().map(Launcher::prefix).unwrap_or_default();
        let mut release = async |command: &[String]| match (&mut launcher, command.first()) {
            (Some(launcher), Some(program)) => {
                launcher.release(&self.engine, id, program, log).await
            }
            _ => Ok(()),
        };
        release(&image.command).await?;
        for args in &spec.launch.beside {
            let command = companion_command(args, spec, image);
            let whole = [&prefix[..], &command].concat();
            let output = self.engine.start_companion(id, &whole).await?;
            tokio::spawn(node::listen(output, log.clone()));
            release(&command).await?;
        }
        Ok(())
    }
}

/// Returns the command line of a companion process, which runs alongside the node. If `args` starts with the node's own
/// binary, that binary is replaced with the image's command.
fn companion_command(args: &[String], spec: &NodeSpec, image: &Image) -> Vec<String> {
    match args.split_first() {
        Some((binary, args)) if spec.launch.program.as_os_str() == binary.as_str() => {
            [&image.command, args].concat()
        }
        _ => args.to_vec(),
    }
}

/// Returns the parts of a spec that can differ between containers of the same node.
fn fingerprint(recipe: &ContainerSpec) -> Vec<String> {
    let mut parts = vec![recipe.image.clone(), recipe.command.len().to_string()];
    parts.extend_from_slice(&recipe.command);
    parts.extend_from_slice(&recipe.env);
    parts
}

fn refused(node: &str, what: &'static str) -> impl FnOnce(DockerError) -> RuntimeError + use<> {
    let node = node.to_owned();
    move |error| RuntimeError::Engine {
        node,
        what,
        source: Box::new(error),
    }
}

fn io(node: &str, what: &'static str) -> impl FnOnce(std::io::Error) -> RuntimeError + use<> {
    let node = node.to_owned();
    move |source| RuntimeError::Io { node, what, source }
}

#[async_trait]
impl Runtime for ContainerRuntime {
    /// Returns `None` because all containers of a run share one undo entry, written when the network was created.
    fn undo(&self, _: &NodeSpec) -> Option<Undo> {
        None
    }

    async fn start(&self, spec: &NodeSpec) -> Result<u32, RuntimeError> {
        let status = self.status(&spec.id);
        if status.is_up() {
            return Err(RuntimeError::AlreadyUp {
                node: spec.id.clone(),
                status,
            });
        }
        let refused = |what| refused(&spec.id, what);
        let sandbox = self.sandboxes.get(usize::from(spec.index)).ok_or_else(|| {
            io(&spec.id, "find a sandbox for")(std::io::ErrorKind::NotFound.into())
        })?;
        check_directory(spec, "data", &spec.data_dir)?;
        check_directory(spec, "log", &spec.log_dir)?;
        let log = NodeLog::open(&spec.log_dir, &spec.id, self.begun);
        let log = log.map_err(io(&spec.id, "write the log of"))?;
        let image = self.images.of(&spec.release).map_err(refused("start"))?;
        let mut recipe = self.recipe(spec, image, sandbox);
        let sockets = self.folder.join(AGENTS);
        let launcher = |disks| Launcher::new(disks, &self.folder, &sockets, spec.index);
        let launcher = self.disks.as_ref().map(launcher).transpose();
        let launcher = launcher.map_err(refused("start"))?;
        if let Some(launcher) = &launcher {
            recipe.command.splice(..0, launcher.prefix());
            recipe.bind_mounts.push((sockets, SOCKETS.into()));
        }
        let id = self.ready(spec, &recipe).await?;
        let output = self.engine.attach(&id).await;
        let output = output.map_err(refused("read the output of"))?;
        self.engine.start(&id).await.map_err(refused("start"))?;
        let state = self.engine.state(&id).await.map_err(refused("inspect"))?;
        log.note(&format!(
            "started {} as pid {}, release {}, in image {} ({})",
            spec.id, state.pid, spec.release, image.name, image.id
        ));
        // Start copying the output only after the start has been logged, so that the output appears after that log
        // line.
        tokio::spawn(node::listen(output, log.clone()));
        if let Err(error) = self.launch(spec, (&id, image), launcher, &log).await {
            // The next start creates a new container with the same name.
            self.nodes().remove(&spec.id);
            let _ = self.engine.remove(&id).await;
            return Err(refused("start")(error));
        }
        let container = Arc::new(NodeContainer::new(id, fingerprint(&recipe), state.pid));
        self.nodes().insert(spec.id.clone(), container.clone());
        let engine = self.engine.clone();
        tokio::spawn(async move { container.watch(&engine, &log).await });
        Ok(state.pid)
    }

    async fn signal(&self, node: &str, signal: Signal) -> Result<(), RuntimeError> {
        let done = done_by(signal);
        let (container, sandbox) = self.up(node, done)?;
        if signal == Signal::SIGKILL {
            container.expect_kill();
        }
        let is_sent = if signal == Signal::SIGTERM {
            let sent = self.engine.signal(&container.id, signal.as_str()).await;
            sent.map_err(refused(node, "signal"))?
        } else {
            // The engine would signal only the container's main process, which may be a wrapper, and takes milliseconds
            // longer.
            let sent = sandbox.agent.signal(signal).await;
            sent.map_err(io(node, "signal"))?
        };
        if is_sent {
            return Ok(());
        }
        // The container has just exited by itself. Wait for its exit status so that the error can include it.
        let limit = Duration::from_secs(EFFECT_SECONDS);
        let _ = tokio::time::timeout(limit, container.exit().wait()).await;
        Err(RuntimeError::NotUp {
            node: node.to_owned(),
            done,
            status: self.status(node),
        })
    }

    fn census(&self, node: &str) -> Result<ThreadCensus, RuntimeError> {
        let (_, sandbox) = self.up(node, "inspected")?;
        sandbox
            .agent
            .census()
            .map_err(io(node, "count the threads of"))
    }

    async fn running(&self, node: &str) -> Result<Running, RuntimeError> {
        let (container, _) = self.up(node, "inspected")?;
        let state = self
            .engine
            .state(&container.id)
            .await
            .map_err(refused(node, "inspect"))?;
        Ok(Running::Image(state.image))
    }

    fn liveness(&self, node: &str) -> NodeStatus {
        let Some(container) = self.container(node) else {
            return NodeStatus::NeverStarted;
        };
        if let Some(exit_status) = container.exit_status() {
            return NodeStatus::Exited(exit_status);
        }
        NodeStatus::Running { pid: container.pid }
    }

    fn is_paused(&self, node: &str, _pid: u32) -> bool {
        let census = self.sandbox(node).map(|sandbox| sandbox.agent.census());
        matches!(census, Some(Ok(census)) if census.is_all_stopped())
    }

    async fn control_clocks(
        &self,
        node: &str,
        order: ClockCommand,
    ) -> Result<ClockState, RuntimeError> {
        let (_, sandbox) = self.up(node, "given a clock skew")?;
        let ordered = sandbox.agent.control_clocks(order).await;
        ordered.map_err(io(node, "change the clocks of"))
    }

    async fn limit_cpu(&self, node: &str, cores: Option<f64>) -> Result<Option<f64>, RuntimeError> {
        self.set_cores(node, cores).await
    }

    async fn limit_memory(
        &self,
        node: &str,
        bytes: Option<u64>,
    ) -> Result<Option<u64>, RuntimeError> {
        self.set_memory(node, bytes).await
    }

    async fn allowance(&self, node: &str) -> Result<NodeResources, RuntimeError> {
        self.read_allowance(node).await
    }

    fn exit(&self, node: &str) -> Option<ProcessExit> {
        self.container(node).map(|container| container.exit())
    }
}
