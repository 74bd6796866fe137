//! Records changes of the sidecars and of the nodes' processes. They are checked every few
//! milliseconds, which costs a `stat` per file.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keyquake_audit::{ProcessLoad, SidecarCopy};
use keyquake_cluster::NodeStatus;
use keyquake_operator::Setup;

use super::Shared;
use super::requests::{Reason, Requests};

const LOOK_EVERY: Duration = Duration::from_millis(25);
/// The limits for a run: states of sidecars, and processes.
const STATES_MAX: usize = 4000;
const LOADS_MAX: usize = 2000;

/// A node at the last check.
struct WatchedNode {
    id: String,
    sidecar: PathBuf,
    /// Attributes that differ between versions of the file; an inner `None` for no file.
    version: Option<Option<(u64, i64, i64, u64)>>,
    looked_ns: u64,
    pid: Option<u32>,
    count: usize,
}

/// Watches until it is aborted.
pub async fn watch(shared: Shared, requests: Requests) {
    let mut nodes: Vec<WatchedNode> = shared
        .specs
        .iter()
        .map(|spec| WatchedNode {
            id: spec.id.clone(),
            sidecar: shared.key_file(spec.index),
            version: None,
            looked_ns: 0,
            pid: None,
            count: 0,
        })
        .collect();
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        for (position, node) in nodes.iter_mut().enumerate() {
            process(&shared, &requests, position as u16, node).await;
            sidecar(&shared, position as u16, node);
        }
    }
}

async fn process(shared: &Shared, requests: &Requests, position: u16, node: &mut WatchedNode) {
    let status = shared.cluster.status(position);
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
                NodeStatus::Exited(ending) => Some(ending.to_string()),
                _ => None,
            };
        }
        drop(index);
        requests.ask(Reason::Down(position));
    }
    node.pid = pid;
    if let Some(pid) = pid {
        let Ok(spec) = shared.cluster.spec(position).await else {
            return;
        };
        let setup = shared.operator.setup(&spec).ok();
        let mut index = shared.index();
        if index.loads.len() >= LOADS_MAX {
            drop(index);
            return shared.lost(format!("processes after the first {LOADS_MAX}"));
        }
        index.loads.push(ProcessLoad {
            node: node.id.clone(),
            pid,
            release: spec.release.clone(),
            flags: setup.as_ref().map(flags).unwrap_or_default(),
            capable: setup.as_ref().is_some_and(is_capable),
            rotates_on_startup: setup.is_some_and(|setup| setup.rotate_on_startup),
            begun_ns: now,
            ended_ns: None,
            ending: None,
        });
    }
}

fn is_capable(setup: &Setup) -> bool {
    let full = Setup::full(setup.release);
    (setup.enabled, setup.kek, setup.sidecar) == (full.enabled, full.kek, full.sidecar)
}

fn flags(setup: &Setup) -> String {
    let mut words = Vec::new();
    match is_capable(setup) {
        true => words.push("encryption on".to_owned()),
        false if *setup == Setup::bare(setup.release) => {}
        false => {
            let flag = if setup.enabled { "on" } else { "off" };
            words.push(format!(
                "flag {flag}, kek {}, sidecar {}",
                setup.kek, setup.sidecar
            ));
        }
    }
    if setup.rotate_on_startup {
        words.push("rotate-on-startup".to_owned());
    }
    words.join(", ")
}

fn sidecar(shared: &Shared, position: u16, node: &mut WatchedNode) {
    // The time is read before the file, so that the version is of this time or later.
    let now = shared.now_ns();
    let about = std::fs::metadata(&node.sidecar).ok();
    let mode = about.as_ref().map(|about| about.mode() & 0o7777);
    let version = about.map(|about| (about.ino(), about.mtime(), about.mtime_nsec(), about.len()));
    // While a node is down, its disk may be away because of a power loss.
    let is_up = || shared.cluster.status(position).is_up();
    if version.is_none() && !is_up() {
        return;
    }
    if node.version == Some(version) || (node.version.is_none() && version.is_none()) {
        node.looked_ns = now;
        return;
    }
    let not_yet_ns = node.looked_ns;
    node.version = Some(version);
    node.looked_ns = now;
    if shared.index().sidecars.len() >= STATES_MAX {
        return shared.lost(format!("states of sidecars after the first {STATES_MAX}"));
    }
    let copy = format!("evidence/sidecars/{}/{:04}.json", node.id, node.count);
    let copy = shared.run.join(copy);
    node.count += 1;
    let kept = version.and_then(|_| keep(&node.sidecar, &copy));
    if kept.is_none() && !is_up() {
        return;
    }
    let read = (kept.as_ref()).and_then(|copy| shared.operator.read_keys(copy));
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

/// Copies a sidecar; `None` if it has disappeared.
fn keep(sidecar: &Path, copy: &Path) -> Option<PathBuf> {
    let bytes = std::fs::read(sidecar).ok()?;
    std::fs::create_dir_all(copy.parent()?).ok()?;
    std::fs::write(copy, bytes).ok()?;
    Some(copy.to_owned())
}
