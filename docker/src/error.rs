//! Errors from the engine, images and containers.

use std::path::PathBuf;

use keyquake_cluster::journal::JournalError;
use keyquake_cluster::{DiskError, NetworkError};

/// The oldest supported engine API version, as (major, minor).
pub(crate) const API_MIN: (u32, u32) = (1, 41);

#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    #[error(
        "cannot connect to a Docker daemon at {endpoint} ({reason}); on Debian, install it with `apt-get install \
         docker.io` and start it with `systemctl start docker` or `dockerd &`; if it listens on another socket, \
         set DOCKER_HOST=unix:///path"
    )]
    NoDaemon { endpoint: String, reason: String },
    #[error(
        "no permission to use the Docker daemon at {endpoint}; run as root, or have an administrator add you to \
         the socket's group (usermod -aG docker USER) and log in again"
    )]
    NoPermission { endpoint: String },
    #[error(
        "{value} can't be used: keyquake mounts local directories into the nodes and connects to them directly, so \
         the daemon must run on this host; set DOCKER_HOST=unix:///path"
    )]
    NotLocal {
        /// The setting that selects the engine, and its value.
        value: String,
    },
    #[error(
        "the Docker context {name} can't be used: {reason}; list the contexts with `docker context ls`, or set \
         DOCKER_HOST=unix:///path instead"
    )]
    Context { name: String, reason: String },
    #[error(
        "the engine at {endpoint} {reason}, so keyquake can't reach the network of the nodes; use this host's \
         system engine (DOCKER_HOST=unix:///var/run/docker.sock), run keyquake in a container on this engine \
         (docker/compose.yaml), or run the nodes as processes (--runtime process)"
    )]
    Unreachable {
        endpoint: String,
        reason: &'static str,
    },
    #[error(
        "the Docker engine at {endpoint} has API version {version}, but at least {}.{} (Docker 20.10) is required",
        API_MIN.0, API_MIN.1
    )]
    TooOld { endpoint: String, version: String },
    #[error("Docker failed to {what}: {reason}")]
    Refused {
        /// The request that failed.
        what: String,
        reason: String,
    },
    #[error(
        "image {0} not found in the Docker engine; keyquake never pulls images, so run `docker pull` or `docker \
         build` first (`docker images` lists the available ones)"
    )]
    NoImage(String),
    #[error(
        "the image {name} has a shell-form command ({line}), which would ignore the node's arguments; use the \
         exec form in its Dockerfile: ENTRYPOINT [\"/app\"]"
    )]
    ShellLine { name: String, line: String },
    #[error(
        "no image for release {0}; pass --image {0}=NAME (or --image NAME for all releases), or --binary {0}=PATH"
    )]
    NoImageForRelease(String),
    #[error("cannot build an image from {}: {reason}", path.display())]
    BadProgram { path: PathBuf, reason: String },
    #[error(
        "no free /24 subnet in 10.64.0.0/10; remove unused networks with `docker network prune`"
    )]
    NoSubnet,
    #[error(
        "keyquake's process `{what}` in a container did not respond ({last}){words}; if keyquake \
         runs in a container, its results directory must be mounted at the same path as on the host"
    )]
    NoAgent {
        what: String,
        /// The last connection error.
        last: String,
        /// The agent's last output, if there was any.
        words: String,
    },
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("keyquake is shutting down")]
    Ending,
    #[error("failed to {what}: {source}")]
    Io {
        /// The action that failed.
        what: String,
        source: std::io::Error,
    },
}

impl DockerError {
    /// Returns whether the error is caused by the user's input rather than the environment.
    pub fn is_input(&self) -> bool {
        matches!(
            self,
            Self::NoImage(_)
                | Self::NoImageForRelease(_)
                | Self::BadProgram { .. }
                | Self::ShellLine { .. }
        )
    }
}

/// Converts an I/O error into a [`DockerError`]. The closure describes the action that failed.
pub(crate) fn io(what: impl FnOnce() -> String) -> impl FnOnce(std::io::Error) -> DockerError {
    |source| DockerError::Io {
        what: what(),
        source,
    }
}
