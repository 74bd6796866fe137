//! The rules for impairing a link.

use std::time::Duration;

/// What happens to the packets on a link. The default delivers them unchanged.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Impairment {
    /// The added latency.
    pub delay: Duration,
    /// How much the delay varies in either direction. Packets stay in order.
    pub jitter: Duration,
    /// The fraction of packets to drop, from 0 to 1.
    pub loss: f64,
    /// The fraction of packets to duplicate.
    pub duplicate: f64,
    /// The fraction of packets to deliver out of order.
    pub reorder: f64,
    /// The fraction of packets in which one bit is flipped. Their checksums are not updated.
    pub corrupt: f64,
    /// The fraction of packets to reject by dropping them and sending back a TCP reset.
    pub reset: f64,
    /// The bandwidth limit in bits per second.
    pub bandwidth: Option<u64>,
    /// Whether to hold packets until the impairment is cleared.
    pub hold: bool,
    /// If set, the impairment alternates between on and off, each for this duration.
    pub flap: Option<Duration>,
    /// If set, only packets with this source or destination port are affected.
    pub port: Option<u16>,
    pub affected: Affected,
}

/// Selects the affected connections by when they were opened.
///
/// UDP datagrams between the same two ports count as one connection, which starts with the first datagram. Setting an
/// impairment for new connections makes all UDP flows count as new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Affected {
    #[default]
    All,
    /// Connections that are opened while the link is impaired.
    New,
    /// Connections that were opened before the link was impaired.
    Established,
}

impl Impairment {
    /// Returns an impairment that drops every packet.
    pub fn cut() -> Self {
        Self {
            loss: 1.0,
            ..Self::default()
        }
    }
}
