//! A typed wrapper around the Docker API. bollard's model types are not exposed outside this module.
//!
//! Requests use the newest API version that both bollard and the engine support. Those used here have not changed
//! their meaning since API 1.41.

mod containers;
mod endpoint;
mod exec;
mod facts;
mod files;
mod images;
mod limits;
#[cfg(test)]
pub(crate) mod mock;
mod networks;

use std::error::Error;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use bollard::Docker;

pub(crate) use containers::{
    ContainerSpec, ContainerState, ListedContainer, NamespaceModes, NamespaceSource, Output,
};
pub(crate) use images::ImageFacts;
pub(crate) use limits::Limits;

use facts::EngineFacts;

use crate::error::{API_MIN, DockerError, io};
use crate::labels::MARKER;

/// The request timeout. It does not apply to the request that waits for a container, because that response is a stream.
const REQUEST_SECONDS: u64 = 60;

/// A local Docker engine that is reachable and recent enough.
#[derive(Clone)]
pub struct Engine {
    docker: Docker,
    endpoint: Arc<str>,
    version: Arc<str>,
    pub(crate) facts: EngineFacts,
}

impl Engine {
    /// Connects to the engine that the `docker` CLI would use, based on `DOCKER_HOST`, the Docker context or the
    /// default socket.
    pub async fn find() -> Result<Self, DockerError> {
        Self::at(&endpoint::find()?).await
    }

    /// Calls `work` with the engine that [`Engine::find`] returns, from synchronous code. No thread outlives the call,
    /// so the process can still enter namespaces afterwards.
    pub fn with<T>(
        work: impl AsyncFnOnce(Self) -> Result<T, DockerError>,
    ) -> Result<T, DockerError> {
        block_on(async { work(Self::find().await?).await })
    }

    /// Connects to the engine at an address of the form `unix:///path`.
    pub async fn at(endpoint: &str) -> Result<Self, DockerError> {
        let path = endpoint
            .strip_prefix("unix://")
            .ok_or_else(|| DockerError::NotLocal {
                value: endpoint.to_owned(),
            })?;
        let none = |reason: String| DockerError::NoDaemon {
            endpoint: endpoint.to_owned(),
            reason,
        };
        // Connect directly first, because bollard's error does not distinguish missing permissions from a missing
        // daemon.
        UnixStream::connect(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::PermissionDenied => DockerError::NoPermission {
                endpoint: endpoint.to_owned(),
            },
            _ => none(error.to_string()),
        })?;
        let docker = Docker::connect_with_unix(path, REQUEST_SECONDS, bollard::API_DEFAULT_VERSION)
            .map_err(|error| none(chain(&error)))?
            .negotiate_version()
            .await
            .map_err(|error| none(chain(&error)))?;
        let result = docker
            .version()
            .await
            .map_err(|error| none(chain(&error)))?;
        let version = result.api_version.unwrap_or_default();
        if parse_version(&version).is_none_or(|version| version < API_MIN) {
            return Err(DockerError::TooOld {
                endpoint: endpoint.to_owned(),
                version,
            });
        }
        // If the engine does not report its features, assume the defaults.
        let info = docker.info().await.unwrap_or_default();
        Ok(Self {
            facts: EngineFacts::of(&info),
            docker,
            endpoint: endpoint.into(),
            version: result.version.unwrap_or_default().into(),
        })
    }

    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns the names of the containers and networks of the run with this marker.
    pub async fn of_run(&self, marker: &str) -> Result<Vec<String>, DockerError> {
        let containers = self.containers(MARKER, marker).await?;
        let networks = self
            .networks(MARKER, marker)
            .await?
            .into_iter()
            .map(|(_, name)| name);
        let containers = containers.into_iter().map(|container| container.name);
        Ok(containers.chain(networks).collect())
    }

    /// Returns the engine's version, such as `20.10.24`.
    pub fn version(&self) -> &str {
        &self.version
    }
}

/// Runs a future on the calling thread.
pub(crate) fn block_on<T>(
    work: impl Future<Output = Result<T, DockerError>>,
) -> Result<T, DockerError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime
        .map_err(io(|| "start an async runtime".into()))?
        .block_on(work)
}

fn parse_version(text: &str) -> Option<(u32, u32)> {
    let (major, minor) = text.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// Converts a bollard error into a [`DockerError`]. The closure describes the request.
fn refused(what: impl FnOnce() -> String) -> impl FnOnce(bollard::errors::Error) -> DockerError {
    |error| DockerError::Refused {
        what: what(),
        reason: chain(&error),
    }
}

/// Returns the engine's own message if there is one, and otherwise the error with all its causes.
fn chain(error: &bollard::errors::Error) -> String {
    if let bollard::errors::Error::DockerResponseServerError { message, .. } = error {
        return message.trim().to_owned();
    }
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(deeper) = cause {
        let cause_text = deeper.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        cause = deeper.source();
    }
    text
}

/// Returns the HTTP status of an error response.
fn status(error: &bollard::errors::Error) -> Option<u16> {
    match error {
        bollard::errors::Error::DockerResponseServerError { status_code, .. } => Some(*status_code),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert_eq!(parse_version("1.41"), Some((1, 41)));
        assert!(parse_version("1.9") < Some(API_MIN));
        assert_eq!(parse_version("new"), None);
    }

    #[tokio::test]
    async fn missing_daemon_error_explains_installation() {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = format!("unix://{}/none.sock", dir.path().display());
        let error = Engine::at(&endpoint).await.err().unwrap().to_string();
        assert!(
            error.contains("apt-get install docker.io") && error.contains("DOCKER_HOST"),
            "{error}"
        );
        let error = Engine::at("tcp://far:2375").await.err().unwrap();
        assert!(matches!(error, DockerError::NotLocal { .. }));
    }

    #[tokio::test]
    async fn closed_connection_means_no_daemon() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deaf.sock");
        let listener = std::os::unix::net::UnixListener::bind(&path).unwrap();
        std::thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                drop(stream);
            }
        });
        let endpoint = format!("unix://{}", path.display());
        let error = Engine::at(&endpoint).await.err().unwrap();
        assert!(matches!(error, DockerError::NoDaemon { .. }), "{error}");
    }
}
