//! The forwarding logic of the switch, which decides where and when each packet is delivered. It does no I/O and
//! reads no clock.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::Ipv4Addr;
use std::time::Instant;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::connections::Connections;
use crate::divert::Diversion;
use crate::impairment::{Affected, Impairment};
use crate::link::{Arrives, Fate, ImpairedLink, LinkCounts};
use crate::packet::{Packet, Segment};
use crate::reset::reset;

/// The maximum number of queued bytes. Further packets are dropped. TCP flow control keeps the queue below this limit.
const WAITING_MAX: usize = 256 << 20;

/// The state of the switch. Endpoints are identified by their position.
pub(crate) struct Forwarding {
    ends: Vec<Ipv4Addr>,
    /// The impairment of each link, indexed by sender and receiver. `None` for a healthy link.
    links: Vec<Option<ImpairedLink>>,
    connections: Connections,
    /// The port redirection of each receiver, if any, with a sender count `n`. Only packets from the first `n`
    /// endpoints are redirected.
    diverted: Vec<Option<(usize, Diversion)>>,
    waiting: BinaryHeap<Reverse<WaitingPacket>>,
    waiting_bytes: usize,
    /// The number of packets queued so far. It keeps packets with the same delivery time in order.
    number: u64,
    rng: ChaCha8Rng,
}

/// A queued packet. Packets are ordered by delivery time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WaitingPacket {
    when: Arrives,
    number: u64,
    link: usize,
    to: usize,
    bytes: Vec<u8>,
}

impl Forwarding {
    pub(crate) fn new(ends: Vec<Ipv4Addr>) -> Self {
        Self {
            diverted: vec![None; ends.len()],
            links: ends.iter().flat_map(|_| &ends).map(|_| None).collect(),
            ends,
            connections: Connections::default(),
            waiting: BinaryHeap::new(),
            waiting_bytes: 0,
            number: 0,
            rng: ChaCha8Rng::seed_from_u64(0),
        }
    }

    fn link(&self, from: usize, to: usize) -> usize {
        from * self.ends.len() + to
    }

    /// Sets or clears the impairment of a link. Packets that are queued on it are delivered immediately, in the order
    /// in which they were sent.
    pub(crate) fn impair(
        &mut self,
        now: Instant,
        (from, to): (usize, usize),
        impairment: Option<Impairment>,
    ) {
        let link = self.link(from, to);
        let release = |Reverse(mut packet): Reverse<WaitingPacket>| {
            if packet.link == link {
                packet.when = Arrives::At(now);
            }
            Reverse(packet)
        };
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting = waiting.into_iter().map(release).collect();
        if impairment
            .as_ref()
            .is_some_and(|one| one.affected == Affected::New)
        {
            self.connections.forget_datagrams();
        }
        self.links[link] = impairment.map(|impairment| ImpairedLink::new(impairment, now));
    }

    /// Returns the packet counts of a link, or `None` if it is not impaired.
    pub(crate) fn counts(&self, (from, to): (usize, usize)) -> Option<LinkCounts> {
        let link = self.links[self.link(from, to)].as_ref();
        link.map(|link| link.counts)
    }

    /// Redirects connections from the first `askers` endpoints to another port of endpoint `end`.
    pub(crate) fn divert(&mut self, end: usize, askers: usize, diversion: Diversion) {
        self.diverted[end] = Some((askers, diversion));
    }

    /// Accepts a packet from an endpoint. Returns the receiver if the packet is to be delivered immediately, or
    /// `None` if it was dropped or queued.
    pub(crate) fn take(&mut self, now: Instant, from: usize, bytes: &mut [u8]) -> Option<usize> {
        if let Some((_, diversion)) = &self.diverted[from] {
            diversion.sent(bytes);
        }
        let Packet { to, segment } = Packet::read(bytes)?;
        let to = self.ends.iter().position(|end| *end == to)?;
        if let Some(segment) = &segment {
            self.connections.see(now, segment);
        }
        let (when, twice, corrupt) = match self.decide(now, (from, to), segment.as_ref(), bytes) {
            Fate::Arrives {
                when,
                twice,
                corrupt,
            } => (when, twice, corrupt),
            Fate::Lost => return None,
            Fate::Reset => {
                if let Some(rst) = reset(bytes) {
                    self.wait(Arrives::At(now), (self.link(from, to), from), &rst);
                }
                return None;
            }
        };
        if let Some((askers, diversion)) = &self.diverted[to]
            && from < *askers
        {
            diversion.received(bytes);
        }
        if let Some(segment) = segment.filter(|_| corrupt) {
            flip_bit(bytes, &segment, &mut self.rng);
        }
        let passes = when <= Arrives::At(now);
        // Queue the packet unless the caller delivers it immediately. A duplicate is always queued.
        for _ in usize::from(passes)..1 + usize::from(twice) {
            self.wait(when, (self.link(from, to), to), bytes);
        }
        passes.then_some(to)
    }

    /// Decides what happens to a packet, and counts it if its link is impaired.
    fn decide(
        &mut self,
        now: Instant,
        (from, to): (usize, usize),
        segment: Option<&Segment>,
        bytes: &[u8],
    ) -> Fate {
        let link = self.link(from, to);
        let link = self.links[link].as_mut();
        let Some(link) = link.filter(|link| link.hits(now, segment, &self.connections)) else {
            return Fate::Arrives {
                when: Arrives::At(now),
                twice: false,
                corrupt: false,
            };
        };
        let mut fate = link.decide(now, bytes.len(), &mut self.rng);
        if self.waiting_bytes >= WAITING_MAX {
            fate = Fate::Lost;
        }
        if segment.is_some_and(|segment| segment.connection.is_tcp()) {
            let is_reset = fate == Fate::Reset;
            link.counts.hit += 1;
            link.counts.lost += u64::from(is_reset || fate == Fate::Lost);
            link.counts.reset += u64::from(is_reset);
        }
        fate
    }

    fn wait(&mut self, when: Arrives, (link, to): (usize, usize), bytes: &[u8]) {
        self.number += 1;
        self.waiting_bytes += bytes.len();
        self.waiting.push(Reverse(WaitingPacket {
            when,
            number: self.number,
            link,
            to,
            bytes: bytes.to_vec(),
        }));
    }

    /// Removes the next packet that is due by `now` and returns it with its receiver.
    pub(crate) fn next(&mut self, now: Instant) -> Option<(usize, Vec<u8>)> {
        let Reverse(first) = self.waiting.peek()?;
        if first.when > Arrives::At(now) {
            return None;
        }
        let Reverse(packet) = self.waiting.pop()?;
        self.waiting_bytes -= packet.bytes.len();
        Some((packet.to, packet.bytes))
    }

    /// Returns when the next packet is due, or `None` if no packet has a delivery time.
    pub(crate) fn next_arrival(&self) -> Option<Instant> {
        match self.waiting.peek()?.0.when {
            Arrives::At(time) => Some(time),
            Arrives::OnceReleased => None,
        }
    }
}

/// Flips a random payload bit. A packet without a payload is left unchanged.
fn flip_bit(bytes: &mut [u8], segment: &Segment, rng: &mut ChaCha8Rng) {
    let payload = bytes.get_mut(segment.payload..).unwrap_or_default();
    if !payload.is_empty() {
        let bit = rng.next_u64() as usize % (payload.len() * 8);
        payload[bit / 8] ^= 1 << (bit % 8);
    }
}

#[cfg(test)]
mod tests;
