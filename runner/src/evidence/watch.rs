//! Records changes to the nodes' processes and to their sidecars, the files that hold their wrapped keys. Both are
//! polled every few milliseconds, at the cost of one `stat` per file.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keyquake_audit::{NodeProcess, SidecarCopy};
use keyquake_cluster::{Ending, NodeStatus};
use keyquake_operator::{Operator, Setup};

use super::Shared;
use super::requests::{Reason, Requests};
use crate::exit_reason::{self, exit_log};

const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The maximum numbers of sidecar states and of processes that are recorded per run.
const STATES_MAX: usize = 4000;
const LOADS_MAX: usize = 2000;

/// The state of a node at the last poll.
struct WatchedNode {
    id: String,
    sidecar: PathBuf,
    /// The attributes that distinguish versions of the sidecar. The inner `None` means that the file does not exist.
    version: Option<Option<(u64, i64, i64, u64)>>,
    polled_ns: u64,
    pid: Option<u32>,
    count: usize,
}

/// Polls all nodes until the task is aborted.
pub async fn watch(shared: Shared, requests: Requests) {
    let mut nodes: Vec<WatchedNode> = shared
        .specs
        .iter()
        .map(|spec| WatchedNode {
            id: spec.id.clone(),
            sidecar: shared.key_file(spec.index).unwrap_or_default(),
            version: None,
            polled_ns: 0,
            pid: None,
            count: 0,
        })
        .collect();
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        for (position, node) in nodes.iter_mut().enumerate() {
            process(&shared, &requests, position as u16, node).await;
            if let Some(operator) = &shared.operator {
                sidecar(&shared, &**operator, position as u16, node);
            }
        }
    }
}

async fn process(shared: &Shared, requests: &Requests, position: u16, node: &mut WatchedNode) {
    let status = shared.cluster.liveness(position);
    let pid = status.pid();
    if pid == node.pid {
        return;
    }
    let now = shared.now_ns();
    if node.pid.is_some() {
        let mut index = shared.index();
        let last = index.loads.iter_mut().rfind(|load| load.node == node.id);
        if let Some(load) = last {
            load.ended_ns = Some(now);
            load.ending = match status {
                NodeStatus::Exited(exit_status) => Some(exit_status.to_string()),
                _ => None,
            };
            if let NodeStatus::Exited(Ending::Code(code)) = status {
                load.exit_code = Some(code);
                if code != 0 {
                    tokio::spawn(add_log_line(shared.clone(), position, load.begun_ns, code));
                }
            }
        }
        drop(index);
        requests.send(Reason::Down(position));
    }
    node.pid = pid;
    // Only the checks of the encryption rollout need the processes.
    if let (Some(pid), Some(operator)) = (pid, &shared.operator) {
        let Ok(spec) = shared.cluster.spec(position).await else {
            return;
        };
        let setup = operator.setup(&spec).ok();
        let mut index = shared.index();
        if index.loads.len() >= LOADS_MAX {
            drop(index);
            return shared.lost(format!(
                "only the first {LOADS_MAX} node starts were recorded"
            ));
        }
        index.loads.push(NodeProcess {
            node: node.id.clone(),
            pid,
            release: keyquake_operator::split_build(&spec.release).0.to_owned(),
            flags: setup.as_ref().map(flags).unwrap_or_default(),
            capable: setup.as_ref().is_some_and(is_capable),
            rotates_on_startup: setup.is_some_and(|setup| setup.rotate_on_startup),
            begun_ns: now,
            ended_ns: None,
            ending: None,
            exit_code: None,
            log_line: None,
        });
    }
}

/// Records why the process that started at `started_ns` exited with this code.
async fn add_log_line(shared: Shared, node: u16, started_ns: u64, code: i32) {
    let spec = &shared.specs[usize::from(node)];
    let log = exit_log(spec, Ending::Code(code)).await;
    let reason = log.and_then(|log| exit_reason::of_exit(shared.operator.as_deref(), &log));
    let mut index = shared.index();
    if let Some(process) = index
        .loads
        .iter_mut()
        .rfind(|one| one.node == spec.id && one.begun_ns == started_ns)
    {
        process.log_line = reason.map(|reason| reason.line);
    }
}

fn is_capable(setup: &Setup) -> bool {
    let full = Setup::full(setup.release);
    (setup.enabled, setup.kek, setup.sidecar) == (full.enabled, full.kek, full.sidecar)
}

fn flags(setup: &Setup) -> String {
    let mut parts = Vec::new();
    match is_capable(setup) {
        true => parts.push("encryption on".to_owned()),
        false if *setup == Setup::bare(setup.release) => {}
        false => {
            let flag = if setup.enabled { "on" } else { "off" };
            parts.push(format!(
                "flag {flag}, kek {}, sidecar {}",
                setup.kek, setup.sidecar
            ));
        }
    }
    if setup.rotate_on_startup {
        parts.push("rotate-on-startup".to_owned());
    }
    parts.join(", ")
}

fn sidecar(shared: &Shared, operator: &dyn Operator, position: u16, node: &mut WatchedNode) {
    // Read the clock before reading the file, so that the observed version is no older than the timestamp.
    let now = shared.now_ns();
    let about = std::fs::metadata(&node.sidecar).ok();
    let mode = about.as_ref().map(|about| about.mode() & 0o7777);
    let version = about.map(|about| (about.ino(), about.mtime(), about.mtime_nsec(), about.len()));
    // While a node is down, its disk may be unavailable because of a simulated power loss.
    let is_up = || shared.cluster.liveness(position).is_up();
    if version.is_none() && !is_up() {
        return;
    }
    if node.version == Some(version) || (node.version.is_none() && version.is_none()) {
        node.polled_ns = now;
        return;
    }
    let not_yet_ns = node.polled_ns;
    node.version = Some(version);
    node.polled_ns = now;
    if shared.index().sidecars.len() >= STATES_MAX {
        return shared.lost(format!(
            "only the first {STATES_MAX} sidecar versions were kept"
        ));
    }
    let copy = format!("evidence/sidecars/{}/{:04}.json", node.id, node.count);
    let copy = shared.run.join(copy);
    node.count += 1;
    let kept = version.and_then(|_| keep(&node.sidecar, &copy));
    if kept.is_none() && !is_up() {
        return;
    }
    let read = (kept.as_ref()).and_then(|copy| operator.read_keys(copy));
    let (keys, epoch) = read.unwrap_or_default();
    shared.index().sidecars.push(SidecarCopy {
        node: node.id.clone(),
        time_ns: shared.now_ns(),
        not_yet_ns,
        file: kept.map(|copy| shared.relative(&copy)),
        pid: node.pid,
        active: (keys.storage_key, keys.raft_key),
        storage_on: keys.storage_cutover,
        raft_cutover: keys.raft_cutover,
        epoch,
        mode,
    });
}

/// Copies a sidecar. Returns `None` if it has disappeared.
fn keep(sidecar: &Path, copy: &Path) -> Option<PathBuf> {
    let bytes = std::fs::read(sidecar).ok()?;
    std::fs::create_dir_all(copy.parent()?).ok()?;
    std::fs::write(copy, bytes).ok()?;
    Some(copy.to_owned())
}
