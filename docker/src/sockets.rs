//! The Unix sockets in the run directory, through which keyquake talks to its processes in containers.

use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::UnixListener;

use crate::engine::Engine;
use crate::error::{DockerError, io};

/// The subdirectory of the run directory that holds the sockets.
pub(crate) const AGENTS: &str = "agents";
/// The path of that directory inside a container.
pub(crate) const SOCKETS: &str = "/run/keyquake";
/// How long the process may take to connect, and to send each message. The host may be overloaded.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A socket on which keyquake waits for a process to connect. Dropping the inbox removes the socket, so that no other process can connect.
pub(crate) struct Inbox {
    listener: UnixListener,
    name: String,
    path: PathBuf,
}

/// Returns a path for the socket `name` in an open directory. Socket paths are limited to 107 bytes, and results
/// directories can be deeply nested.
pub(crate) fn short_path(dir: &File, name: &str) -> String {
    format!("/proc/self/fd/{}/{name}.sock", dir.as_raw_fd())
}

impl Inbox {
    pub(crate) fn open(sockets: &Path, name: &str) -> Result<Self, DockerError> {
        let path = sockets.join(format!("{name}.sock"));
        // A killed keyquake may have left one.
        let _ = fs::remove_file(&path);
        let listener =
            File::open(sockets).and_then(|dir| UnixListener::bind(short_path(&dir, name)));
        Ok(Self {
            listener: listener.map_err(io(|| format!("create the socket {}", path.display())))?,
            name: name.to_owned(),
            path,
        })
    }

    pub(crate) fn path_in_container(&self) -> String {
        format!("{SOCKETS}/{}.sock", self.name)
    }

    /// Waits for a process in a started container, and returns a blocking connection to it.
    pub(crate) async fn accept(
        &self,
        engine: &Engine,
        container: &str,
    ) -> Result<UnixStream, DockerError> {
        let last = tokio::select! {
            biased;
            accepted = self.listener.accept() => {
                let stream = accepted.and_then(|(stream, _)| blocking(stream.into_std()?));
                return stream.map_err(io(|| format!("accept a connection on {}", self.path.display())));
            }
            Ok(()) = engine.wait(container) => "it has exited".to_owned(),
            () = tokio::time::sleep(TIMEOUT) => format!("no connection within {} s", TIMEOUT.as_secs()),
        };
        Err(engine.no_response(container, &self.name, last).await)
    }
}

fn blocking(stream: UnixStream) -> std::io::Result<UnixStream> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}
