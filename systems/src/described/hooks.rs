//! Runs a store file's `[[init]]` and `[after-start]` hooks.
//!
//! The hooks run in the background and watch the cluster's processes, so they apply no matter which fault or step
//! starts a node. They also run concurrently, because the later `[[init]]` requests may need an unsealed node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use keyquake_cluster::{Cluster, NodeSpec};
use keyquake_operator::InFlight;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::file::Task;
use super::maintenance::FileMaintenance;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const NO_RESPONSE: &str = "no response yet";

#[derive(Default)]
struct HookProgress {
    /// The index of the first `[[init]]` request that has not succeeded, and its last error.
    init: (usize, Option<String>),
    /// For each node, the process on which `[after-start]` last ran, and the result.
    after_start: BTreeMap<u16, (u32, Result<(), String>)>,
}

pub(super) struct Hooks {
    store: FileMaintenance,
    cluster: Weak<Cluster>,
    progress: Mutex<HookProgress>,
}

impl Hooks {
    /// Starts the hooks of these nodes. They stop when the returned tasks are dropped.
    pub fn start(
        store: FileMaintenance,
        cluster: &Arc<Cluster>,
        nodes: Vec<NodeSpec>,
    ) -> (Arc<Hooks>, JoinSet<()>) {
        let file = store.file;
        let hooks = Arc::new(Hooks {
            store,
            cluster: Arc::downgrade(cluster),
            progress: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        if let Some(first) = nodes.first().filter(|_| !file.init.is_empty()) {
            tasks.spawn(hooks.clone().initialize(first.clone()));
        }
        if let Some(task) = &file.after_start {
            for node in nodes {
                tasks.spawn(hooks.clone().follow_starts(task, node));
            }
        }
        (hooks, tasks)
    }

    /// Describes the hooks that must still succeed before a node is ready.
    pub fn pending(&self, node: u16) -> Vec<String> {
        let (file, pid) = (self.store.file, self.pid(node));
        let progress = self.progress();
        let mut pending = Vec::new();
        let (index, error) = &progress.init;
        if *index < file.init.len() {
            let error = error.as_deref().unwrap_or(NO_RESPONSE);
            pending.push(format!(
                "request {} of [[init]] has not succeeded: {error}",
                index + 1
            ));
        }
        // A node that serves without its key must be noticed.
        if file.after_start.is_some()
            && self.store.false_secrets.get().is_none()
            && let Some(pid) = pid
        {
            let error = match progress.after_start.get(&node) {
                Some((ran_on, result)) if *ran_on == pid => {
                    result.as_ref().err().map(String::as_str)
                }
                _ => Some(NO_RESPONSE),
            };
            pending.extend(error.map(|error| format!("[after-start] has not succeeded: {error}")));
        }
        pending
    }

    fn progress(&self) -> MutexGuard<'_, HookProgress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pid(&self, node: u16) -> Option<u32> {
        self.cluster.upgrade()?.status(node).pid()
    }

    /// Waits until a node has a process other than `known`, and returns its ID.
    async fn next_process(&self, node: u16, known: Option<u32>) -> u32 {
        loop {
            match self.pid(node) {
                Some(pid) if Some(pid) != known => return pid,
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn initialize(self: Arc<Self>, first: NodeSpec) {
        self.next_process(first.index, None).await;
        for (index, request) in self.store.file.init.iter().enumerate() {
            let lookup = request.lookup();
            let defined = loop {
                let attempt = async {
                    self.store
                        .look_up(&lookup, &first, &self.store.names(&first)?)
                        .await
                };
                match attempt.await {
                    Ok(Ok(defined)) => break defined,
                    // The request took effect. Repeating it would replace this error with "already initialized".
                    Ok(Err(missing)) => {
                        self.progress().init = (index, Some(missing));
                        return;
                    }
                    Err(error) => self.progress().init = (index, Some(error)),
                }
                sleep(RETRY_INTERVAL).await;
            };
            self.store.init_names.extend(defined);
            self.progress().init = (index + 1, None);
        }
    }

    /// Runs the task until it has succeeded once for each process of a node. A node that later seals itself therefore
    /// stays sealed, and the checkers see that.
    async fn follow_starts(self: Arc<Self>, task: &'static Task, node: NodeSpec) {
        let mut pid = self.next_process(node.index, None).await;
        loop {
            pid = tokio::select! {
                next = self.next_process(node.index, Some(pid)) => next,
                () = self.after_start(task, &node, pid) => self.next_process(node.index, Some(pid)).await,
            };
        }
    }

    async fn after_start(&self, task: &Task, node: &NodeSpec, pid: u32) {
        let flight = InFlight::default();
        while self.pid(node.index) == Some(pid) {
            let attempt = async {
                let mut names = self.store.names(node)?;
                names.extend(self.store.false_secrets.get().unwrap_or_default());
                self.store.run_task(task, node, names, &flight).await
            };
            let result = attempt.await.map(drop);
            let has_succeeded = result.is_ok();
            self.progress()
                .after_start
                .insert(node.index, (pid, result));
            if has_succeeded {
                return;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
