//! A test harness for scenarios that enter their own network namespace. Each scenario runs in a separate
//! single-threaded process. If the tests run as root, each scenario runs both as root and as the unprivileged user
//! 65534.

use std::env;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::{Duration, Instant};

use keyquake_cluster::journal::Journal;
use keyquake_cluster::{
    Cluster, DiskKind, Disks, Groups, Launch, Network, NetworkKind, NetworkMode, NodeAddresses,
    NodeSpec, NodeStatus, OwnMounts, ProcessRuntime, Wiring, enter_own_network, node_name,
};
use libtest_mimic::{Arguments, Failed, Trial};
use nix::sys::signal::Signal;
use nix::unistd::{Pid, geteuid};
use tempfile::TempDir;

const SCENARIO: &str = "KEYQUAKE_TEST_SCENARIO";
const UNPRIVILEGED: u32 = 65534;
/// The environment variable that holds the data directory of a helper process.
pub const DATA: &str = "KEYQUAKE_TEST_DATA";

/// The file name for a copy of the test executable with a file capability. Only root can create this copy.
pub const CAPABLE: &str = "scenarios-with-capability";

/// A scenario's name and function. The function runs in a separate process and panics on failure.
pub type Scenario = (&'static str, fn());

/// What a group of scenarios requires from the host. If the requirement is not met, the scenarios are reported as
/// ignored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    Nothing,
    Root,
    /// Root, and a copy of the test executable with a file capability ([`CAPABLE`]).
    Capability,
    /// Read and write access to a device.
    Device(&'static str),
    X86_64,
}

impl Needs {
    /// Returns whether the requirement is met. `uid` is the user to switch to, if any.
    fn is_satisfied(self, uid: Option<u32>) -> bool {
        match self {
            Needs::Nothing => true,
            Needs::Root | Needs::Capability => uid.is_none() && geteuid().is_root(),
            Needs::Device(path) if uid.is_some() => {
                fs::metadata(path).is_ok_and(|device| device.permissions().mode() & 0o6 == 0o6)
            }
            Needs::Device(path) => fs::File::options()
                .read(true)
                .write(true)
                .open(path)
                .is_ok(),
            Needs::X86_64 => cfg!(target_arch = "x86_64"),
        }
    }
}

/// Runs a single scenario if this process was spawned to run one. Otherwise, runs the test harness. `parts` are helper
/// processes that scenarios start from this same executable.
pub fn main(groups: &[(Needs, &[Scenario])], parts: &[Scenario]) -> ExitCode {
    if let Ok(name) = env::var(SCENARIO) {
        let (_, play) = groups
            .iter()
            .flat_map(|(_, scenarios)| *scenarios)
            .chain(parts)
            .find(|(known, _)| *known == name)
            .expect("unknown scenario");
        play();
        return ExitCode::SUCCESS;
    }
    let actors: &[(&str, Option<u32>)] = if geteuid().is_root() {
        &[("root", None), ("unprivileged", Some(UNPRIVILEGED))]
    } else {
        &[("self", None)]
    };
    let mut trials = Vec::new();
    for &(needs, scenarios) in groups {
        for &(name, _) in scenarios {
            trials.extend(actors.iter().map(|&(actor, uid)| {
                Trial::test(format!("{name}::{actor}"), move || {
                    perform(name, needs, uid)
                })
                .with_ignored_flag(!needs.is_satisfied(uid))
            }));
        }
    }
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn perform(name: &str, needs: Needs, uid: Option<u32>) -> Result<(), Failed> {
    let dir = open_tempdir();
    let mut binary = env::current_exe()?;
    // Run a copy of the executable, because the unprivileged user may have no access to the build directory.
    if uid.is_some() || needs == Needs::Capability {
        let copy = dir.path().join("scenarios");
        fs::copy(&binary, &copy)?;
        binary = copy;
    }
    if needs == Needs::Capability {
        let capable = binary.with_file_name(CAPABLE);
        fs::copy(&binary, &capable)?;
        give_capability(&capable);
    }
    let mut command = part(&binary, name);
    if let Some(uid) = uid {
        command.uid(uid).gid(uid);
    }
    let output = command.output()?;
    let text = [output.stdout, output.stderr]
        .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
        .concat();
    if output.status.success() {
        print!("{text}");
        Ok(())
    } else {
        Err(format!("{}\n{text}", output.status).into())
    }
}

/// Returns the command that runs a scenario or helper process from the executable `binary`.
pub fn part(binary: &Path, name: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    command
        .env(SCENARIO, name.as_ref())
        .env("RUST_BACKTRACE", "0");
    command
}

/// Returns launch settings that run a helper process from this executable.
pub fn launch_part(name: &str) -> Launch {
    Launch {
        program: env::current_exe().unwrap(),
        env: vec![(SCENARIO.into(), name.into())],
        ..Launch::default()
    }
}

/// Does the equivalent of `setcap cap_net_bind_service+ep`.
fn give_capability(binary: &Path) {
    const REVISION_2_EFFECTIVE: u32 = 0x0200_0001;
    const NET_BIND_SERVICE: u32 = 1 << 10;
    let words = [REVISION_2_EFFECTIVE, NET_BIND_SERVICE, 0, 0, 0].map(u32::to_le_bytes);
    let value = words.concat();
    let path = std::ffi::CString::new(binary.to_str().unwrap()).unwrap();
    // SAFETY: both strings are NUL-terminated, and the value has the given length.
    let set = unsafe {
        libc::setxattr(
            path.as_ptr(),
            c"security.capability".as_ptr(),
            value.as_ptr().cast(),
            value.len(),
            0,
        )
    };
    assert_eq!(set, 0, "{}", std::io::Error::last_os_error());
}

/// Returns launch settings that run a shell script.
pub fn launch_shell(script: &str) -> Launch {
    Launch {
        program: PathBuf::from("/bin/sh"),
        args: vec!["-c".into(), script.into()],
        ..Launch::default()
    }
}

/// Creates a temporary directory that every user can read.
pub fn open_tempdir() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
    dir
}

/// Enters a namespace, or fails the scenario.
pub fn enter_namespace() -> NetworkKind {
    let kind = enter_own_network(NetworkMode::Namespace).unwrap();
    assert_eq!(kind, NetworkKind::Namespace);
    kind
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

/// A cluster in its own temporary directory.
pub struct Fixture {
    pub cluster: Arc<Cluster>,
    pub journal: Arc<Journal>,
    pub dir: TempDir,
    groups: Option<Arc<Groups>>,
    disks: Option<Arc<Disks>>,
}

/// The optional cgroups and disks of a fixture.
#[derive(Default)]
struct Extras {
    groups: Option<Arc<Groups>>,
    disks: Option<Arc<Disks>>,
}

impl Fixture {
    /// Creates nodes that all run `launch`, without starting them.
    pub async fn new(kind: &NetworkKind, nodes: u16, launch: Launch) -> Self {
        Self::with(kind, nodes, launch, |_, _| Extras::default()).await
    }

    /// Like [`Fixture::new`], but with the given wiring.
    pub async fn wired(kind: &NetworkKind, nodes: u16, launch: Launch, wiring: Wiring) -> Self {
        let network = Network::wired(kind, nodes, wiring).await.unwrap();
        Self::on_network(kind, network, launch, |_, _| Extras::default())
    }

    /// Like [`Fixture::new`], but with a cgroup for each node.
    pub async fn grouped(kind: &NetworkKind, nodes: u16, launch: Launch) -> Self {
        let names: Vec<_> = (0..nodes).map(node_name).collect();
        Self::with(kind, nodes, launch, |journal, _| Extras {
            groups: Some(Arc::new(Groups::make(journal, &names).unwrap())),
            disks: None,
        })
        .await
    }

    /// Like [`Fixture::new`], but with a disk for each node. The process must be allowed to mount.
    pub async fn on_disks(
        network: &NetworkKind,
        nodes: u16,
        launch: Launch,
        kind: DiskKind,
    ) -> Self {
        Self::with(network, nodes, launch, |journal, dir| Extras {
            groups: None,
            disks: Some(Arc::new(
                Disks::make(journal, Arc::new(OwnMounts), dir, nodes, kind).unwrap(),
            )),
        })
        .await
    }

    async fn with(
        kind: &NetworkKind,
        nodes: u16,
        launch: Launch,
        extras: impl FnOnce(&Journal, &Path) -> Extras,
    ) -> Self {
        let network = Network::build(kind, nodes).await.unwrap();
        Self::on_network(kind, network, launch, extras)
    }

    fn on_network(
        kind: &NetworkKind,
        network: Network,
        launch: Launch,
        extras: impl FnOnce(&Journal, &Path) -> Extras,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let journal = Arc::new(Journal::open(&dir.path().join("journal"), "test").unwrap());
        let nodes = network.node_count();
        let network = Arc::new(network);
        let mut runtime =
            ProcessRuntime::new(Arc::clone(&network), journal.marker(), Instant::now()).unwrap();
        let Extras { groups, disks } = extras(&journal, dir.path());
        if let Some(groups) = &groups {
            runtime = runtime.grouped(Arc::clone(groups));
        }
        if let Some(disks) = &disks {
            runtime = runtime.on_disks(Arc::clone(disks));
        }
        let specs = (0..nodes)
            .map(|index| spec(dir.path(), kind, index, launch.clone()))
            .collect();
        let mut cluster =
            Cluster::new(Arc::new(runtime), network, specs, Arc::clone(&journal)).unwrap();
        if let Some(disks) = &disks {
            cluster = cluster.with_disks(Arc::clone(disks));
        }
        Self {
            cluster: Arc::new(cluster),
            journal,
            dir,
            groups,
            disks,
        }
    }

    /// Stops all nodes and asserts that the journal is empty afterwards.
    pub async fn end(self) {
        self.cluster.shutdown(Duration::from_secs(5)).await.unwrap();
        if let Some(groups) = &self.groups {
            groups.clear(&self.journal).unwrap();
        }
        if let Some(disks) = &self.disks {
            disks.clear(&self.journal).unwrap();
        }
        self.journal.finish().unwrap();
    }

    pub fn log(&self, node: u16) -> String {
        fs::read_to_string(
            self.dir
                .path()
                .join("logs")
                .join(format!("{}.log", node_name(node))),
        )
        .unwrap_or_default()
    }
}

impl Drop for Fixture {
    /// Kills the nodes and removes the cgroups of a failed scenario.
    fn drop(&mut self) {
        if let Some(groups) = self.groups.take() {
            let nodes = 0..self.cluster.node_count();
            for pid in nodes.filter_map(|node| match self.cluster.status(node) {
                NodeStatus::Running { pid } | NodeStatus::Paused { pid } => Some(pid as i32),
                _ => None,
            }) {
                let _ = nix::sys::signal::kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
            let _ = groups.clear(&self.journal);
        }
    }
}

pub fn spec(dir: &Path, kind: &NetworkKind, index: u16, launch: Launch) -> NodeSpec {
    NodeSpec {
        id: node_name(index),
        index,
        release: "test".into(),
        data_dir: data_of(dir, index),
        log_dir: dir.join("logs"),
        addresses: NodeAddresses {
            ip: kind.node_ip(index),
            ports: [("grpc".to_owned(), 50_051)].into(),
        },
        launch: Launch {
            env: [
                launch.env,
                vec![(DATA.into(), data_of(dir, index).display().to_string())],
            ]
            .concat(),
            ..launch
        },
    }
}

fn data_of(dir: &Path, index: u16) -> PathBuf {
    dir.join("nodes").join(node_name(index))
}
