//! A test fixture with a cluster of containers in a temporary directory. Everything is removed even if the test
//! fails.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use keyquake_cluster::journal::{Journal, Undo, Undoer};
use keyquake_cluster::{
    Cluster, DiskKind, Disks, Launch, NetworkKind, NodeAddresses, NodeSpec, Wiring, node_name,
};
use keyquake_docker::{
    ContainerRuntime, ContainerUndoer, Containers, Engine, ImageSources, Images, RunSpec,
};
use libtest_mimic::{Arguments, Trial};
use tempfile::TempDir;

use crate::parts::{DATA, PART};

/// The releases of the test's own images.
pub const RELEASES: [&str; 2] = ["one", "two"];

pub struct Fixture {
    pub cluster: Arc<Cluster>,
    pub runtime: Arc<ContainerRuntime>,
    pub engine: Engine,
    pub journal: Arc<Journal>,
    containers: Containers,
    disks: Option<Arc<Disks>>,
    sweeper: Sweeper,
}

/// Removes the containers of a failed test.
pub struct Sweeper {
    pub dir: TempDir,
    marker: String,
    engine: String,
}

impl Drop for Sweeper {
    fn drop(&mut self) {
        let what = Undo::Containers {
            engine: self.engine.clone(),
            sockets: self.dir.path().join("agents"),
        };
        let marker = self.marker.clone();
        // Use a separate thread, because this one may be inside an async runtime.
        let swept = std::thread::spawn(move || ContainerUndoer.undo(&marker, &what));
        if let Ok(Some(Err(error))) = swept.join() {
            eprintln!("cleanup failed: {error}");
        }
    }
}

/// Runs the test harness, and then removes the images built from this executable, because no other run can use them.
///
/// Under nextest, each test is a separate process and the other tests still need the images. `tests/live.sh`
/// therefore runs the executable once more at the end, without tests.
pub fn run(trials: Vec<Trial>) -> ExitCode {
    let arguments = Arguments::from_args();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if !arguments.list && std::env::var_os("NEXTEST").is_none() {
        block_on(async {
            if let Ok(engine) = Engine::find().await
                && let Ok(images) = Images::prepare(&engine, &own()).await
                && let Err(error) = images.forget(&engine).await
            {
                eprintln!("cleanup failed: {error}");
            }
        });
    }
    conclusion.exit_code()
}

/// Runs a future to completion on a runtime with two threads.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(work)
}

