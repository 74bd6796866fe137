//! Detects whether keyquake runs on the engine's host, in one of its containers, or somewhere else.

use std::fs;
use std::io::ErrorKind;
use std::net::UdpSocket;

use crate::engine::{Engine, NamespaceModes};
use crate::error::DockerError;

/// Returns the ID of the container that this process runs in, if that container has its own network and must therefore
/// join the nodes' network. A process on the host's network can already reach all nodes.
pub(crate) async fn own_container(engine: &Engine) -> Result<Option<String>, DockerError> {
    match enclosing(engine).await? {
        Some((id, modes)) => owner_of_network(engine, id, modes.network).await,
        None => Ok(None),
    }
}

/// Returns whether this process runs in a container in which the PIDs that the engine reports mean nothing.
pub(crate) async fn hides_nodes(engine: &Engine) -> Result<bool, DockerError> {
    Ok(enclosing(engine)
        .await?
        .is_some_and(|(_, modes)| modes.pid != "host"))
}

/// Returns the container of this engine that this process runs in.
async fn enclosing(engine: &Engine) -> Result<Option<(String, NamespaceModes)>, DockerError> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    for id in candidates(&mounts, &groups) {
        // If the container belongs to another engine, this engine reports no modes for it.
        if let Some(modes) = engine.modes(&id).await? {
            return Ok(Some((id, modes)));
        }
    }
    Ok(None)
}

/// Follows `container:` network modes to the container that owns the network. Returns `None` for the host's network.
async fn owner_of_network(
    engine: &Engine,
    mut id: String,
    mut mode: String,
) -> Result<Option<String>, DockerError> {
    while let Some(other) = mode.strip_prefix("container:") {
        id = other.to_owned();
        mode = engine
            .modes(&id)
            .await?
            .map(|modes| modes.network)
            .unwrap_or_default();
    }
    match mode.as_str() {
        "host" => Ok(None),
        "none" => Err(DockerError::Refused {
            what: "reach the nodes from keyquake's own container".to_owned(),
            reason: "it has no network; start it without --network none".to_owned(),
        }),
        _ => Ok(Some(id)),
    }
}

impl Engine {
    /// Checks that nodes on this engine are reachable from this process.
    pub async fn check_reachable(&self) -> Result<(), DockerError> {
        if own_container(self).await?.is_some() {
            return Ok(());
        }
        // Binding sends nothing. It fails if the address belongs to another network namespace or to a VM.
        let is_foreign = |address| {
            UdpSocket::bind((address, 0))
                .is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
        };
        let reason = if self.facts.rootless {
            "is rootless"
        } else if self.facts.is_desktop {
            "is Docker Desktop"
        } else if self.default_gateway().await.is_some_and(is_foreign) {
            "runs in a VM or in another container"
        } else {
            return Ok(());
        };
        Err(DockerError::Unreachable {
            endpoint: self.endpoint().to_owned(),
            reason,
        })
    }

    /// Returns the reason and the remedy if the engine cannot limit the CPU time and memory of containers.
    pub fn missing_controller(&self) -> Option<String> {
        let all = [
            (self.facts.limits_cpu, "CPU time"),
            (self.facts.limits_memory, "memory"),
        ];
        let (_, what) = all.into_iter().find(|(has, _)| !has)?;
        Some(format!(
            "the Docker engine can't limit {what}, because its control group has no such controller (see the warnings \
             of `docker info`); delegate cpu and memory to the engine"
        ))
    }
}

