//! A cluster with a release and encryption flags for each node, and helpers that create keys, send admin calls, read
//! files and append log entries.

pub mod call;
pub mod disk;
pub mod envelopes;
pub mod keys;
pub mod load;
pub mod members;
mod operate;
mod refusals;
mod secrets;
pub mod sidecar;

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{Instant, sleep};

pub use self::call::{Admin, Call, Done};
use self::keys::Key;
pub use self::refusals::{HALT, Refused};
pub use self::sidecar::Sidecar;
use crate::cluster::{Cluster, TIMEOUT};

/// The number of entries between two snapshots, for tests that need short logs.
pub const SNAPSHOT_EVERY: &str = "50";

/// Which KEK file a node gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kek {
    None,
    Own,
    /// The KEK of another cluster.
    Other,
}

/// A node's release and flags.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub release: &'static str,
    pub enabled: bool,
    pub kek: Kek,
    pub sidecar: bool,
    pub rotate_on_startup: bool,
}

impl Setup {
    /// Returns a setup with the encryption flag, a KEK and a sidecar path.
    pub const fn all(release: &'static str) -> Self {
        Self {
            release,
            enabled: true,
            kek: Kek::Own,
            sidecar: true,
            rotate_on_startup: false,
        }
    }

    /// Returns whether the node advances its epoch at each start and registers the new epoch.
    pub fn registers_epoch(&self) -> bool {
        self.enabled && !["5d", "6a", "6b", "6c"].contains(&self.release)
    }

    /// Returns a setup without any encryption flags.
    pub const fn bare(release: &'static str) -> Self {
        Self {
            release,
            enabled: false,
            kek: Kek::None,
            sidecar: false,
            rotate_on_startup: false,
        }
    }
}

/// The purpose of a key, numbered as in the wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Storage = 1,
    Raft = 2,
}

/// A cluster with its keys and the data written to it.
pub struct Lab {
    pub cluster: Cluster,
    /// The setup of each node, which [`Lab::start`] uses.
    pub setups: BTreeMap<usize, Setup>,
    pub kek: Key,
    /// The acknowledged keys and values, which must remain readable.
    pub written: BTreeMap<String, String>,
    /// The nonces found so far on inspected disks.
    pub nonces: secrets::Nonces,
    /// Whether to inspect the disk of every killed node for reused nonces.
    pub watch: bool,
    /// The seeded bugs of every node that is started from now on.
    pub bugs: Vec<&'static str>,
    /// The flags of nodes that join instead of bootstrapping.
    joins: BTreeMap<usize, Vec<String>>,
    /// The length of each node's log file when the node was last started, in bytes.
    lives: BTreeMap<usize, usize>,
    next_dek: u32,
}

impl Lab {
    /// Creates a cluster with one voter per setup, without starting it.
    pub fn new(setups: &[Setup]) -> Self {
        let mut lab = Self {
            cluster: Cluster::new(setups.len()),
            setups: setups.iter().copied().enumerate().collect(),
            kek: rand::random(),
            written: BTreeMap::new(),
            nonces: secrets::Nonces::default(),
            watch: false,
            bugs: Vec::new(),
            joins: BTreeMap::new(),
            lives: BTreeMap::new(),
            next_dek: 100,
        };
        lab.write_kek(Kek::Own, &{ lab.kek });
        lab.write_kek(Kek::Other, &rand::random::<Key>());
        lab
    }

    /// Starts voters that all have the same setup, and waits for a leader.
    pub async fn started(nodes: usize, setup: Setup) -> Self {
        let mut lab = Self::new(&vec![setup; nodes]);
        lab.start_all();
        lab.cluster.leader().await;
        lab
    }

    /// Like [`Lab::started`], but the nodes take a snapshot every 50 entries.
    pub async fn snapshotting(nodes: usize, setup: Setup) -> Self {
        let mut lab = Self::new(&vec![setup; nodes]);
        lab.snapshot_often();
        lab.start_all();
        lab.cluster.leader().await;
        lab
    }

    /// Makes nodes that are started from now on take a snapshot every 50 entries.
    pub fn snapshot_often(&mut self) {
        let variable = "ELASTICKV_RAFT_SNAPSHOT_COUNT".to_owned();
        self.cluster.env.push((variable, SNAPSHOT_EVERY.to_owned()));
    }

    /// Returns the path of a KEK file.
    pub fn kek_path(&self, kek: Kek) -> PathBuf {
        self.cluster.dir().join(format!("{kek:?}.kek"))
    }

    fn write_kek(&mut self, kek: Kek, key: &Key) {
        let path = self.kek_path(kek);
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(path);
        let written = file.and_then(|mut file| file.write_all(key));
        written.expect("a KEK file");
    }

    /// Returns the directory that contains only the node's sidecar.
    pub fn sidecar_dir(&self, node: usize) -> PathBuf {
        self.cluster.dir().join(self.cluster.name(node) + "-keys")
    }

    pub fn sidecar_path(&self, node: usize) -> PathBuf {
        self.sidecar_dir(node).join("keys.json")
    }

