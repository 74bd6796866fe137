//! The agent that runs inside each node's pause container.
//!
//! The pause container owns the node's network and PID namespaces, and the agent is the only binary in it. The agent
//! does everything that needs privileges or those namespaces. It edits the neighbour table, sends and receives probes,
//! manages threads (counting, stopping and resuming them), and changes clocks. As a result, keyquake needs only the
//! Docker socket from the host, and nothing from a node's image.
//!
//! Requests and responses are JSON lines on a Unix socket in the run directory. The agent exits with keyquake, so the
//! nodes of a killed run do not keep running.

mod client;
mod server;

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;

use keyquake_cluster::{
    Burst, ClockCommand, ClockState, LinkRule, Mac, ProbeArrival, ResponseCounts, ThreadCensus,
    WithheldResponses,
};
use serde::{Deserialize, Serialize};

pub(crate) use client::Agent;

use crate::helper::{self, Powers};
use crate::labels::{HELPER, PROBE};

/// Runs keyquake's process in one of its own containers: an agent, a helper or a probe.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    let args = Vec::from_iter(args.map(|arg| arg.to_string_lossy().into_owned()));
    let result = match Vec::from_iter(args.iter().map(String::as_str))[..] {
        // An agent signals every process that it can see, and the others change mounts.
        _ if std::process::id() != 1 => Err(server::usage()),
        [HELPER, socket] => helper::serve(socket),
        [PROBE, mounts, fuse, switch] => {
            let [mounts, fuse, switch] = [mounts, fuse, switch].map(|flag| flag == "true");
            helper::self_test(Powers {
                mounts,
                fuse,
                switch,
            });
            Ok(())
        }
        [node, ip, uid, gid] => server::serve(node, ip, uid, gid),
        _ => Err(server::usage()),
    };
    result.map_or_else(
        |error| {
            eprintln!("keyquake agent: {error}");
            ExitCode::from(4)
        },
        |()| ExitCode::SUCCESS,
    )
}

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
    /// Exit once this connection closes, which also kills the node.
    Watch,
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
    /// Whether the node had any process.
    Signalled(bool),
    Census(ThreadCensus),
    Clocks(ClockState),
    Refused(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_to_run_outside_container() {
        for args in ["n1 10.64.0.1 0 0", "probe false false false"] {
            assert_eq!(main(args.split(' ').map(OsString::from)), ExitCode::from(4));
        }
    }
}
