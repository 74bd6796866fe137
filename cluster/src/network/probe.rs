//! Measures reachability by sending datagrams between the networks of all nodes. This does not involve the nodes'
//! processes.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::matrix::Matrix;

/// The interval at which a probe that has not arrived is resent.
const RESEND_AFTER: Duration = Duration::from_millis(25);
/// How long to keep waiting for probes on links that should be cut, after the probes on all other links have arrived.
const SETTLE: Duration = Duration::from_millis(25);
/// The magic number that identifies probe datagrams.
const MAGIC: &[u8; 8] = b"kqprobe2";
/// The minimum datagram size, which holds the magic number, round, sender, receiver, sequence number and timestamp.
const BYTES_MIN: usize = 32;
/// The maximum datagram size, chosen to fit in one packet.
pub(super) const BYTES_MAX: usize = 1400;

/// Sends and receives probes in one node's network.
#[async_trait]
pub trait Prober: Send + Sync {
    /// Returns the address at which this node receives probes.
    fn address(&self) -> SocketAddr;

    /// Sends a burst to each of the given nodes. A link that is down is not an error.
    async fn send(&self, burst: Burst, to: &[(u16, SocketAddr)]) -> io::Result<()>;

    /// Returns the datagrams of `round` that have arrived for the node at position `to` since the last call.
    async fn receive(&self, round: u64, to: u16) -> io::Result<Vec<ProbeArrival>>;
}

/// A series of datagrams that a node sends back to back.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Burst {
    pub round: u64,
    /// The sender's position.
    pub from: u16,
    /// The sequence number of the first datagram.
    pub first: u32,
    pub count: u32,
    /// The size of each datagram.
    pub bytes: usize,
}

/// A datagram that has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProbeArrival {
    pub from: u16,
    pub number: u32,
    /// The time from sending the datagram to reading it from the receiver's socket.
    pub took: Duration,
}

/// Returns a unique round number, which tags probe datagrams so that receivers can ignore those of other rounds.
pub(super) fn new_round() -> u64 {
    static ROUNDS: AtomicU64 = AtomicU64::new(0);
    ROUNDS.fetch_add(1, Ordering::Relaxed)
}

