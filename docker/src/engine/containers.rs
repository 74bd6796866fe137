//! Creates, starts, signals, waits for, attaches to and removes containers.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::pin::Pin;

use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, DeviceMapping, EndpointIpamConfig, EndpointSettings, HealthConfig,
    HostConfig, Mount, MountBindOptions, MountType, NetworkingConfig,
};
use bollard::query_parameters::{
    AttachContainerOptions, CreateContainerOptions, KillContainerOptions, ListContainersOptions,
    LogsOptions, RemoveContainerOptions, WaitContainerOptions,
};
use futures_util::{Stream, StreamExt, TryStreamExt};

use super::facts::EngineFacts;
use super::{Engine, Limits, refused, status};
use crate::error::DockerError;
use crate::labels::{PAUSE, ROLE};

#[derive(Clone, Debug, Default)]
pub(crate) struct ContainerSpec {
    pub(crate) name: String,
    pub(crate) image: String,
    /// The binary and its arguments. The image's own entrypoint is overridden.
    pub(crate) command: Vec<String>,
    pub(crate) env: Vec<String>,
    /// The user as `uid:gid`, or `None` for root.
    pub(crate) user: Option<String>,
    pub(crate) labels: HashMap<String, String>,
    /// Bind mounts, as pairs of a host directory and its path in the container. They exclude the mounts below them.
    pub(crate) bind_mounts: Vec<(PathBuf, PathBuf)>,
    pub(crate) namespaces: NamespaceSource,
    pub(crate) capabilities: Vec<String>,
    /// The paths of host devices to pass through.
    pub(crate) devices: Vec<String>,
    /// Whether the container runs without AppArmor and seccomp profiles.
    pub(crate) is_unconfined: bool,
    /// Whether the engine removes the container once it has exited.
    pub(crate) removes_itself: bool,
    pub(crate) limits: Limits,
}

