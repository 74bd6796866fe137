//! Decides what happens to each packet on one direction of an impaired link.

use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use crate::connections::Connections;
use crate::impairment::{Affected, Impairment};
use crate::packet::Segment;

/// The extra delay of a reordered packet.
const OVERTAKEN_BY: Duration = Duration::from_millis(10);
/// The maximum queueing delay on a bandwidth-limited link. Further packets are dropped.
const QUEUE: Duration = Duration::from_secs(1);

/// Counts of the TCP packets that an impairment has affected since it was set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkCounts {
    pub hit: u64,
    pub lost: u64,
    /// The number of dropped packets that triggered a reset.
    pub reset: u64,
}

/// When a packet is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arrives {
    At(Instant),
    /// The packet is delivered when the impairment is cleared.
    OnceReleased,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Lost,
    /// The packet is dropped and its sender gets a TCP reset.
    Reset,
    Arrives {
        when: Arrives,
        twice: bool,
        corrupt: bool,
    },
}

pub(crate) struct ImpairedLink {
    impairment: Impairment,
    since: Instant,
    /// The time at which the link will finish transmitting all packets accepted so far, given its bandwidth.
    free: Instant,
    /// The delivery time of the last packet that was not reordered.
    last: Instant,
    pub(crate) counts: LinkCounts,
}

impl ImpairedLink {
    pub(crate) fn new(impairment: Impairment, now: Instant) -> Self {
        Self {
            impairment,
            since: now,
            free: now,
            last: now,
            counts: LinkCounts::default(),
        }
    }

    /// Returns when the current phase of a flapping link ends, and whether the link is impaired during it.
    fn phase(&self, now: Instant) -> (Option<Instant>, bool) {
        let Some(flap) = self.impairment.flap else {
            return (None, true);
        };
        let length = flap.as_nanos().max(1);
        let phase = now.duration_since(self.since).as_nanos() / length;
        let next = u64::try_from((phase + 1) * length).unwrap_or(u64::MAX);
        (
            Some(self.since + Duration::from_nanos(next)),
            phase.is_multiple_of(2),
        )
    }

    /// Returns whether the impairment applies to the packet.
    pub(crate) fn hits(
        &self,
        now: Instant,
        segment: Option<&Segment>,
        connections: &Connections,
    ) -> bool {
        let Impairment { port, affected, .. } = self.impairment;
        let is_new = |segment| connections.opened_since(self.since, segment);
        let is_of_port = port
            .is_none_or(|port| segment.is_some_and(|segment| segment.connection.has_port(port)));
        let is_affected = match affected {
            Affected::All => true,
            Affected::New => segment.is_some_and(is_new),
            Affected::Established => segment.is_some_and(|segment| !is_new(segment)),
        };
        is_of_port && is_affected && self.phase(now).1
    }

    /// Decides what happens to an affected packet of `bytes` bytes.
    pub(crate) fn decide(&mut self, now: Instant, bytes: usize, rng: &mut ChaCha8Rng) -> Fate {
        let Impairment {
            delay,
            jitter,
            loss,
            duplicate,
            reorder,
            corrupt,
            reset,
            bandwidth,
            hold,
            ..
        } = self.impairment;
        if happens(loss, rng) {
            return Fate::Lost;
        }
        if happens(reset, rng) {
            return Fate::Reset;
        }
        let mut sent = now;
        if let Some(bandwidth) = bandwidth {
            let start = self.free.max(now);
            if start - now > QUEUE {
                return Fate::Lost;
            }
            let seconds = bytes as f64 * 8.0 / bandwidth.max(1) as f64;
            self.free = start + Duration::from_secs_f64(seconds);
            sent = self.free;
        }
        let when = if hold {
            let (phase_ends, _) = self.phase(now);
            phase_ends.map_or(Arrives::OnceReleased, Arrives::At)
        } else {
            let least = delay.saturating_sub(jitter);
            let varies = (delay + jitter - least).mul_f64(share(rng));
            let in_order = self.last.max(sent + least + varies);
            if happens(reorder, rng) {
                Arrives::At(in_order + OVERTAKEN_BY)
            } else {
                self.last = in_order;
                Arrives::At(in_order)
            }
        };
        Fate::Arrives {
            when,
            twice: happens(duplicate, rng),
            corrupt: happens(corrupt, rng),
        }
    }
}

/// Returns a random number in `0.0..1.0`.
fn share(rng: &mut ChaCha8Rng) -> f64 {
    (rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
}

fn happens(probability: f64, rng: &mut ChaCha8Rng) -> bool {
    probability > 0.0 && share(rng) < probability
}
