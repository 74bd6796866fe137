//! Records each start of a node, with its release and whether the process became ready.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use keyquake_cluster::{Cluster, Ending};
use keyquake_nemesis::is_shutdown_exit;
use keyquake_record::NodeStart;
use keyquake_workloads::Recorder;

const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The maximum number of starts that are recorded per run.
const STARTS_MAX: usize = 2000;

/// Polls the nodes' processes until it is dropped.
pub struct StartWatch {
    cluster: Arc<Cluster>,
    recorder: Recorder,
    starts: Mutex<Vec<NodeStart>>,
}

impl StartWatch {
    /// Starts to watch a cluster whose running nodes are all ready.
    pub fn start(cluster: Arc<Cluster>, recorder: Recorder) -> Arc<StartWatch> {
        let watch = Arc::new(StartWatch {
            cluster,
            recorder,
            starts: Mutex::default(),
        });
        (0..watch.cluster.node_count()).for_each(|node| watch.mark_ready(node));
        tokio::spawn(poll(Arc::downgrade(&watch)));
        watch
    }

    pub fn all(&self) -> MutexGuard<'_, Vec<NodeStart>> {
        self.starts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a node's current process has passed the readiness check.
    pub fn mark_ready(&self, node: u16) {
        if let Some(position) = self.observe(node) {
            self.all()[position].was_ready = true;
        }
    }

    /// Records a node's start or exit. Returns the position of its running process in the list.
    pub fn observe(&self, node: u16) -> Option<usize> {
        let mut starts = self.all();
        let status = self.cluster.liveness(node);
        let now_ns = self.recorder.elapsed().as_nanos() as u64;
        let latest = starts.iter().rposition(|start| start.node == node);
        if let Some(position) = latest.filter(|position| starts[*position].until_ns.is_none()) {
            let start = &mut starts[position];
            if status.pid() == Some(start.pid) {
                return Some(position);
            }
            start.until_ns = Some(now_ns);
            start.has_failed = status.exit_status().is_some_and(|exit| match exit {
                Ending::Code(1..) => !self.cluster.was_stopped(start.pid),
                exit => !is_shutdown_exit(exit),
            });
        }
        let pid = status.pid().filter(|_| starts.len() < STARTS_MAX)?;
        starts.push(NodeStart {
            node,
            pid,
            from_ns: now_ns,
            ..NodeStart::default()
        });
        Some(starts.len() - 1)
    }

    async fn update(&self, node: u16) {
        let position = self.observe(node);
        // The lookup waits for any action on the node, which may replace the process.
        if let Some(position) = position.filter(|position| self.all()[*position].release.is_none())
            && let Ok(spec) = self.cluster.spec(node).await
            && self.observe(node) == Some(position)
        {
            self.all()[position].release = Some(spec.release);
        }
    }
}

async fn poll(weak: Weak<StartWatch>) {
    while let Some(watch) = weak.upgrade() {
        for node in 0..watch.cluster.node_count() {
            watch.update(node).await;
        }
        drop(watch);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
