//! The client side of the agent protocol, used by keyquake.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{
    Burst, ClockCommand, ClockState, LinkRule, Mac, ProbeArrival, Prober, ResponseCounts,
    ThreadCensus, WithheldResponses, descriptors,
};
use nix::sys::signal::Signal;

use super::{Request, Response};
use crate::sockets::short_path;

/// The request timeout. An agent normally responds immediately, but the host may be overloaded.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A client for a node's agent. It is created once the agent has responded to the initial `Hello` request.
#[derive(Clone)]
pub(crate) struct Agent {
    socket: AgentSocket,
    pub(crate) mac: Mac,
    pub(crate) probe: AgentProbe,
    /// The agent exits when this connection is closed.
    _lifeline: Arc<UnixStream>,
}

/// A probe socket in the node's network.
#[derive(Clone)]
pub(crate) struct AgentProbe {
    agent: AgentSocket,
    address: SocketAddr,
}

#[derive(Clone)]
struct AgentSocket {
    /// The directory of the socket.
    folder: Arc<File>,
    node: Arc<str>,
}

impl Agent {
    /// Connects to a node's agent through its socket in `dir`.
    pub(crate) async fn connect(dir: &Path, node: &str) -> io::Result<Self> {
        let socket = AgentSocket {
            folder: Arc::new(File::open(dir)?),
            node: node.into(),
        };
        match socket.round_trip(Request::Hello).await? {
            Response::Hello { mac, probe } => Ok(Self {
                probe: AgentProbe {
                    agent: socket.clone(),
                    address: probe,
                },
                _lifeline: Arc::new(socket.request(&Request::Watch)?),
                socket,
                mac,
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// Opens an additional probe socket on `port` (0 for any). It stays open until the next call.
    pub(crate) async fn open_probe(&self, port: u16) -> io::Result<AgentProbe> {
        match self.socket.round_trip(Request::Probe { port }).await? {
            Response::Probe(address) => Ok(AgentProbe {
                agent: self.socket.clone(),
                address,
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// Requests a packet switch device through which the node routes all packets for `others`.
    pub(crate) async fn switch_device(&self, others: Vec<Ipv4Addr>) -> io::Result<OwnedFd> {
        let socket = self.socket.clone();
        tokio::task::spawn_blocking(move || socket.request_device(others))
            .await
            .map_err(|_| io::Error::other("keyquake is shutting down"))?
    }

    /// Starts a proxy for this port of the node and returns the proxy's port.
    pub(crate) async fn start_proxy(&self, port: u16) -> io::Result<u16> {
        match self.socket.round_trip(Request::Proxy { port }).await? {
            Response::Proxy(port) => Ok(port),
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn withhold(&self, withheld: Option<WithheldResponses>) -> io::Result<()> {
        self.socket.execute(Request::Withhold(withheld)).await
    }

    pub(crate) async fn withheld(&self) -> io::Result<ResponseCounts> {
        match self.socket.round_trip(Request::Withheld).await? {
            Response::Withheld(counts) => Ok(counts),
            other => Err(unexpected(&other)),
        }
    }

    /// Opens or cuts the link from this node to another.
    pub(crate) async fn set_link(&self, to: Ipv4Addr, mac: Mac, rule: LinkRule) -> io::Result<()> {
        self.socket.execute(Request::Link { to, mac, rule }).await
    }

    /// Signals every process of the node. Returns `false` if it has none.
    pub(crate) async fn signal(&self, signal: Signal) -> io::Result<bool> {
        match self
            .socket
            .round_trip(Request::Signal(signal as i32))
            .await?
        {
            Response::Signalled(had_process) => Ok(had_process),
            other => Err(unexpected(&other)),
        }
    }

    /// Changes the clocks of every process of the node.
    pub(crate) async fn control_clocks(&self, order: ClockCommand) -> io::Result<ClockState> {
        match self.socket.round_trip(Request::Clocks(order)).await? {
            Response::Clocks(state) => Ok(state),
            other => Err(unexpected(&other)),
        }
    }

    /// Counts the node's threads. Blocks until the agent responds, which takes well under a millisecond.
    pub(crate) fn census(&self) -> io::Result<ThreadCensus> {
        match self.socket.call_blocking(&Request::Census)? {
            Response::Census(census) => Ok(census),
            other => Err(unexpected(&other)),
        }
    }
}

#[async_trait]
impl Prober for AgentProbe {
    fn address(&self) -> SocketAddr {
        self.address
    }

    async fn send(&self, burst: Burst, to: &[(u16, SocketAddr)]) -> io::Result<()> {
        let request = Request::Send {
            port: self.address.port(),
            burst,
            to: to.to_vec(),
        };
        self.agent.execute(request).await
    }

    async fn receive(&self, round: u64, to: u16) -> io::Result<Vec<ProbeArrival>> {
        let port = self.address.port();
        match self
            .agent
            .round_trip(Request::Receive { port, round, to })
            .await?
        {
            Response::Received(senders) => Ok(senders),
            other => Err(unexpected(&other)),
        }
    }
}

impl AgentSocket {
    async fn execute(&self, request: Request) -> io::Result<()> {
        match self.round_trip(request).await? {
            Response::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    async fn round_trip(&self, request: Request) -> io::Result<Response> {
        let socket = self.clone();
        tokio::task::spawn_blocking(move || socket.call_blocking(&request))
            .await
            .map_err(|_| io::Error::other("keyquake is shutting down"))?
    }

    fn call_blocking(&self, request: &Request) -> io::Result<Response> {
        let mut line = String::new();
        BufReader::new(self.request(request)?).read_line(&mut line)?;
        parse_response(&line)
    }

    /// Sends a request and returns the stream from which to read the response.
    fn request(&self, request: &Request) -> io::Result<UnixStream> {
        let mut stream = UnixStream::connect(short_path(&self.folder, &self.node))?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        let mut text = serde_json::to_vec(request)?;
        text.push(b'\n');
        stream.write_all(&text)?;
        Ok(stream)
    }

    /// Requests a device. Its descriptor arrives as ancillary data of the response.
    fn request_device(&self, others: Vec<Ipv4Addr>) -> io::Result<OwnedFd> {
        let stream = self.request(&Request::Device { others })?;
        let (text, mut devices) = descriptors::receive(&stream)?;
        let response = parse_response(&String::from_utf8_lossy(&text))?;
        devices.pop().ok_or_else(|| unexpected(&response))
    }
}

fn parse_response(text: &str) -> io::Result<Response> {
    match serde_json::from_str(text)? {
        Response::Refused(reason) => Err(io::Error::other(reason)),
        response => Ok(response),
    }
}

fn unexpected(response: &Response) -> io::Error {
    io::Error::other(format!("unexpected response from the agent: {response:?}"))
}