/// Where a container gets its network and PID namespaces from.
#[derive(Clone, Debug, Default)]
pub(crate) enum NamespaceSource {
    /// New namespaces, without any network.
    #[default]
    NoNetwork,
    /// A new PID namespace, and the network of another container or, with `None`, that of the host.
    SharedNetwork(Option<String>),
    /// New namespaces, with a fixed address on a network.
    Network {
        name: String,
        ip: Ipv4Addr,
        hostname: String,
    },
    /// The network and PID namespaces of another container.
    Container(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ContainerState {
    pub(crate) image: String,
    pub(crate) running: bool,
    /// The PID on the host, or 0 if the container is not running.
    pub(crate) pid: u32,
    /// The exit code, or `None` if the engine does not report one.
    pub(crate) exit_code: Option<i64>,
    pub(crate) oom_killed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedContainer {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) labels: HashMap<String, String>,
}

impl ListedContainer {
    /// Returns whether this is a pause container, whose network and PID namespaces other containers share.
    pub(crate) fn is_pause(&self) -> bool {
        self.labels.get(ROLE).is_some_and(|role| role == PAUSE)
    }
}

/// Whose namespaces a running container shares, as `host`, `container:ID` or the name of a network.
pub(crate) struct NamespaceModes {
    pub(crate) network: String,
    pub(crate) pid: String,
}

/// The output of a container, as chunks of bytes tagged with their stream name (`out` or `err`).
pub(crate) type Output = Pin<Box<dyn Stream<Item = (&'static str, Vec<u8>)> + Send>>;

impl Engine {
    /// Creates a container and returns its ID.
    pub(crate) async fn create(&self, spec: &ContainerSpec) -> Result<String, DockerError> {
        let body = body(spec, self.facts);
        let options = CreateContainerOptions {
            name: Some(spec.name.clone()),
            ..Default::default()
        };
        let result = self.docker.create_container(Some(options), body).await;
        match result {
            Ok(result) => Ok(result.id),
            // A 404 can also mean that the network or container to join does not exist, so check that the image is
            // really missing.
            Err(error)
                if status(&error) == Some(404) && self.image(&spec.image).await?.is_none() =>
            {
                Err(DockerError::NoImage(spec.image.clone()))
            }
            Err(error) => Err(refused(|| format!("create the container {}", spec.name))(
                error,
            )),
        }
    }

    pub(crate) async fn start(&self, id: &str) -> Result<(), DockerError> {
        let started = self.docker.start_container(id, None).await;
        started
            .map(drop)
            .map_err(refused(|| "start the container".into()))
    }

    /// Sends a signal to the container's main process. Returns `false` if the container is not running.
    pub(crate) async fn signal(&self, id: &str, signal: &str) -> Result<bool, DockerError> {
        let options = KillContainerOptions {
            signal: signal.to_owned(),
        };
        match self.docker.kill_container(id, Some(options)).await {
            Ok(()) => Ok(true),
            Err(error) if matches!(status(&error), Some(404 | 409)) => Ok(false),
            Err(error) => match self.state_if_there(id).await? {
                // Podman responds with 500 for a container that has exited.
                Some(state) if state.running => {
                    Err(refused(|| format!("send {signal} to the container"))(error))
                }
                _ => Ok(false),
            },
        }
    }

    /// Removes a container, even if it is running. A missing container is not an error.
    pub(crate) async fn remove(&self, id: &str) -> Result<(), DockerError> {
        let options = RemoveContainerOptions {
            force: true,
            v: true,
            ..Default::default()
        };
        match self.docker.remove_container(id, Some(options)).await {
            Ok(()) => Ok(()),
            Err(error) if status(&error) == Some(404) => Ok(()),
            // Another client is removing it.
            Err(error) if status(&error) == Some(409) => Ok(()),
            Err(error) => Err(refused(|| format!("remove the container {id}"))(error)),
        }
    }

    /// Waits until a started container has stopped.
    pub(crate) async fn wait(&self, id: &str) -> Result<(), DockerError> {
        let options = WaitContainerOptions {
            condition: "not-running".into(),
        };
        let result = self.docker.wait_container(id, Some(options)).next().await;
        match result {
            // bollard reports a non-zero exit code as an error.
            None | Some(Ok(_)) | Some(Err(Error::DockerContainerWaitError { .. })) => Ok(()),
            Some(Err(error)) => Err(refused(|| "wait for the container".into())(error)),
        }
    }

    pub(crate) async fn state(&self, id: &str) -> Result<ContainerState, DockerError> {
        let state = self.state_if_there(id).await?;
        state.ok_or_else(|| DockerError::Refused {
            what: "inspect the container".into(),
            reason: "it has been removed".into(),
        })
    }

    /// Returns the state of a container, or `None` if it does not exist.
    pub(crate) async fn state_if_there(
        &self,
        id: &str,
    ) -> Result<Option<ContainerState>, DockerError> {
        let result = match self.docker.inspect_container(id, None).await {
            Err(error) if status(&error) == Some(404) => return Ok(None),
            result => result.map_err(refused(|| "inspect the container".into()))?,
        };
        let state = result.state.unwrap_or_default();
        Ok(Some(ContainerState {
            image: digest(result.image.unwrap_or_default()),
            running: state.running.unwrap_or(false),
            pid: state
                .pid
                .and_then(|pid| u32::try_from(pid).ok())
                .unwrap_or(0),
            exit_code: state.exit_code,
            oom_killed: state.oom_killed.unwrap_or(false),
        }))
    }

    /// Returns `None` if the container is unknown or stopped.
    pub(crate) async fn modes(&self, id: &str) -> Result<Option<NamespaceModes>, DockerError> {
        match self.docker.inspect_container(id, None).await {
            Ok(response) => {
                let running = response
                    .state
                    .and_then(|state| state.running)
                    .unwrap_or(false);
                let host = response.host_config.unwrap_or_default();
                Ok(running.then(|| NamespaceModes {
                    network: host.network_mode.unwrap_or_default(),
                    pid: host.pid_mode.unwrap_or_default(),
                }))
            }
            Err(error) if status(&error) == Some(404) => Ok(None),
            Err(error) => Err(refused(|| format!("inspect the container {id}"))(error)),
        }
    }

    /// Attaches to a container's output. Call this before starting the container, so that no output is missed.
    pub(crate) async fn attach(&self, id: &str) -> Result<Output, DockerError> {
        let options = AttachContainerOptions {
            stream: true,
            stdout: true,
            stderr: true,
            ..Default::default()
        };
        let attached = self
            .docker
            .attach_container(id, Some(options))
            .await
            .map_err(refused(|| "attach to the container".into()))?;
        Ok(output_chunks(attached.output))
    }

    /// Returns the error for the process `what` in a container, which did not get in touch with keyquake.
    pub(crate) async fn no_response(&self, id: &str, what: &str, last: String) -> DockerError {
        let output = self.last_output(id).await.unwrap_or_default();
        DockerError::NoAgent {
            what: what.to_owned(),
            last,
            words: match output.trim() {
                "" => String::new(),
                output => format!("; its last output was: {output}"),
            },
        }
    }

    async fn last_output(&self, id: &str) -> Result<String, DockerError> {
        let options = LogsOptions {
            stdout: true,
            stderr: true,
            tail: "5".into(),
            ..Default::default()
        };
        let lines = self
            .docker
            .logs(id, Some(options))
            .map_ok(|chunk| String::from_utf8_lossy(&chunk.into_bytes()).into_owned())
            .try_collect::<String>()
            .await;
        lines.map_err(refused(|| "read the container's log".into()))
    }

    /// Lists all containers with this label value, including stopped ones.
    pub(crate) async fn containers(
        &self,
        label: &str,
        value: &str,
    ) -> Result<Vec<ListedContainer>, DockerError> {
        let options = ListContainersOptions {
            all: true,
            filters: Some(labelled(label, value)),
            ..Default::default()
        };
        let found = self
            .docker
            .list_containers(Some(options))
            .await
            .map_err(refused(|| "list the containers".into()))?;
        Ok(found
            .into_iter()
            .filter_map(|container| {
                let names = container.names.unwrap_or_default();
                let name = names.first().map(|name| name.trim_start_matches('/'));
                Some(ListedContainer {
                    id: container.id?,
                    name: name.unwrap_or("?").to_owned(),
                    labels: container.labels.unwrap_or_default(),
                })
            })
            .collect())
    }
}

/// Converts bollard's output stream into [`Output`], discarding read errors.
pub(super) fn output_chunks(
    output: impl Stream<Item = Result<LogOutput, Error>> + Send + 'static,
) -> Output {
    Box::pin(output.filter_map(|chunk| {
        std::future::ready(chunk.ok().map(|chunk| {
            let stream = match &chunk {
                LogOutput::StdErr { .. } => "err",
                _ => "out",
            };
            (stream, chunk.into_bytes().to_vec())
        }))
    }))
}

/// Adds the `sha256:` prefix to an image ID, since some engines omit it.
fn digest(id: String) -> String {
    if id.is_empty() || id.contains(':') {
        id
    } else {
        format!("sha256:{id}")
    }
}

pub(super) fn labelled(label: &str, value: &str) -> HashMap<String, Vec<String>> {
    HashMap::from([("label".to_owned(), vec![format!("{label}={value}")])])
}

fn body(spec: &ContainerSpec, engine: EngineFacts) -> ContainerCreateBody {
    let mounts = spec
        .bind_mounts
        .iter()
        .map(|(outside, inside)| Mount {
            // Unlike `binds`, `mounts` fails if the source directory does not exist.
            typ: Some(MountType::BIND),
            source: Some(outside.display().to_string()),
            target: Some(inside.display().to_string()),
            bind_options: Some(MountBindOptions {
                non_recursive: Some(true),
                ..Default::default()
            }),
            ..Default::default()
        })
        .collect();
    let devices = spec.devices.iter().map(|path| DeviceMapping {
        path_on_host: Some(path.clone()),
        path_in_container: Some(path.clone()),
        cgroup_permissions: Some("rw".to_owned()),
    });
    // SELinux would deny access to the run directory, which has no container label.
    let mut security = Vec::from_iter(engine.selinux.then(|| "label=disable".to_owned()));
    if spec.is_unconfined {
        security.extend(["apparmor=unconfined", "seccomp=unconfined"].map(str::to_owned));
    }
    let mut host = HostConfig {
        mounts: Some(mounts),
        devices: Some(devices.collect()),
        cap_add: Some(spec.capabilities.clone()),
        // Disable user remapping, so that the files that nodes write are owned by the user who runs keyquake.
        userns_mode: engine.remaps_users.then(|| "host".to_owned()),
        security_opt: (!security.is_empty()).then_some(security),
        auto_remove: Some(spec.removes_itself),
        ..Default::default()
    };
    spec.limits.of_new(&mut host);
    let mut networking = None;
    let mut hostname = None;
    match &spec.namespaces {
        NamespaceSource::NoNetwork => host.network_mode = Some("none".to_owned()),
        NamespaceSource::SharedNetwork(None) => host.network_mode = Some("host".to_owned()),
        NamespaceSource::SharedNetwork(Some(id)) => {
            host.network_mode = Some(format!("container:{id}"))
        }
        NamespaceSource::Container(id) => {
            host.network_mode = Some(format!("container:{id}"));
            host.pid_mode = Some(format!("container:{id}"));
        }
        NamespaceSource::Network {
            name,
            ip,
            hostname: own,
        } => {
            host.network_mode = Some(name.clone());
            hostname = Some(own.clone());
            networking = Some(NetworkingConfig {
                endpoints_config: Some(HashMap::from([(name.clone(), endpoint(*ip))])),
            });
        }
    }
    let (program, args) = spec.command.split_at(1.min(spec.command.len()));
    ContainerCreateBody {
        hostname,
        user: spec.user.clone(),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        env: Some(spec.env.clone()),
        entrypoint: Some(program.to_vec()),
        cmd: Some(args.to_vec()),
        image: Some(spec.image.clone()),
        labels: Some(spec.labels.clone()),
        // The image's health check would start extra processes in the node, which the faults do not account for.
        healthcheck: Some(HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..Default::default()
        }),
        host_config: Some(host),
        networking_config: networking,
        ..Default::default()
    }
}

pub(super) fn endpoint(ip: Ipv4Addr) -> EndpointSettings {
    EndpointSettings {
        ipam_config: Some(EndpointIpamConfig {
            ipv4_address: Some(ip.to_string()),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use bollard::models::SystemInfo;

    use super::*;
    use crate::engine::mock::Mock;

    fn container(name: &str) -> ContainerSpec {
        ContainerSpec {
            name: name.into(),
            image: "sha256:ab".into(),
            command: ["/tini", "--", "/app", "--port"].map(str::to_owned).into(),
            bind_mounts: vec![("/r".into(), "/r".into())],
            namespaces: NamespaceSource::Container("p1".into()),
            ..ContainerSpec::default()
        }
    }

    #[tokio::test]
    async fn signalling_exited_podman_container_is_not_an_error() {
        let mock = Mock::new(|request| {
            let state = |running| format!(r#"{{"State": {{"Running": {running}}}}}"#);
            match request {
                _ if request.contains("/kill") => Some((
                    500,
                    r#"{"message": "can only kill running containers"}"#.into(),
                )),
                _ if request.contains("/containers/ended/json") => Some((200, state(false))),
                _ if request.contains("/containers/runs/json") => Some((200, state(true))),
                _ => None,
            }
        })
        .await;
        assert!(!mock.engine.signal("ended", "SIGKILL").await.unwrap());
        let error = mock.engine.signal("runs", "SIGKILL").await.unwrap_err();
        assert!(error.to_string().contains("can only kill"), "{error}");
    }

    #[tokio::test]
    async fn distinguishes_missing_image_from_missing_network() {
        let mock = Mock::new(|request| match request {
            _ if request.contains("/create") => Some((
                404,
                r#"{"message": "network keyquake-net not found"}"#.into(),
            )),
            _ if request.contains("/images/sha256:ab") => {
                Some((200, r#"{"Id": "sha256:ab"}"#.into()))
            }
            _ => None,
        })
        .await;
        let error = mock.engine.create(&container("n1")).await.unwrap_err();
        assert!(
            error.to_string().contains("keyquake-net not found"),
            "{error}"
        );
        let missing = ContainerSpec {
            image: "sha256:cd".into(),
            ..container("n1")
        };
        let error = mock.engine.create(&missing).await.unwrap_err();
        assert!(matches!(error, DockerError::NoImage(_)), "{error}");
    }

    /// Returns the create request for an engine with these security options.
    fn create_request(options: &[&str]) -> serde_json::Value {
        let info = SystemInfo {
            security_options: Some(options.iter().map(|option| (*option).to_owned()).collect()),
            ..Default::default()
        };
        serde_json::to_value(body(&container("n1"), EngineFacts::of(&info))).unwrap()
    }

    #[test]
    fn create_request_follows_security_options() {
        let plain = create_request(&["name=seccomp,profile=default"]);
        // The image's health check must be disabled.
        assert_eq!(plain["Healthcheck"]["Test"], serde_json::json!(["NONE"]));
        assert_eq!(plain["Entrypoint"], serde_json::json!(["/tini"]));
        assert!(plain["HostConfig"]["UsernsMode"].is_null());
        assert!(plain["HostConfig"]["SecurityOpt"].is_null());
        let strict = create_request(&["name=selinux", "name=userns"]);
        assert_eq!(strict["HostConfig"]["UsernsMode"], "host");
        let options = &strict["HostConfig"]["SecurityOpt"];
        assert_eq!(*options, serde_json::json!(["label=disable"]));
    }
}
