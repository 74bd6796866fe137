//! The rules for the packets of a link.

use std::time::Duration;

/// What happens to the packets of a link. By default, nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Impairment {
    /// The time by which packets arrive later.
    pub delay: Duration,
    /// How far the delay varies, up and down. Packets keep their order.
    pub jitter: Duration,
    /// The share of packets that are lost, up to 1.
    pub loss: f64,
    /// The share of packets that arrive twice.
    pub duplicate: f64,
    /// The share of packets that later ones overtake.
    pub reorder: f64,
    /// The share of packets of which one bit is changed. Their checksums stay.
    pub corrupt: f64,
    /// The share of packets that are lost, and answered by a reset of their connection.
    pub reset: f64,
    /// The bits that the link carries in a second.
    pub bandwidth: Option<u64>,
    /// Whether packets wait until the link is impaired no more.
    pub hold: bool,
    /// The time after which the impairment rests for as long, over and over.
    pub flap: Option<Duration>,
    /// The port of the packets that are hit, at either end.
    pub port: Option<u16>,
    pub affected: Affected,
}

/// The connections that are hit, by when they began. Datagrams of UDP between the same two ports are
/// one, which begins with the first of them, and anew where new ones are to be hit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Affected {
    #[default]
    All,
    /// Connections that begin while the link is impaired.
    New,
    /// Connections from before the link was impaired.
    Established,
}

impl Impairment {
    /// Loses every packet.
    pub fn cut() -> Self {
        Self {
            loss: 1.0,
            ..Self::default()
        }
    }
}
