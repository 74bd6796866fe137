//! The agent that runs inside each node's pause container.
//!
//! The pause container owns the node's network and PID namespaces, and the agent is the only binary in it. The agent
//! does everything that needs privileges or those namespaces. It edits the neighbour table, sends and receives probes,
//! manages threads (counting, stopping and resuming them), and changes clocks. As a result, keyquake needs only the
//! Docker socket from the host, and nothing from a node's image.
//!
//! Requests and responses are JSON lines on a Unix socket in the run directory.

mod client;
mod server;

use std::net::{Ipv4Addr, SocketAddr};

use keyquake_cluster::{
    Burst, ClockCommand, ClockState, LinkRule, Mac, ProbeArrival, ResponseCounts, ThreadCensus,
    WithheldResponses,
};
use serde::{Deserialize, Serialize};

pub(crate) use client::Agent;
pub use server::main;

/// The socket directory inside a pause container.
pub(crate) const SOCKETS: &str = "/run/keyquake";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Get the node's addresses.
    Hello,
    /// Open or cut the link to a neighbour.
    Link {
        to: Ipv4Addr,
        mac: Mac,
        rule: LinkRule,
    },
    /// Open an additional probe socket on this port (0 for any), closing the previous one.
    Probe {
        port: u16,
    },
    /// Send probes from the socket on this port.
    Send {
        port: u16,
        burst: Burst,
        to: Vec<(u16, SocketAddr)>,
    },
    /// Get the probes that the socket on this port has received for the given round.
    Receive {
        port: u16,
        round: u64,
        to: u16,
    },
    /// Create a packet switch device that receives all packets for these addresses. Its descriptor is sent with the
    /// response.
    Device {
        others: Vec<Ipv4Addr>,
    },
    /// Start a proxy for this port of the node.
    Proxy {
        port: u16,
    },
    /// Withhold these responses of the node, or stop withholding with `None`.
    Withhold(Option<WithheldResponses>),
    /// Get the counts of withheld responses.
    Withheld,
    Census,
    /// Send a signal to every process of the node.
    Signal(i32),
    /// Change the clocks of every process of the node.
    Clocks(ClockCommand),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Response {
    Done,
    /// The node's MAC address and the address of its probe socket.
    Hello {
        mac: Mac,
        probe: SocketAddr,
    },
    /// The address of the new probe socket.
    Probe(SocketAddr),
    Received(Vec<ProbeArrival>),
    /// The port of the proxy.
    Proxy(u16),
    Withheld(ResponseCounts),
    Census(ThreadCensus),
    Clocks(ClockState),
    Refused(String),
}