    /// Reads a node's sidecar, if it has one.
    pub fn sidecar(&self, node: usize) -> Option<Sidecar> {
        Sidecar::read(&self.sidecar_path(node))
    }

    /// Reads a node's sidecar, and panics if it has none.
    pub fn keys_of(&self, node: usize) -> Sidecar {
        let sidecar = self.sidecar(node);
        sidecar.unwrap_or_else(|| panic!("n{} has no sidecar", node + 1))
    }

    /// Returns the unwrapped keys from a node's sidecar.
    pub fn deks(&self, node: usize) -> BTreeMap<u32, Key> {
        let keys = self.keys_of(node).keys.into_iter();
        keys.map(|(id, key)| {
            let dek = keys::unwrap(&self.kek, &key.wrapped());
            (id, dek.unwrap_or_else(|| panic!("cannot unwrap key {id}")))
        })
        .collect()
    }

    /// Edits the JSON of a stopped node's sidecar.
    pub fn edit_sidecar(&self, node: usize, edit: impl FnOnce(&mut serde_json::Value)) {
        let path = self.sidecar_path(node);
        let text = fs::read_to_string(&path).expect("a sidecar");
        let mut value: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        edit(&mut value);
        value.as_object_mut().expect("an object").remove("crc32c");
        let text = serde_json::to_string_pretty(&value).expect("JSON");
        fs::write(&path, text).expect("a sidecar");
    }

    pub fn full_node_id(&self, node: usize) -> u64 {
        keys::full_node_id(&self.cluster.name(node))
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.cluster.data_dir(node)
    }

    fn flags(&self, node: usize) -> Vec<String> {
        let setup = self.setups[&node];
        let text = |path: &Path| path.to_str().expect("UTF-8").to_owned();
        let mut flags = vec!["--release".to_owned(), setup.release.to_owned()];
        if setup.enabled {
            flags.push("--encryption-enabled".to_owned());
        }
        if setup.kek != Kek::None {
            flags.extend(["--kekFile".to_owned(), text(&self.kek_path(setup.kek))]);
        }
        if setup.sidecar {
            fs::create_dir_all(self.sidecar_dir(node)).expect("a directory");
            let path = text(&self.sidecar_path(node));
            flags.extend(["--encryptionSidecarPath".to_owned(), path]);
        }
        if setup.rotate_on_startup {
            flags.push("--encryption-rotate-on-startup".to_owned());
        }
        let bugs = self.bugs.iter();
        flags.extend(bugs.flat_map(|bug| ["--bug".to_owned(), (*bug).to_owned()]));
        flags
    }

    /// Starts a node with its current setup.
    pub fn start(&mut self, node: usize) {
        self.cluster.args = self.flags(node);
        self.lives.insert(node, self.cluster.log(node).len());
        match self.joins.get(&node) {
            Some(join) => {
                let args: Vec<&str> = join.iter().map(String::as_str).collect();
                self.cluster.start_with(node, &args);
            }
            None => self.cluster.start(node),
        }
    }

    /// Starts every node that is not running.
    pub fn start_all(&mut self) {
        for node in self.setups.keys().copied().collect::<Vec<_>>() {
            if !self.cluster.is_running(node) {
                self.start(node);
            }
        }
    }

    /// Kills all nodes with SIGKILL.
    pub fn kill_all(&mut self) {
        for node in self.setups.keys().copied().collect::<Vec<_>>() {
            self.kill(node);
        }
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, node: usize) {
        self.cluster.kill(node);
        if self.watch {
            self.note_nonces(node);
        }
    }

    /// Kills a node and restarts it with a new setup.
    pub fn restart_as(&mut self, node: usize, setup: Setup) {
        self.kill(node);
        self.setups.insert(node, setup);
        self.start(node);
    }

    /// Kills a node and restarts it.
    pub fn restart(&mut self, node: usize) {
        self.restart_as(node, self.setups[&node]);
    }

    /// Returns the running nodes.
    pub fn running(&self) -> Vec<usize> {
        let nodes = self.setups.keys().copied();
        nodes.filter(|&n| self.cluster.is_running(n)).collect()
    }

    /// Returns what a node has logged since its last start.
    pub fn log_since_start(&self, node: usize) -> String {
        let from = self.lives.get(&node).copied().unwrap_or(0);
        self.cluster.log(node).split_off(from)
    }
}

/// Returns `long` under `./test --slow`, and `short` otherwise.
pub fn scaled<T>(short: T, long: T) -> T {
    if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        long
    } else {
        short
    }
}

/// Runs futures concurrently. This saves time, because their clusters mostly wait for elections.
pub async fn together<F: Future<Output = ()>>(all: impl IntoIterator<Item = F>) {
    futures_util::future::join_all(all).await;
}

/// Polls until the condition holds. On timeout, panics with the last error.
pub async fn wait(what: &str, mut holds: impl AsyncFnMut() -> Result<(), String>) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match holds().await {
            Ok(()) => return,
            Err(why) => assert!(
                Instant::now() < deadline,
                "timed out waiting for {what}: {why}"
            ),
        }
        sleep(Duration::from_millis(20)).await;
    }
}
