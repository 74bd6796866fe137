//! Starts the helper container, and sends it requests.

use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use keyquake_cluster::{MountCall, Mounter, descriptors};
use nix::unistd::{getegid, geteuid};
use serde::Serialize;

use super::{Greeting, Powers, Request, Response};
use crate::engine::{Engine, NamespaceSource};
use crate::error::{DockerError, io};
use crate::image::Images;
use crate::labels::{HELPER, RunLabels};
use crate::sockets::{Inbox, SOCKETS};
use crate::suite::own_container;

/// The connection to a helper container. Every request blocks until the helper responds.
pub struct Helper {
    /// `None` after a request without a response, because a late one would be taken for that of the next request.
    stream: Mutex<Option<UnixStream>>,
}

impl Helper {
    /// Starts the helper of the run whose agents have their sockets in `sockets`.
    pub(crate) async fn start(
        engine: &Engine,
        images: &Images,
        labels: &RunLabels,
        sockets: &Path,
        powers: Powers,
    ) -> Result<Self, DockerError> {
        let inbox = Inbox::open(sockets, HELPER)?;
        let args = [HELPER, &inbox.path_in_container()];
        let mut spec = powers.container(
            labels.name(HELPER),
            &images.agent.name,
            &args,
            labels.of_role(HELPER, images.labels()),
        );
        spec.bind_mounts = vec![(sockets.to_owned(), SOCKETS.into())];
        if powers.switch {
            spec.namespaces = NamespaceSource::SharedNetwork(own_container(engine).await?);
        }
        let id = engine.create(&spec).await?;
        engine.start(&id).await?;
        let helper = Self {
            stream: Mutex::new(Some(inbox.accept(engine, &id).await?)),
        };
        let greeting = Greeting {
            run_dir: sockets.parent().unwrap_or(sockets).to_owned(),
            marker: labels.marker.clone(),
            uid: geteuid().as_raw(),
            gid: getegid().as_raw(),
        };
        let greeted = tokio::task::spawn_blocking(move || {
            let namespace = File::open("/proc/thread-self/ns/mnt")?;
            let stat = File::open("/proc/self/stat")?;
            helper.call(&greeting, &[namespace.as_fd(), stat.as_fd()])?;
            Ok(helper)
        });
        let greeted = greeted.await.map_err(|_| DockerError::Ending)?;
        greeted.map_err(io(|| "set up the helper container".into()))
    }

    /// Makes the mounts at `dirs` appear at the same paths in another mount namespace.
    pub(crate) fn attach(&self, namespace: &OwnedFd, dirs: Vec<PathBuf>) -> io::Result<()> {
        self.call(&Request::Attach(dirs), &[namespace.as_fd()])
            .map(drop)
    }

    /// Returns a device through which keyquake, at the address `own`, reaches `nodes`.
    pub(crate) fn switch_device(&self, own: Ipv4Addr, nodes: Vec<Ipv4Addr>) -> io::Result<OwnedFd> {
        let device = self.call(&Request::Device { own, nodes }, &[])?;
        device.ok_or_else(|| io::Error::other("the helper container returned no device"))
    }

    fn call(
        &self,
        request: &impl Serialize,
        sent: &[BorrowedFd<'_>],
    ) -> io::Result<Option<OwnedFd>> {
        let lost =
            || io::Error::other("keyquake's helper container has exited or does not respond");
        let mut connection = self.stream.lock().map_err(|_| lost())?;
        let stream = connection.take().ok_or_else(lost)?;
        descriptors::send(&stream, &serde_json::to_vec(request)?, sent).map_err(|_| lost())?;
        let (message, mut received) = descriptors::receive(&stream).map_err(|_| lost())?;
        let response = serde_json::from_slice(&message).map_err(|_| lost())?;
        *connection = Some(stream);
        match response {
            Response::Done => Ok(received.pop()),
            Response::Errno(errno) => Err(io::Error::from_raw_os_error(errno)),
            Response::Refused(reason) => Err(io::Error::other(reason)),
        }
    }
}

impl Mounter for Helper {
    fn call(&self, call: MountCall, at: &Path) -> io::Result<Option<OwnedFd>> {
        self.call(&Request::Mount(call, at.to_owned()), &[])
    }

    fn remedy(&self) -> &'static str {
        "keyquake's helper container must be able to mount there, so pass a --results directory on a local file system"
    }
}
