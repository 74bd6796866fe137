//! Creates and removes the network and containers of a run.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use keyquake_cluster::journal::{Journal, Undo, UndoId};
use keyquake_cluster::{DiskKind, Disks, Network, NetworkKind, Wiring, node_name};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, JoinSet};

use crate::agent::Agent;
use crate::engine::{ContainerSpec, Engine, NamespaceSource};
use crate::error::{DockerError, io};
use crate::heal;
use crate::helper::{Helper, Powers, TUN};
use crate::image::{Images, OWN};
use crate::labels::{PAUSE, RunLabels};
use crate::links::ContainerLinks;
use crate::runtime::{ContainerRuntime, NodeSandbox};
use crate::sockets::{AGENTS, SOCKETS};
use crate::suite::own_container;

/// How long a new agent may take to respond.
const AGENT_WITHIN: Duration = Duration::from_secs(20);
const TRY_AGAIN: Duration = Duration::from_millis(10);
/// The capability needed to edit the neighbour table.
const NET_ADMIN: &str = "NET_ADMIN";
/// The capability needed to change the clocks of other processes.
const SYS_PTRACE: &str = "SYS_PTRACE";

#[derive(Clone, Debug)]
pub struct RunSpec {
    pub id: String,
    /// The absolute path of the run directory, which is mounted at the same path in all node containers.
    pub folder: PathBuf,
    pub nodes: u16,
    pub wiring: Wiring,
    /// Whether the clients' packets must pass through the packet switch too.
    pub impairs_clients: bool,
    pub disks: DiskKind,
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
    /// The nodes' disks, which must be cleared before the containers.
    pub disks: Option<Arc<Disks>>,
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

    /// Creates the network, the disks and one pause container per node, and waits until all are connected. The undo
    /// entry is written to disk first. After an error, call [`Containers::clear`].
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
            make(&engine, images, &run, &labels, &sockets, journal).await
        });
        let result = making.insert(task).await;
        *making = None;
        result.map_err(|_| DockerError::Ending)?
    }

    /// Removes the network and all containers, including the nodes. Does nothing if there are none. On error, the
    /// undo entry stays in the journal.
    pub async fn clear(&self) -> Result<(), DockerError> {
        if let Some(making) = self.making.lock().await.take() {
            // The caller of `start` was cancelled, so only the disks are still of interest.
            if let Ok(Ok(ClusterParts {
                disks: Some(disks), ..
            })) = making.await
            {
                let journal = self.journal.clone();
                let cleared = tokio::task::spawn_blocking(move || disks.clear(&journal));
                cleared.await.map_err(|_| DockerError::Ending)??;
            }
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
    journal: Arc<Journal>,
) -> Result<ClusterParts, DockerError> {
    fs::create_dir_all(sockets)
        .map_err(io(|| format!("create the directory {}", sockets.display())))?;
    let powers = Powers {
        mounts: run.disks.is_mounted(),
        fuse: run.disks.has_power,
        switch: run.impairs_clients,
    };
    let helper = async {
        if powers == Powers::default() {
            return Ok(None);
        }
        let helper = Helper::start(engine, &images, labels, sockets, powers).await;
        helper.map(|helper| Some(Arc::new(helper)))
    };
    // Wait for both even if one fails, so that nothing is created after the cleanup.
    let (helper, sandboxes) = tokio::join!(
        helper,
        make_sandboxes(engine, &images, run, labels, sockets)
    );
    let (
        Sandboxes {
            sandboxes,
            addresses,
            suite,
        },
        helper,
    ) = (sandboxes?, helper?);
    let agents = sandboxes
        .iter()
        .map(|sandbox| sandbox.agent.clone())
        .collect();
    let for_clients = helper.clone().filter(|_| powers.switch);
    let links = ContainerLinks::open(agents, addresses, suite, run.wiring, for_clients).await?;
    let mut runtime = ContainerRuntime::new(
        engine.clone(),
        images,
        labels.clone(),
        run.folder.clone(),
        sandboxes,
        run.begun,
    );
    let mut disks = None;
    if let Some(helper) = helper.filter(|_| powers.mounts) {
        let (mounter, run) = (helper.clone(), run.clone());
        let made = tokio::task::spawn_blocking(move || {
            Disks::make(&journal, mounter, &run.folder, run.nodes, run.disks)
        });
        let made = Arc::new(made.await.map_err(|_| DockerError::Ending)??);
        runtime = runtime.on_disks(made.clone(), helper);
        disks = Some(made);
    }
    Ok(ClusterParts {
        runtime: Arc::new(runtime),
        network: Arc::new(Network::Containers(Arc::new(links))),
        disks,
    })
}

/// The pause containers of a run, on their network.
struct Sandboxes {
    sandboxes: Vec<NodeSandbox>,
    addresses: Vec<Ipv4Addr>,
    /// keyquake's own address.
    suite: Ipv4Addr,
}

async fn make_sandboxes(
    engine: &Engine,
    images: &Images,
    run: &RunSpec,
    labels: &RunLabels,
    sockets: &Path,
) -> Result<Sandboxes, DockerError> {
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
        let mut spec = pause(&node_name(index), ip, &name, labels, images, sockets);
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
    Ok(Sandboxes {
        sandboxes: sandboxes.into_iter().map(|(_, sandbox)| sandbox).collect(),
        addresses,
        suite,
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
        labels: labels.of_node(node, PAUSE, images.labels()),
        bind_mounts: vec![(sockets.to_owned(), PathBuf::from(SOCKETS))],
        namespaces: NamespaceSource::Network {
            name: network.to_owned(),
            ip,
            hostname: node.to_owned(),
        },
        capabilities: [NET_ADMIN, SYS_PTRACE].map(str::to_owned).to_vec(),
        ..ContainerSpec::default()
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
        if !engine.state(&id).await?.running {
            return Err(engine
                .no_response(&id, &node, "it has exited".to_owned())
                .await);
        }
        if Instant::now() > deadline {
            let last = format!("after {} s: {last}", AGENT_WITHIN.as_secs());
            return Err(engine.no_response(&id, &node, last).await);
        }
        tokio::time::sleep(TRY_AGAIN).await;
    }
}
