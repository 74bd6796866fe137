//! The server side of the agent protocol.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::sync::Arc;

use keyquake_cluster::{
    Endpoint, Mac, ProbeSocket, Prober, ResponseProxy, census_of_others, control_clocks_of_others,
    descriptors,
};
use nix::errno::Errno;
use nix::sys::signal::{SigHandler, Signal, kill, signal};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Mutex;

use super::{Request, Response};
use crate::sockets::SOCKETS;

/// The name of the network interface in a container that is attached to a single network.
const INTERFACE: &str = "eth0";

pub(super) fn usage() -> io::Error {
    io::Error::other(
        "this internal command only runs as PID 1 of a container that keyquake has created",
    )
}

/// Runs the agent until its container stops.
pub(super) fn serve(node: &str, ip: &str, uid: &str, gid: &str) -> io::Result<()> {
    let ip: Ipv4Addr = ip.parse().map_err(|_| usage())?;
    let owner = (
        uid.parse().map_err(|_| usage())?,
        gid.parse().map_err(|_| usage())?,
    );
    // SAFETY: no handler is installed. As PID 1, the agent inherits the node's orphans, and ignoring SIGCHLD makes
    // the kernel reap them.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) }?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let end = Endpoint::open(&tokio::runtime::Handle::current(), INTERFACE, ip)?;
        let text = fs::read_to_string(format!("/sys/class/net/{INTERFACE}/address"))?;
        let mac = parse_mac(&text)
            .ok_or_else(|| io::Error::other(format!("invalid MAC address {text:?}")))?;
        let network = Arc::new(NodeNetwork {
            end,
            mac,
            ip,
            other_probe: Mutex::default(),
            proxy: Mutex::default(),
        });
        let path = format!("{SOCKETS}/{node}.sock");
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        chown(&path, Some(owner.0), Some(owner.1))?;
        loop {
            let (stream, _) = listener.accept().await?;
            let network = Arc::clone(&network);
            tokio::spawn(async move {
                // An error means that the caller has closed the connection.
                let _ = serve_connection(&network, stream).await;
            });
        }
    })
}

struct NodeNetwork {
    end: Endpoint,
    mac: Mac,
    ip: Ipv4Addr,
    /// An optional second probe socket. The permanent one belongs to the network endpoint, `end`.
    other_probe: Mutex<Option<ProbeSocket>>,
    proxy: Mutex<Option<ResponseProxy>>,
}

async fn serve_connection(network: &NodeNetwork, stream: UnixStream) -> io::Result<()> {
    let (read, mut write) = stream.into_split();
    let mut lines = BufReader::new(read).lines();
    while let Some(line) = lines.next_line().await? {
        let (response, device) = match serde_json::from_str(&line) {
            Ok(Request::Device { others }) => match network.end.switch_device(&others).await {
                Ok(device) => (Response::Done, Some(device)),
                Err(error) => (Response::Refused(error.to_string()), None),
            },
            Ok(Request::Watch) => {
                let _ = lines.next_line().await;
                std::process::exit(0);
            }
            Ok(request) => {
                let response = network
                    .respond(request)
                    .await
                    .unwrap_or_else(|error| Response::Refused(error.to_string()));
                (response, None)
            }
            Err(error) => (Response::Refused(format!("{error} in {line:?}")), None),
        };
        let mut text = serde_json::to_vec(&response)?;
        text.push(b'\n');
        match device {
            Some(device) => descriptors::send(write.as_ref(), &text, &[device.as_fd()])?,
            None => write.write_all(&text).await?,
        }
    }
    Ok(())
}

impl NodeNetwork {
    /// Returns the probe socket for a port.
    fn probe<'a>(&'a self, other: &'a Option<ProbeSocket>, port: u16) -> &'a ProbeSocket {
        let other = other.as_ref();
        let found = other.filter(|other| other.address().port() == port);
        found.unwrap_or(self.end.probe())
    }

    async fn respond(&self, request: Request) -> io::Result<Response> {
        match request {
            Request::Hello => Ok(Response::Hello {
                mac: self.mac,
                probe: self.end.probe().address(),
            }),
            Request::Link { to, mac, rule } => {
                let set = self.end.set_link(to, mac, rule).await;
                set.map_err(|error| io::Error::other(error.to_string()))?;
                Ok(Response::Done)
            }
            Request::Probe { port } => {
                let mut other = self.other_probe.lock().await;
                // Close the previous socket first, since it may use the same port.
                *other = None;
                let opened = other.insert(ProbeSocket::on_port(self.ip, port)?);
                Ok(Response::Probe(opened.address()))
            }
            Request::Send { port, burst, to } => {
                let other = self.other_probe.lock().await;
                self.probe(&other, port).send(burst, &to).await?;
                Ok(Response::Done)
            }
            Request::Receive { port, round, to } => {
                let other = self.other_probe.lock().await;
                let arrived = self.probe(&other, port).receive(round, to).await?;
                Ok(Response::Received(arrived))
            }
            Request::Proxy { port } => {
                let address = SocketAddr::from((self.ip, port));
                let listener = TcpListener::bind((self.ip, 0))?;
                let proxy = ResponseProxy::start(listener, move || TcpStream::connect(address))?;
                let port = proxy.port();
                *self.proxy.lock().await = Some(proxy);
                Ok(Response::Proxy(port))
            }
            Request::Withhold(withheld) => {
                let proxy = self.proxy.lock().await;
                proxy.as_ref().ok_or_else(no_proxy)?.withhold(withheld);
                Ok(Response::Done)
            }
            Request::Withheld => {
                let proxy = self.proxy.lock().await;
                let counts = proxy.as_ref().ok_or_else(no_proxy)?.counts();
                Ok(Response::Withheld(counts))
            }
            Request::Device { .. } | Request::Watch => {
                Err(io::Error::other("this request needs its connection"))
            }
            Request::Census => Ok(Response::Census(census_of_others()?)),
            Request::Clocks(order) => {
                let ordered = tokio::task::spawn_blocking(move || control_clocks_of_others(order));
                Ok(Response::Clocks(ordered.await??))
            }
            // PID -1 selects every process except this one, that is, the node and all its children.
            Request::Signal(number) => match kill(Pid::from_raw(-1), Signal::try_from(number)?) {
                Ok(()) => Ok(Response::Signalled(true)),
                Err(Errno::ESRCH) => Ok(Response::Signalled(false)),
                Err(error) => Err(error.into()),
            },
        }
    }
}

fn no_proxy() -> io::Error {
    io::Error::other("the node has no proxy")
}

/// Parses a MAC address such as `02:42:0a:4d:00:01`.
fn parse_mac(text: &str) -> Option<Mac> {
    hex::decode(text.trim().replace(':', ""))
        .ok()?
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_mac_address() {
        let mac = parse_mac("02:42:0a:4d:00:FE\n");
        assert_eq!(mac, Some([0x02, 0x42, 0x0a, 0x4d, 0, 0xfe]));
        assert_eq!(parse_mac("02:42"), None);
    }
}