/// Measures the reachability matrix. Returns once a probe has arrived over every link that is open in `expected`, and
/// probes over the remaining links have had time to arrive. Never waits longer than `longest`.
pub async fn probe(
    probers: &[&dyn Prober],
    expected: &Matrix,
    longest: Duration,
) -> io::Result<Matrix> {
    let round = new_round();
    let mut seen = Matrix::all_cut(probers.len() as u16);
    let pairs = seen.pairs().collect::<Vec<_>>();

    let mut end = Instant::now() + longest;
    let mut settling = false;
    let mut next_send = Instant::now();
    while Instant::now() < end {
        if Instant::now() >= next_send {
            next_send = Instant::now() + RESEND_AFTER;
            // Probes over cut links are sent first, so that they have more time to arrive than the
            // rest.
            for open in [false, true] {
                for (from, prober) in (0..).zip(probers) {
                    let silent = pairs.iter().filter(|&&(sender, to)| {
                        sender == from
                            && !seen.is_open(from, to)
                            && expected.is_open(from, to) == open
                    });
                    let to = silent
                        .map(|&(_, to)| (to, probers[usize::from(to)].address()))
                        .collect::<Vec<_>>();
                    let burst = Burst {
                        round,
                        from,
                        first: 0,
                        count: 1,
                        bytes: BYTES_MIN,
                    };
                    if !to.is_empty() {
                        prober.send(burst, &to).await?;
                    }
                }
            }
        }
        for (to, prober) in (0..).zip(probers) {
            for arrival in prober.receive(round, to).await? {
                seen.set(arrival.from, to, true);
            }
        }
        if !settling
            && pairs
                .iter()
                .all(|&(from, to)| seen.is_open(from, to) || !expected.is_open(from, to))
        {
            if seen.is_all_open() {
                break;
            }
            settling = true;
            next_send = Instant::now();
            end = end.min(Instant::now() + SETTLE);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(seen)
}

/// A probe socket. It stays in the network in which it was created, regardless of which thread uses it.
pub struct ProbeSocket {
    socket: UdpSocket,
    address: SocketAddr,
}

impl ProbeSocket {
    /// Creates a socket that is reachable at `ip` in the network of the calling thread.
    pub fn at(ip: Ipv4Addr) -> io::Result<Self> {
        Self::on_port(ip, 0)
    }

    /// Like [`ProbeSocket::at`], but binds to `port`.
    pub fn on_port(ip: Ipv4Addr, port: u16) -> io::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?;
        socket.set_nonblocking(true)?;
        let address = SocketAddr::from((ip, socket.local_addr()?.port()));
        Ok(Self { socket, address })
    }
}

#[async_trait]
impl Prober for ProbeSocket {
    fn address(&self) -> SocketAddr {
        self.address
    }

    async fn send(&self, burst: Burst, to: &[(u16, SocketAddr)]) -> io::Result<()> {
        let numbers = burst.first..burst.first.saturating_add(burst.count);
        for number in numbers {
            for &(to, address) in to {
                send(&self.socket, address, burst, number, to)?;
            }
        }
        Ok(())
    }

    async fn receive(&self, round: u64, to: u16) -> io::Result<Vec<ProbeArrival>> {
        receive(&self.socket, round, to)
    }
}

fn send(
    socket: &UdpSocket,
    address: SocketAddr,
    burst: Burst,
    number: u32,
    to: u16,
) -> io::Result<()> {
    let mut datagram = [
        &MAGIC[..],
        &burst.round.to_be_bytes(),
        &burst.from.to_be_bytes(),
        &to.to_be_bytes(),
        &number.to_be_bytes(),
        &now_ns()?.to_be_bytes(),
    ]
    .concat();
    datagram.resize(burst.bytes.clamp(BYTES_MIN, BYTES_MAX), 0);
    match socket.send_to(&datagram, address) {
        // The interface is down or its queue is full. Treat this as a cut link rather than a failed measurement.
        Err(error) if is_link_error(&error) => Ok(()),
        sent => sent.map(drop),
    }
}

/// Reads a clock that all processes on this host share.
fn now_ns() -> io::Result<u64> {
    let now = clock_gettime(ClockId::CLOCK_MONOTONIC)?;
    Ok(Duration::from(now).as_nanos() as u64)
}

fn is_link_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::WouldBlock
            | ErrorKind::NetworkUnreachable
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkDown
            | ErrorKind::ConnectionRefused
    )
}

/// Drains the socket of node `to` and returns the datagrams that belong to `round`.
fn receive(socket: &UdpSocket, round: u64, to: u16) -> io::Result<Vec<ProbeArrival>> {
    let expected = [&MAGIC[..], &round.to_be_bytes()].concat();
    let mut arrivals = Vec::new();
    let mut buffer = [0; BYTES_MAX];
    loop {
        let length = match socket.recv_from(&mut buffer) {
            Ok((length, _)) => length,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(arrivals),
            Err(error) if is_link_error(&error) || error.kind() == ErrorKind::Interrupted => {
                continue;
            }
            Err(error) => return Err(error),
        };
        let is_ours = buffer.starts_with(&expected) && buffer[18..20] == to.to_be_bytes();
        if length < BYTES_MIN || !is_ours {
            continue;
        }
        let mut sent_ns = [0; 8];
        sent_ns.copy_from_slice(&buffer[24..32]);
        let took = now_ns()?.saturating_sub(u64::from_be_bytes(sent_ns));
        arrivals.push(ProbeArrival {
            from: u16::from_be_bytes([buffer[16], buffer[17]]),
            number: u32::from_be_bytes([buffer[20], buffer[21], buffer[22], buffer[23]]),
            took: Duration::from_nanos(took),
        });
    }
}
