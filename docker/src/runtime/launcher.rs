//! Starts the processes of a node that has a dedicated disk. `launcher/main.rs` describes the protocol.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keyquake_cluster::{Disks, NodeDirs, NodeLog, SyncCalls, descriptors};

use crate::engine::Engine;
use crate::error::{DockerError, io};
use crate::helper::Helper;
use crate::image::LAUNCHER;
use crate::sockets::Inbox;

/// The path of the launcher in a node's container.
const PATH: &str = "/.keyquake-launcher";

/// What the nodes of a run need to reach their disks.
pub(super) struct NodeDisks {
    pub(super) disks: Arc<Disks>,
    pub(super) helper: Arc<Helper>,
}

/// Launches the processes of one start of a node.
pub(super) struct Launcher {
    inbox: Inbox,
    helper: Arc<Helper>,
    sync_calls: Option<SyncCalls>,
    /// The directories that are still to be mounted in the container.
    unmounted: Vec<PathBuf>,
}

impl Launcher {
    pub(super) fn new(
        NodeDisks { disks, helper }: &NodeDisks,
        run_dir: &Path,
        sockets: &Path,
        node: u16,
    ) -> Result<Self, DockerError> {
        let dirs = NodeDirs::in_run(run_dir, &keyquake_cluster::node_name(node));
        Ok(Self {
            inbox: Inbox::open(sockets, &format!("{}-launcher", dirs.node))?,
            helper: helper.clone(),
            sync_calls: disks.sync_calls(node),
            unmounted: dirs.parts().map(|(_, dir)| dir.to_owned()).into(),
        })
    }

    /// Returns the arguments that precede a command.
    pub(super) fn prefix(&self) -> Vec<String> {
        vec![PATH.to_owned(), self.inbox.path_in_container()]
    }

    /// Copies the launcher into a new container. A bind mount would fail if the run directory is `noexec`.
    pub(super) async fn install(engine: &Engine, container: &str) -> Result<(), DockerError> {
        engine.write_executable(container, PATH, LAUNCHER).await
    }

    /// Prepares the container for the process that has just been started, and waits until it runs `program`.
    pub(super) async fn release(
        &mut self,
        engine: &Engine,
        container: &str,
        program: &str,
        log: &NodeLog,
    ) -> Result<(), DockerError> {
        let stream = self.inbox.accept(engine, container).await?;
        let (helper, dirs) = (self.helper.clone(), std::mem::take(&mut self.unmounted));
        let (sync_calls, log) = (self.sync_calls.clone(), log.clone());
        let released = tokio::task::spawn_blocking(move || {
            let namespace = receive(&stream)?;
            let namespace = namespace.ok_or_else(|| io::Error::other("/proc is not mounted"))?;
            helper.attach(&namespace, dirs)?;
            let mut message = vec![0];
            message.extend(sync_calls.iter().flat_map(|_| SyncCalls::filter_bytes()));
            descriptors::send(&stream, &message, &[])?;
            let listener = receive(&stream)?;
            if let Some(calls) = sync_calls {
                calls.respond(listener, |line| log.note(line))?;
            }
            descriptors::send(&stream, &[0], &[])?;
            match descriptors::receive(&stream)?.0[..] {
                [] => Ok(()),
                [errno, ..] => Err(io::Error::from_raw_os_error(errno.into())),
            }
        });
        let released = released.await.map_err(|_| DockerError::Ending)?;
        released.map_err(io(|| format!("run {program} on the node's disk")))
    }
}

fn receive(stream: &UnixStream) -> io::Result<Option<OwnedFd>> {
    match descriptors::receive(stream)? {
        (message, _) if message.is_empty() => Err(io::Error::other("the launcher has exited")),
        (_, mut descriptors) => Ok(descriptors.pop()),
    }
}
