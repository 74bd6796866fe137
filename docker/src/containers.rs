//! Creates and removes the network and containers of a run.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use keyquake_cluster::journal::{Journal, Undo, UndoId};
use keyquake_cluster::{Network, NetworkKind, Wiring, node_name};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, JoinSet};

use crate::agent::{Agent, SOCKETS};
use crate::engine::{ContainerSpec, Engine, Limits, NamespaceSource};
use crate::error::{DockerError, io};
use crate::heal;
use crate::image::{Images, OWN};
use crate::labels::{PAUSE, RunLabels};
use crate::links::ContainerLinks;
use crate::runtime::{ContainerRuntime, NodeSandbox};
use crate::suite::own_container;

/// The subdirectory of the run directory that holds the agents' sockets.
const AGENTS: &str = "agents";
/// How long a new agent may take to respond.
const AGENT_WITHIN: Duration = Duration::from_secs(20);
const TRY_AGAIN: Duration = Duration::from_millis(10);
/// The capability needed to edit the neighbour table.
const NET_ADMIN: &str = "NET_ADMIN";
/// The capability needed to change the clocks of other processes.
const SYS_PTRACE: &str = "SYS_PTRACE";
/// The device from which the packet switch gets its packets.
const TUN: &str = "/dev/net/tun";

#[derive(Clone, Debug)]
pub struct RunSpec {
    pub id: String,
    /// The absolute path of the run directory, which is mounted at the same path in all node containers.
    pub folder: PathBuf,
    pub nodes: u16,
    pub wiring: Wiring,
    /// The base address of the network. See [`Engine::free_subnet`].
    pub subnet: Ipv4Addr,
    /// The time that log timestamps are relative to.
    pub begun: Instant,
}

pub struct Containers {
    engine: Engine,
    labels: RunLabels,
    sockets: PathBuf,
    journal: Arc<Journal>,
    /// The setup task. It keeps running if its caller is cancelled, and cleanup waits for it, so that nothing is
    /// created after the cleanup.
    making: Mutex<Option<JoinHandle<Result<ClusterParts, DockerError>>>>,
    undo: Arc<Mutex<Option<UndoId>>>,
}

pub struct ClusterParts {
    pub runtime: Arc<ContainerRuntime>,
    pub network: Arc<Network>,
}

impl Containers {
    /// Prepares a run without creating anything in the engine.
    pub fn of(engine: Engine, run: &RunSpec, journal: Arc<Journal>) -> Self {
        Self {
            engine,
            labels: RunLabels {
                run: run.id.clone(),
                marker: journal.marker().to_owned(),
            },
            sockets: run.folder.join(AGENTS),
            journal,
            making: Mutex::default(),
            undo: Arc::default(),
        }
    }

    /// Creates the network and one pause container per node, and waits until all are connected. The undo entry is
    /// written to disk first. After an error, call [`Containers::clear`].
    pub async fn start(&self, images: Images, run: &RunSpec) -> Result<ClusterParts, DockerError> {
        let mut making = self.making.lock().await;
        let undo = Undo::Containers {
            engine: self.engine.endpoint().to_owned(),
            sockets: self.sockets.clone(),
        };
        let (journal, written) = (self.journal.clone(), self.undo.clone());
        let (engine, labels) = (self.engine.clone(), self.labels.clone());
        let (sockets, run) = (self.sockets.clone(), run.clone());
        let task = tokio::spawn(async move {
            *written.lock().await = Some(record(&journal, undo).await?);
            make(&engine, images, &run, &labels, &sockets).await
        });
        let result = making.insert(task).await;
        *making = None;
        result.map_err(|_| DockerError::Ending)?
    }

    /// Removes the network and all containers, including the nodes. Does nothing if there are none. On error, the
    /// undo entry stays in the journal.
    pub async fn clear(&self) -> Result<(), DockerError> {
        if let Some(making) = self.making.lock().await.take() {
            // The caller of `start` was cancelled, so nobody needs the result.
            let _ = making.await;
        }
        let mut undo = self.undo.lock().await;
        let Some(id) = *undo else {
            return Ok(());
        };
        heal::remove(&self.engine, &self.labels.marker, &self.sockets).await?;
        done(&self.journal, id).await?;
        *undo = None;
        Ok(())
    }
}

async fn record(journal: &Arc<Journal>, undo: Undo) -> Result<UndoId, DockerError> {
    let journal = Arc::clone(journal);
    let recorded = tokio::task::spawn_blocking(move || journal.record(undo)).await;
    Ok(recorded.map_err(|_| DockerError::Ending)??)
}

async fn done(journal: &Arc<Journal>, undo: UndoId) -> Result<(), DockerError> {
    let journal = Arc::clone(journal);
    let noted = tokio::task::spawn_blocking(move || journal.done(undo)).await;
    Ok(noted.map_err(|_| DockerError::Ending)??)
}

