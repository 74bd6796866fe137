//! A temporary cluster on loopback, in its own directory, for one `store check`.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use elle_rs::history::{Action, Key};
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{Cluster, Network, NetworkKind, NodeSpec, ProcessRuntime};
use keyquake_systems::{Canary, Programs, System, SystemName, SystemOptions, system_of};
use keyquake_workloads::{Completion, Connect, Protocol};
use tokio::task::JoinSet;

const GRACE: Duration = Duration::from_millis(500);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct TestCluster {
    pub system: Arc<dyn System>,
    pub specs: Vec<NodeSpec>,
    pub cluster: Arc<Cluster>,
    hooks: JoinSet<()>,
    journal: Arc<Journal>,
    folder: PathBuf,
}

impl TestCluster {
    pub async fn start(
        name: SystemName,
        binaries: &Programs,
        nodes: u16,
        options: &SystemOptions,
    ) -> anyhow::Result<TestCluster> {
        let dir = tempfile::Builder::new()
            .prefix("keyquake-store-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context(
                "failed to create a temporary directory; set TMPDIR to a writable directory",
            )?;
        let system = system_of(name, binaries.clone());
        let network = NetworkKind::Loopback {
            why: "a store check does not need partitions".to_owned(),
        };
        let specs = system.prepare(nodes, dir.path(), &network, options)?;
        let journal = Arc::new(Journal::open(&dir.path().join("journal"), "check")?);
        let network = Arc::new(Network::build(&network, nodes).await?);
        let runtime = ProcessRuntime::new(network.clone(), journal.marker(), Instant::now())?;
        let cluster = Cluster::new(Arc::new(runtime), network, specs.clone(), journal.clone())?;
        let cluster = Arc::new(cluster);
        let started = TestCluster {
            hooks: system.start_hooks(&cluster)?,
            system,
            specs,
            cluster,
            journal,
            folder: dir.keep(),
        };
        match started.cluster.start_all().await {
            Ok(()) => Ok(started),
            Err(error) => started
                .end(Err(error.into()))
                .await
                .map(|()| unreachable!("`end` returns the error that it was given")),
        }
    }

    /// Waits until the cluster serves requests, and returns its leader.
    pub async fn serves(&self) -> anyhow::Result<u16> {
        let deadline = tokio::time::Instant::now() + self.system.facts().start_timeout;
        let exited =
            futures_util::future::select_all(self.specs.iter().map(|spec| {
                Box::pin(async move { (spec, self.cluster.wait_exit(spec.index).await) })
            }));
        tokio::select! {
            leader = self.system.serving(&self.specs, deadline) => Ok(leader?),
            ((spec, exit_status), _, _) = exited => Err(anyhow!(
                "{} {} during startup; the end of its log:\n{}", spec.id, exit_status?, last_lines(spec)
            )),
        }
    }

    /// Returns a text such as "n1 to n3 start together".
    pub fn starts(&self) -> String {
        match self.specs.len() {
            1 => "n1 starts".to_owned(),
            last => format!("n1 to n{last} start together"),
        }
    }

    pub fn connect(&self) -> Arc<dyn Connect> {
        self.system.connect(&self.specs, Canary::of_seed(0))
    }

    /// Writes the value 1 to a register through a node.
    pub async fn write(&self, node: u16, key: Key) -> anyhow::Result<()> {
        let mut client = self.connect().connect(Protocol::Resp, node);
        let write = Action::Write { key, value: 1 };
        let name = self.cluster.id(node);
        match tokio::time::timeout(WRITE_TIMEOUT, client.invoke(&write)).await {
            Ok(Completion::Ok(_) | Completion::Corrupt { .. }) => Ok(()),
            Ok(Completion::Fail(error) | Completion::Info(error)) => {
                Err(anyhow!("a write through {name} failed: {error}"))
            }
            Err(_) => Err(anyhow!(
                "{name} did not respond to a write within {WRITE_TIMEOUT:?}"
            )),
        }
    }

    /// Stops the nodes and removes the directory. After an error, the directory is kept for its logs.
    pub async fn end(mut self, checked: anyhow::Result<()>) -> anyhow::Result<()> {
        self.hooks.shutdown().await;
        self.cluster.shutdown(GRACE).await?;
        self.journal.finish()?;
        let dir = self.folder.display().to_string();
        match checked {
            Ok(()) => std::fs::remove_dir_all(&self.folder)
                .with_context(|| format!("failed to remove {dir}")),
            Err(error) => {
                println!("the logs are in {dir}/logs");
                Err(error)
            }
        }
    }
}

fn last_lines(node: &NodeSpec) -> String {
    let path: &Path = &node.log_dir.join(format!("{}.log", node.id));
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<_> = text.lines().map(|line| format!("  {line}")).collect();
    lines[lines.len().saturating_sub(8)..].join("\n")
}