/// Polls until `ready` returns `true`. Fails the scenario after 20 seconds.
pub async fn until(what: &str, mut ready: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !ready() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub fn own() -> ImageSources {
    ImageSources {
        built_in: RELEASES.map(str::to_owned).into(),
        ..ImageSources::default()
    }
}

pub async fn run_in(dir: &Path, engine: &Engine, nodes: u16) -> RunSpec {
    RunSpec {
        id: "test".into(),
        folder: dir.to_owned(),
        nodes,
        wiring: Wiring::Plain,
        impairs_clients: false,
        disks: DiskKind::default(),
        subnet: engine.free_subnet().await.unwrap(),
        begun: Instant::now(),
    }
}

/// Opens a journal with a unique run name. A marker consists of the run name and the process identity, so runs in the
/// same process need different names.
pub fn open_journal(dir: &Path) -> Arc<Journal> {
    static RUNS: AtomicU32 = AtomicU32::new(1);
    let run = format!("test{}", RUNS.fetch_add(1, Ordering::Relaxed));
    Arc::new(Journal::open(&dir.join("journal"), &run).unwrap())
}

/// Returns the spec of a node that runs the helper program `part`.
pub fn spec(dir: &Path, run: &RunSpec, index: u16, part: &str) -> NodeSpec {
    let id = node_name(index);
    let data_dir = dir.join("nodes").join(&id);
    NodeSpec {
        index,
        release: RELEASES[0].into(),
        log_dir: dir.join("logs"),
        addresses: NodeAddresses {
            ip: NetworkKind::Container { subnet: run.subnet }.node_ip(index),
            ports: Default::default(),
        },
        launch: Launch {
            program: "/keyquake".into(),
            args: vec![],
            env: vec![
                (PART.into(), part.into()),
                (DATA.into(), data_dir.display().to_string()),
            ],
            ..Launch::default()
        },
        data_dir,
        id,
    }
}

impl Fixture {
    /// Creates nodes that all run the helper program `part`, without starting them.
    pub async fn new(nodes: u16, part: &str) -> Self {
        Self::with(nodes, part, &own()).await
    }

    pub async fn with(nodes: u16, part: &str, wanted: &ImageSources) -> Self {
        Self::create(nodes, part, wanted, |_| {}).await
    }

    /// Like [`Fixture::new`], but with a packet switch between the nodes and the clients.
    pub async fn switched(nodes: u16, part: &str) -> Self {
        let switched =
            |run: &mut RunSpec| (run.wiring, run.impairs_clients) = (Wiring::Switch, true);
        Self::create(nodes, part, &own(), switched).await
    }

    /// Like [`Fixture::new`], but with a disk for each node.
    pub async fn on_disks(nodes: u16, part: &str, kind: DiskKind) -> Self {
        Self::create(nodes, part, &own(), |run| run.disks = kind).await
    }

    async fn create(
        nodes: u16,
        part: &str,
        wanted: &ImageSources,
        change: impl FnOnce(&mut RunSpec),
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let engine = Engine::find().await.unwrap();
        let images = Images::prepare(&engine, wanted).await.unwrap();
        let mut run = run_in(dir.path(), &engine, nodes).await;
        change(&mut run);
        let journal = open_journal(dir.path());
        let sweeper = Sweeper {
            marker: journal.marker().to_owned(),
            engine: engine.endpoint().to_owned(),
            dir,
        };
        let containers = Containers::of(engine.clone(), &run, journal.clone());
        let resources = containers.start(images, &run).await.unwrap();
        let specs: Vec<_> = (0..nodes)
            .map(|index| spec(sweeper.dir.path(), &run, index, part))
            .collect();
        let disks = resources.disks;
        let runtime = resources.runtime.clone();
        let mut cluster =
            Cluster::new(resources.runtime, resources.network, specs, journal.clone()).unwrap();
        if let Some(disks) = &disks {
            cluster = cluster.with_disks(disks.clone());
        }
        Self {
            cluster: Arc::new(cluster),
            runtime,
            engine,
            journal,
            containers,
            disks,
            sweeper,
        }
    }

    /// Stops all nodes and asserts that nothing is left in the journal or the engine.
    pub async fn end(self) {
        self.cluster.shutdown(Duration::from_secs(1)).await.unwrap();
        if let Some(disks) = &self.disks {
            disks.clear(&self.journal).unwrap();
        }
        self.containers.clear().await.unwrap();
        self.journal.finish().unwrap();
        let left = self.engine.of_run(self.journal.marker()).await.unwrap();
        assert_eq!(left, [] as [String; 0]);
        assert!(!self.path("agents").exists());
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.sweeper.dir.path().join(name)
    }

    pub fn log(&self, node: u16) -> String {
        let path = self.path("logs").join(format!("{}.log", node_name(node)));
        fs::read_to_string(path).unwrap_or_default()
    }

    /// Starts a node and waits until it logs that it is up.
    pub async fn start(&self, node: u16) {
        let before = self.log(node).matches(" out up").count();
        self.cluster.start(node).await.unwrap();
        self.up_again(node, before).await;
    }

    pub async fn up_again(&self, node: u16, before: usize) {
        until("the node is up", || {
            self.log(node).matches(" out up").count() > before
        })
        .await;
    }

    /// Returns how many starts a node has recorded in its data directory.
    pub fn starts(&self, node: u16) -> usize {
        let path = self.path("nodes").join(node_name(node)).join("notes");
        fs::read_to_string(path).unwrap_or_default().lines().count()
    }
}