async fn make(
    engine: &Engine,
    images: Images,
    run: &RunSpec,
    labels: &RunLabels,
    sockets: &Path,
) -> Result<ClusterParts, DockerError> {
    fs::create_dir_all(sockets)
        .map_err(io(|| format!("create the directory {}", sockets.display())))?;
    let name = labels.name("net");
    let at = |host: u32| Ipv4Addr::from(u32::from(run.subnet) + host);
    // Use the same address layout as with namespaces. Nodes start at .1, and the host's end of the bridge has the last
    // address.
    let (gateway, guest) = (at(254), at(253));
    engine
        .create_network(&name, run.subnet, gateway, labels.of_run())
        .await?;
    let suite = match own_container(engine).await? {
        Some(own) => {
            engine.connect(&name, &own, guest).await?;
            guest
        }
        None => gateway,
    };
    let kind = NetworkKind::Container { subnet: run.subnet };
    let mut pauses = JoinSet::new();
    let mut addresses = Vec::new();
    for index in 0..run.nodes {
        let std::net::IpAddr::V4(ip) = kind.node_ip(index) else {
            continue;
        };
        addresses.push(ip);
        let mut spec = pause(&node_name(index), ip, &name, labels, &images, sockets);
        spec.devices
            .extend((run.wiring != Wiring::Plain).then(|| TUN.to_owned()));
        let (engine, sockets) = (engine.clone(), sockets.to_owned());
        pauses.spawn(async move { start_pause(&engine, index, &spec, &sockets).await });
    }
    let mut sandboxes = Vec::new();
    while let Some(result) = pauses.join_next().await {
        sandboxes.push(result.map_err(|_| DockerError::Ending)??);
    }
    sandboxes.sort_by_key(|(index, _)| *index);
    let sandboxes: Vec<NodeSandbox> = sandboxes.into_iter().map(|(_, sandbox)| sandbox).collect();
    let agents = sandboxes
        .iter()
        .map(|sandbox| sandbox.agent.clone())
        .collect();
    let links = ContainerLinks::open(agents, addresses, suite, run.wiring).await?;
    let runtime = ContainerRuntime::new(
        engine.clone(),
        images,
        labels.clone(),
        run.folder.clone(),
        sandboxes,
        run.begun,
    );
    let network = Network::Containers(Arc::new(links));
    Ok(ClusterParts {
        runtime: Arc::new(runtime),
        network: Arc::new(network),
    })
}

fn pause(
    node: &str,
    ip: Ipv4Addr,
    network: &str,
    labels: &RunLabels,
    images: &Images,
    sockets: &Path,
) -> ContainerSpec {
    let (uid, gid) = (nix::unistd::geteuid(), nix::unistd::getegid());
    ContainerSpec {
        name: labels.name(&format!("{node}-pause")),
        image: images.agent.name.clone(),
        command: [OWN, "agent", node, &ip.to_string()]
            .into_iter()
            .map(str::to_owned)
            .chain([uid.to_string(), gid.to_string()])
            .collect(),
        env: Vec::new(),
        user: None,
        labels: labels.of_node(node, PAUSE, &images.content),
        bind_mounts: vec![(sockets.to_owned(), PathBuf::from(SOCKETS))],
        namespaces: NamespaceSource::Network {
            name: network.to_owned(),
            ip,
            hostname: node.to_owned(),
        },
        capabilities: [NET_ADMIN, SYS_PTRACE].map(str::to_owned).to_vec(),
        devices: Vec::new(),
        limits: Limits::default(),
    }
}

async fn start_pause(
    engine: &Engine,
    index: u16,
    spec: &ContainerSpec,
    sockets: &Path,
) -> Result<(u16, NodeSandbox), DockerError> {
    let node = node_name(index);
    let id = engine.create(spec).await?;
    engine.start(&id).await?;
    let deadline = Instant::now() + AGENT_WITHIN;
    loop {
        let last = match Agent::connect(sockets, &node).await {
            Ok(agent) => return Ok((index, NodeSandbox { pause: id, agent })),
            Err(error) => error,
        };
        let alive = engine.state(&id).await?.running;
        if !alive || Instant::now() > deadline {
            let output = engine.last_output(&id).await.unwrap_or_default();
            let output = output.trim();
            return Err(DockerError::NoAgent {
                node,
                seconds: AGENT_WITHIN.as_secs(),
                last: if alive {
                    last.to_string()
                } else {
                    "its container has exited".to_owned()
                },
                words: if output.is_empty() {
                    String::new()
                } else {
                    format!("; its last output was: {output}")
                },
            });
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}
