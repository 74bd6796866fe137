//! Detects whether keyquake runs directly on the engine's host or in one of its containers.

use std::fs;

use crate::engine::Engine;
use crate::error::DockerError;

/// Returns the ID of the container that this process runs in, if that container has its own network and must therefore
/// join the nodes' network. A process on the host's network can already reach all nodes.
pub(crate) async fn own_container(engine: &Engine) -> Result<Option<String>, DockerError> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    for id in candidates(&mounts, &groups) {
        // If the container belongs to another engine, this engine reports no network mode for it.
        if let Some(mode) = engine.network_mode(&id).await? {
            return owner_of_network(engine, id, mode).await;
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
        mode = engine.network_mode(&id).await?.unwrap_or_default();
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
    /// Checks that nodes on this engine are reachable from this process and, if `limits` is set, that the engine
    /// supports resource limits.
    pub async fn check_fit(&self, limits: bool) -> Result<(), DockerError> {
        if self.facts.rootless && own_container(self).await?.is_none() {
            return Err(DockerError::Rootless {
                endpoint: self.endpoint().to_owned(),
            });
        }
        let missing = [
            (self.facts.limits_cpu, "CPU time"),
            (self.facts.limits_memory, "memory"),
        ];
        match missing.iter().find(|(has, _)| limits && !has) {
            Some((_, what)) => Err(DockerError::NoLimits { what }),
            None => Ok(()),
        }
    }

    /// Returns whether this process runs in one of this engine's containers. If so, the engine cannot see mounts that
    /// the process creates.
    pub async fn holds_suite(&self) -> Result<bool, DockerError> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        for id in candidates(&mounts, "") {
            if self.network_mode(&id).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the IDs of the containers that this process may be running in. The engine mounts `/etc/hostname`,
/// `/etc/hosts` and `/etc/resolv.conf` from a directory that is named after the container's ID, and cgroup paths may
/// contain the ID too.
fn candidates(mounts: &str, groups: &str) -> Vec<String> {
    const OWN_FILES: [&str; 3] = ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"];
    let sources = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        let (root, target) = (fields.next()?, fields.next()?);
        OWN_FILES.contains(&target).then_some(root)
    });
    let mut ids: Vec<String> = Vec::new();
    for text in sources.chain(groups.lines()) {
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

    #[tokio::test]
    async fn rejects_unsuitable_engine() {
        let refusal = async |info: &'static str, limits: bool| {
            let info =
                move |request: &str| request.contains("/info").then(|| (200, info.to_owned()));
            let mock = Mock::new(info).await;
            let fit = mock.engine.check_fit(limits).await;
            fit.err().map(|error| error.to_string()).unwrap_or_default()
        };
        let text = refusal(r#"{"SecurityOptions": ["name=rootless"]}"#, false).await;
        assert!(
            text.contains("is rootless") && text.contains("DOCKER_HOST="),
            "{text}"
        );
        let no_cpu_quota = r#"{"CpuCfsQuota": false, "MemoryLimit": true}"#;
        let text = refusal(no_cpu_quota, true).await;
        assert!(text.contains("can't limit CPU time"), "{text}");
        assert_eq!(refusal(no_cpu_quota, false).await, "");
        assert_eq!(refusal("{}", true).await, "");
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
