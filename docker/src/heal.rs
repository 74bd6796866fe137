//! Removes a run's containers, networks and mounts, either when it finishes or after it has died.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use keyquake_cluster::journal::{Undo, Undoer};
use keyquake_cluster::{mounts_of_run, recover_disks};
use tokio::task::JoinSet;

use crate::engine::{Engine, ListedContainer, block_on};
use crate::error::{DockerError, io};
use crate::helper::{Helper, Powers};
use crate::image::{ImageSources, Images};
use crate::labels::{MARKER, RunLabels};

/// Healing is complete once no new container or network has appeared for this long. The engine may still be executing a
/// request that keyquake sent just before it died. An idle engine creates a network in about 0.1 s.
const QUIET: Duration = Duration::from_secs(3);
/// The interval at which the engine is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long removed containers may take to disappear.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Removes the containers, networks and mounts with this marker, and the agent sockets. Returns what was removed.
/// This is idempotent and safe to interrupt at any point.
pub(crate) async fn remove(
    engine: &Engine,
    marker: &str,
    sockets: &Path,
) -> Result<Vec<String>, DockerError> {
    let mut undone = remove_containers(engine, marker).await?;
    undone.extend(remove_mounts(engine, marker, sockets).await?);
    // Remove the networks after the containers, because a network cannot be removed while in use. At this point, only
    // keyquake's own container can still be connected.
    for (id, name) in engine.networks(MARKER, marker).await? {
        undone.extend(remove_network(engine, marker, &id).await?);
        undone.push(format!("network {name}"));
    }
    match fs::remove_dir_all(sockets) {
        Ok(()) => undone.push(format!("sockets in {}", sockets.display())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(io(|| format!("remove {}", sockets.display()))(error)),
    }
    Ok(undone)
}

/// Recovers the disks that are still mounted because the run's helper was killed too. That takes a new helper.
async fn remove_mounts(
    engine: &Engine,
    marker: &str,
    sockets: &Path,
) -> Result<Vec<String>, DockerError> {
    let mountinfo = fs::read_to_string("/proc/self/mountinfo");
    let mounted = mounts_of_run(&mountinfo.map_err(io(|| "list the mounts".into()))?, marker);
    let Some(run_dir) = sockets.parent().filter(|_| !mounted.is_empty()) else {
        return Ok(Vec::new());
    };
    fs::create_dir_all(sockets).map_err(io(|| format!("create {}", sockets.display())))?;
    let images = Images::prepare(engine, &ImageSources::default()).await?;
    let labels = RunLabels {
        run: run_dir
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        marker: marker.to_owned(),
    };
    let powers = Powers {
        mounts: true,
        ..Powers::default()
    };
    let helper = Helper::start(engine, &images, &labels, sockets, powers).await?;
    let run_dir = run_dir.to_owned();
    let recovered =
        tokio::task::spawn_blocking(move || recover_disks(&run_dir, &mounted, &helper)).await;
    remove_containers(engine, marker).await?;
    Ok(recovered.map_err(|_| DockerError::Ending)??)
}

/// Removes a network. If a container that was still being created has just connected to it, this removes the containers
/// again and retries. Returns the containers removed in this way.
async fn remove_network(
    engine: &Engine,
    marker: &str,
    network: &str,
) -> Result<Vec<String>, DockerError> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    let mut undone = Vec::new();
    loop {
        for container in engine.connected_containers(network).await? {
            engine.disconnect(network, &container).await?;
        }
        match engine.remove_network(network).await {
            Ok(()) => return Ok(undone),
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                undone.extend(remove_containers(engine, marker).await?);
            }
        }
    }
}

/// Removes containers until none is left. This loops because the engine may still be creating a container, or another
/// client may be removing one.
async fn remove_containers(engine: &Engine, marker: &str) -> Result<Vec<String>, DockerError> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    let mut undone = Vec::new();
    loop {
        let mut left = engine.containers(MARKER, marker).await?;
        let Some(first) = left.first() else {
            return Ok(undone);
        };
        if Instant::now() > deadline {
            return Err(DockerError::Refused {
                what: format!("remove the container {}", first.name),
                reason: format!("it still exists after {} s", REMOVAL_TIMEOUT.as_secs()),
            });
        }
        // Podman cannot remove a container while others share its network, so pause containers go last.
        if left.iter().any(|container| !container.is_pause()) {
            left.retain(|container| !container.is_pause());
        }
        let mut removals = JoinSet::new();
        for ListedContainer { id, name, .. } in left {
            let line = format!("container {name}");
            if !undone.contains(&line) {
                undone.push(line);
            }
            let engine = engine.clone();
            removals.spawn(async move { engine.remove(&id).await });
        }
        let mut refusal = None;
        while let Some(removed) = removals.join_next().await {
            refusal = removed.map_err(|_| DockerError::Ending)?.err().or(refusal);
        }
        match refusal {
            Some(error) if Instant::now() > deadline => return Err(error),
            // Retry until the deadline. A removal can fail because a container that was still being created has joined
            // a pause container's network.
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
            None => {}
        }
    }
}

/// Removes the containers and networks of dead runs for `keyquake heal`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ContainerUndoer;

impl Undoer for ContainerUndoer {
    fn undo(&self, marker: &str, what: &Undo) -> Option<Result<Vec<String>, String>> {
        let Undo::Containers { engine, sockets } = what else {
            return None;
        };
        Some(undo(marker, engine, sockets).map_err(|error| error.to_string()))
    }
}

/// Removes a dead run's resources. This uses a single-threaded runtime because a run enters its network namespace
/// after healing, and must have only one thread at that point.
fn undo(marker: &str, engine: &str, sockets: &Path) -> Result<Vec<String>, DockerError> {
    block_on(async {
        let engine = Engine::at(engine).await?;
        let mut undone = remove(&engine, marker, sockets).await?;
        let mut quiet = Instant::now();
        while quiet.elapsed() < QUIET {
            tokio::time::sleep(POLL_INTERVAL).await;
            let late = remove(&engine, marker, sockets).await?;
            if !late.is_empty() {
                undone.extend(late);
                quiet = Instant::now();
            }
        }
        Ok(undone)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::engine::mock::Mock;

    /// Like Podman, the mock cannot remove a container that others depend on.
    #[tokio::test]
    async fn removes_pause_containers_last() {
        let there = Mutex::new(vec![
            ("p1", "pause"),
            ("n1", "node"),
            ("p2", "pause"),
            ("n2", "node"),
        ]);
        let mock = Mock::new(move |request| {
            let mut there = there.lock().unwrap();
            if request.contains("/containers/json") {
                let listed: Vec<_> = there
                    .iter()
                    .map(|(id, role)| format!(r#"{{"Id": "{id}", "Names": ["/{id}"], "Labels": {{"keyquake.role": "{role}"}}}}"#))
                    .collect();
                return Some((200, format!("[{}]", listed.join(", "))));
            }
            let (_, id) = request.split_once("DELETE /containers/")?;
            let id = id.split('?').next()?;
            if id.starts_with('p') && there.iter().any(|(_, role)| *role == "node") {
                let why = r#"{"message": "container has dependent containers which must be removed before it"}"#;
                return Some((500, why.to_owned()));
            }
            there.retain(|(known, _)| *known != id);
            Some((204, String::new()))
        })
        .await;
        let undone = remove_containers(&mock.engine, "m").await.unwrap();
        assert_eq!(
            undone,
            ["n1", "n2", "p1", "p2"].map(|name| format!("container {name}"))
        );
        assert_eq!(mock.count("DELETE"), 4, "a removal had to be retried");
    }
}