/// Returns the IDs of the containers that this process may be running in. The engine mounts `/etc/hostname`,
/// `/etc/hosts` and `/etc/resolv.conf` from a directory that is named after the container's ID, and cgroup paths may
/// contain the ID too.
fn candidates(mounts: &str, groups: &str) -> Vec<String> {
    const OWN_FILES: [&str; 3] = ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];
    let sources = keyquake_cluster::mounts(mounts)
        .filter(|mount| OWN_FILES.iter().any(|file| mount.mount_point == **file))
        .map(|mount| mount.root);
    let mut ids: Vec<String> = Vec::new();
    for text in sources.chain([groups.to_owned()]) {
        let parts = text.split(|ch: char| !ch.is_ascii_hexdigit());
        for id in parts.filter(|part| part.len() == 64) {
            if !ids.iter().any(|known| known == id) {
                ids.push(id.to_owned());
            }
        }
    }
    ids
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::mock::Mock;

    async fn engine_with(info: &'static str, gateway: &'static str) -> Mock {
        Mock::new(move |request| match request {
            _ if request.contains("/info") => Some((200, info.to_owned())),
            _ if request.contains("/networks/bridge") => Some((
                200,
                format!(
                    r#"{{"Options": {{"com.docker.network.bridge.name": "docker0"}},
                        "IPAM": {{"Config": [{{"Gateway": "{gateway}"}}]}}}}"#
                ),
            )),
            _ => None,
        })
        .await
    }

    #[tokio::test]
    async fn rejects_engine_whose_nodes_are_unreachable() {
        let (local, foreign) = ("127.0.0.1", "192.0.2.1");
        for (info, gateway, reason) in [
            (
                r#"{"SecurityOptions": ["name=rootless"]}"#,
                local,
                "is rootless",
            ),
            (
                r#"{"OperatingSystem": "Docker Desktop"}"#,
                local,
                "is Docker Desktop",
            ),
            ("{}", foreign, "runs in a VM"),
        ] {
            let mock = engine_with(info, gateway).await;
            let text = mock.engine.check_reachable().await.unwrap_err().to_string();
            assert!(
                text.contains(reason) && text.contains("DOCKER_HOST="),
                "{text}"
            );
        }
        let mock = engine_with("{}", local).await;
        mock.engine.check_reachable().await.unwrap();
    }

    #[tokio::test]
    async fn names_the_missing_controller() {
        let mock = engine_with(r#"{"CpuCfsQuota": false, "MemoryLimit": true}"#, "").await;
        let text = mock.engine.missing_controller().unwrap();
        assert!(text.contains("can't limit CPU time"), "{text}");
        assert_eq!(
            engine_with("{}", "").await.engine.missing_controller(),
            None
        );
    }

    #[tokio::test]
    async fn finds_container_that_owns_network() {
        let container = |mode: &str| {
            let body = format!(
                r#"{{"State": {{"Running": true}}, "HostConfig": {{"NetworkMode": "{mode}"}}}}"#
            );
            Some((200, body))
        };
        let mock = Mock::new(move |request| match request {
            _ if request.contains("/containers/pod") => container("bridge"),
            _ => None,
        })
        .await;
        let owner = |mode: &str| owner_of_network(&mock.engine, "own".to_owned(), mode.to_owned());
        assert_eq!(owner("bridge").await.unwrap().as_deref(), Some("own"));
        assert_eq!(
            owner("container:pod").await.unwrap().as_deref(),
            Some("pod")
        );
        assert_eq!(owner("host").await.unwrap(), None);
        let error = owner("none").await.unwrap_err().to_string();
        assert!(error.contains("--network none"), "{error}");
    }

    #[test]
    fn finds_own_container_id() {
        let id = "0123456789abcdef".repeat(4);
        let inside = format!(
            "612 590 254:0 /var/lib/docker/containers/{id}/hostname /etc/hostname rw,relatime - ext4 /dev/vda rw\n"
        );
        assert_eq!(candidates(&inside, "0::/\n").concat(), id);
        assert_eq!(
            candidates("", &format!("3:cpu:/docker/{id}\n")).concat(),
            id
        );
        // The host sees the mounts of all its containers. These must not be mistaken for a sign that keyquake runs in
        // one.
        let host_mounts =
            format!("99 26 0:44 / /var/lib/docker/containers/{id}/mounts/shm rw - tmpfs shm rw\n");
        assert!(candidates(&host_mounts, "0::/init.scope\n").is_empty());
    }
}
