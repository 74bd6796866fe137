//! Polls the key version of each node with a store file's `active-key` query.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use keyquake_cluster::NodeSpec;
use keyquake_record::ReportedVersion;
use keyquake_systems::KeyInspector;

use super::Shared;
use super::requests::{Reason, Requests};

const POLL_INTERVAL: Duration = Duration::from_millis(350);
/// How long the writes that were in flight during a rotation may take to reach a disk, if no fault is active.
const SETTLE_NS: u64 = 1_000_000_000;
/// The number of times that the final query is sent, until all nodes respond.
const FINAL_ATTEMPTS: u32 = 3;

/// The PID and key version of each running node.
type Versions = Vec<(u32, u32)>;

/// Polls all nodes until the task is aborted. After a rotation, and after each later restart, it requests a copy of
/// the disks once the nodes have settled. The audit dates ciphertexts by these copies.
pub async fn watch(shared: Shared, inspector: Arc<dyn KeyInspector>, requests: Requests) {
    let (mut previous, mut copied) = (None, None);
    let (mut since_ns, mut polled_ns, mut was_fault_free) = (0, 0, false);
    loop {
        let (started_ns, is_fault_free) = (shared.now_ns(), shared.active.now().is_empty());
        let fault_free_ns = if is_fault_free && was_fault_free {
            started_ns - polled_ns
        } else {
            0
        };
        (polled_ns, was_fault_free) = (started_ns, is_fault_free);
        let current = poll(&shared, &*inspector, fault_free_ns, false).await;
        if current != previous || fault_free_ns == 0 {
            (previous, since_ns) = (current, shared.now_ns());
        } else if started_ns >= since_ns + SETTLE_NS
            && current != copied
            && let Some(lowest) = current.iter().flatten().map(|(_, version)| *version).min()
            && Some(lowest) > first_version(&shared)
        {
            requests.send(Reason::KeySettled(lowest));
            copied = current;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Records the versions at the end of the run.
pub async fn finish(shared: &Shared, inspector: &dyn KeyInspector) {
    for _ in 0..FINAL_ATTEMPTS {
        if poll(shared, inspector, 0, true).await.is_some() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn first_version(shared: &Shared) -> Option<u32> {
    shared.store_keys(|keys| Some(keys.versions.as_ref()?.first()?.version))
}

/// Queries the running nodes concurrently and records their responses. Returns `None` unless all of them responded.
async fn poll(
    shared: &Shared,
    inspector: &dyn KeyInspector,
    fault_free_ns: u64,
    is_final: bool,
) -> Option<Versions> {
    let mut queries = Vec::new();
    for spec in &shared.specs {
        if let Some(pid) = shared.cluster.liveness(spec.index).pid() {
            queries.push(async move {
                let version = query(shared, inspector, spec, pid).await?;
                let (node, now_ns) = (spec.id.clone(), shared.now_ns());
                let report = ReportedVersion {
                    node,
                    pid,
                    version,
                    from_ns: now_ns,
                    until_ns: now_ns,
                    fault_free_ns: 0,
                    is_final,
                };
                shared.store_keys(|keys| {
                    record(keys.versions.get_or_insert_default(), report, fault_free_ns)
                });
                Some((pid, version))
            });
        }
    }
    join_all(queries).await.into_iter().collect()
}

async fn query(
    shared: &Shared,
    inspector: &dyn KeyInspector,
    spec: &NodeSpec,
    pid: u32,
) -> Option<u32> {
    match inspector.active_key(spec).await {
        // If the node has restarted in the meantime, it is unknown which process responded.
        Ok(version) => (shared.cluster.liveness(spec.index).pid() == Some(pid)).then_some(version),
        Err(error) => {
            shared.store_keys(|keys| keys.version_error = Some(format!("{}: {error}", spec.id)));
            None
        }
    }
}

/// Extends the node's last period if the process and the version are the same, and otherwise starts a new one.
fn record(all: &mut Vec<ReportedVersion>, new: ReportedVersion, fault_free_ns: u64) {
    if let Some(last) = all.iter_mut().rfind(|one| one.node == new.node) {
        let is_same = (last.pid, last.version) == (new.pid, new.version);
        last.is_final = is_same && new.is_final;
        if is_same {
            last.until_ns = new.until_ns;
            last.fault_free_ns += fault_free_ns;
            return;
        }
    }
    all.push(new);
}
