//! Tests of impaired links with a simulated clock.

use std::time::Duration;

use super::*;
use crate::packet::tests::{end, packet};

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Three endpoints, with an impaired link from the first to the second.
struct Bench {
    started: Instant,
    forwarding: Forwarding,
}

impl Bench {
    fn new(impairment: Impairment) -> Self {
        let mut bench = Self {
            started: Instant::now(),
            forwarding: Forwarding::new((0..3).map(end).collect()),
        };
        bench.impair(0, Some(impairment));
        bench
    }

    fn impair(&mut self, at: u64, impairment: Option<Impairment>) {
        let now = self.started + ms(at);
        self.forwarding.impair(now, (0, 1), impairment);
    }

    /// Sends a packet with this payload, and returns the payload if it is delivered immediately.
    fn send(&mut self, at: u64, link: (u8, u8), payload: &[u8]) -> Option<Vec<u8>> {
        self.take(at, link.0, packet(link, (9, 7), Some(ACK), payload))
    }

    fn take(&mut self, at: u64, from: u8, mut packet: Vec<u8>) -> Option<Vec<u8>> {
        let now = self.started + ms(at);
        let to = self.forwarding.take(now, from.into(), &mut packet);
        to.map(|_| packet.split_off(40))
    }

    /// Returns the concatenated payloads that have been delivered by time `at`.
    fn arrived(&mut self, at: u64) -> String {
        let now = self.started + ms(at);
        let next = || Some(self.forwarding.next(now)?.1.split_off(40));
        let all: Vec<u8> = std::iter::from_fn(next).flatten().collect();
        String::from_utf8(all).unwrap()
    }

    /// Sends `sent` packets and returns how many are not delivered immediately.
    fn missing(&mut self, sent: u64) -> u64 {
        let arrives = |at| u64::from(self.send(at, (0, 1), b"x").is_none());
        (0..sent).map(arrives).sum()
    }
}

#[test]
fn other_links_are_unaffected() {
    let mut bench = Bench::new(Impairment::cut());
    assert_eq!(bench.send(1, (0, 1), b"a"), None);
    for link in [(1, 0), (0, 2), (2, 1)] {
        assert_eq!(bench.send(1, link, b"a").as_deref(), Some(&b"a"[..]));
    }
    let counts = LinkCounts {
        hit: 1,
        lost: 1,
        reset: 0,
    };
    assert_eq!(bench.forwarding.counts((0, 1)), Some(counts));
    assert_eq!(bench.forwarding.counts((1, 0)), None);
    let mut stranger = packet((0, 9), (1, 2), None, b"");
    assert_eq!(bench.forwarding.take(bench.started, 0, &mut stranger), None);
}

#[test]
fn delay_preserves_order() {
    let mut bench = Bench::new(Impairment {
        delay: ms(50),
        jitter: ms(20),
        ..Impairment::default()
    });
    for (at, payload) in (0..10).zip("abcdefghij".split("").skip(1)) {
        assert_eq!(bench.send(at, (0, 1), payload.as_bytes()), None);
    }
    assert_eq!(bench.arrived(29), "");
    assert!(bench.forwarding.next_arrival().is_some());
    assert_eq!(bench.arrived(80), "abcdefghij");
    assert_eq!(bench.forwarding.next_arrival(), None);
}

#[test]
fn held_packets_arrive_in_order_once_released() {
    let mut bench = Bench::new(Impairment {
        hold: true,
        ..Impairment::default()
    });
    for (at, payload) in (0..).zip([b"a", b"b", b"c"]) {
        assert_eq!(bench.send(at, (0, 1), payload), None);
    }
    assert_eq!(bench.forwarding.next_arrival(), None);
    assert_eq!(bench.arrived(1_000_000), "");
    bench.impair(1_000_000, None);
    assert_eq!(bench.arrived(1_000_000), "abc");
    assert_eq!(
        bench.send(1_000_000, (0, 1), b"d").as_deref(),
        Some(&b"d"[..])
    );
}

#[test]
fn impairs_configured_fraction_of_packets() {
    let none = Impairment::default();
    let loss = Impairment {
        loss: 0.2,
        ..none.clone()
    };
    assert!((150..250).contains(&Bench::new(loss).missing(1_000)));

    let duplicate = Impairment {
        duplicate: 0.2,
        ..none.clone()
    };
    let mut bench = Bench::new(duplicate);
    assert_eq!(bench.missing(1_000), 0);
    assert!((150..250).contains(&bench.arrived(1_000).len()));

    let reorder = Impairment {
        reorder: 0.2,
        ..none.clone()
    };
    let mut bench = Bench::new(reorder);
    let late = bench.missing(1_000);
    assert!((150..250).contains(&late));
    assert_eq!(bench.arrived(1_010).len() as u64, late);

    let mut bench = Bench::new(Impairment {
        corrupt: 0.2,
        ..none
    });
    let sent = [0; 100];
    let wrong = (0..1_000).filter(|at| {
        let arrived = bench.send(*at, (0, 1), &sent).unwrap();
        let bits: u32 = arrived.iter().map(|byte| byte.count_ones()).sum();
        assert!(bits <= 1);
        bits == 1
    });
    assert!((150..250).contains(&wrong.count()));
}

#[test]
fn reset_is_sent_to_sender() {
    let mut bench = Bench::new(Impairment {
        reset: 1.0,
        ..Impairment::default()
    });
    assert_eq!(bench.send(1, (0, 1), b"a"), None);
    let (to, rst) = bench.forwarding.next(bench.started + ms(1)).unwrap();
    assert_eq!((to, Packet::read(&rst).unwrap().to), (0, end(0)));
    let datagram = packet((0, 1), (9, 7), None, b"");
    assert_eq!(bench.take(2, 0, datagram), None);
    assert!(bench.forwarding.next(bench.started + ms(2)).is_none());
}

#[test]
fn diversion_is_transparent() {
    let mut bench = Bench::new(Impairment::default());
    let diversion = Diversion { asked: 7, real: 70 };
    bench.forwarding.divert(1, 2, diversion);
    let mut ports = |link: (u8, u8), ports| {
        let mut packet = packet(link, ports, Some(ACK), b"");
        let to = bench
            .forwarding
            .take(bench.started, link.0.into(), &mut packet);
        assert_eq!(to, Some(link.1.into()));
        [packet[21], packet[23]]
    };
    assert_eq!(ports((0, 1), (9, 7)), [9, 70]);
    assert_eq!(ports((1, 0), (70, 9)), [7, 9]);
    assert_eq!(
        ports((2, 1), (9, 7)),
        [9, 7],
        "the third endpoint must not be diverted"
    );
}

#[test]
fn bandwidth_limit_delays_and_drops() {
    // A packet of 1,000 bytes takes 10 ms.
    let mut bench = Bench::new(Impairment {
        bandwidth: Some(800_000),
        ..Impairment::default()
    });
    for _ in 0..200 {
        assert_eq!(bench.send(0, (0, 1), &[b'x'; 960]), None);
    }
    assert_eq!(bench.arrived(99).len(), 9 * 960);
    assert_eq!(bench.arrived(10_000).len(), 92 * 960);
    // An idle link does not save up bandwidth for a later burst.
    assert_eq!(bench.send(20_000, (0, 1), &[b'x'; 960]), None);
    assert_eq!(bench.arrived(20_009).len(), 0);
}

#[test]
fn flapping_link_is_impaired_half_the_time() {
    let flap = |hold, loss| Impairment {
        hold,
        loss,
        flap: Some(ms(100)),
        ..Impairment::default()
    };
    let mut bench = Bench::new(flap(false, 1.0));
    assert_eq!(bench.missing(1_000), 500);
    let mut bench = Bench::new(flap(true, 0.0));
    assert_eq!(bench.send(10, (0, 1), b"a"), None);
    assert_eq!(bench.arrived(99), "");
    assert_eq!(bench.arrived(100), "a");
    assert!(bench.send(100, (0, 1), b"b").is_some());
}

#[test]
fn filters_by_port_and_connection_age() {
    let mut bench = Bench::new(Impairment {
        port: Some(8),
        ..Impairment::cut()
    });
    assert!(
        bench.send(1, (0, 1), b"").is_some(),
        "port 7 must not be affected"
    );
    let to_8 = packet((0, 1), (9, 8), Some(ACK), b"");
    assert_eq!(bench.take(1, 0, to_8), None);

    let of = |affected| Impairment {
        affected,
        ..Impairment::cut()
    };
    let syn = |port| packet((0, 1), (port, 7), Some(SYN), b"");
    let ack = |port| packet((0, 1), (port, 7), Some(ACK), b"");
    for (affected, new_is_hit) in [(Affected::New, true), (Affected::Established, false)] {
        let mut bench = Bench::new(Impairment::default());
        assert!(bench.take(1, 0, syn(1)).is_some());
        bench.impair(2, Some(of(affected)));
        assert_eq!(bench.take(3, 0, ack(1)).is_none(), !new_is_hit);
        assert_eq!(bench.take(3, 0, syn(2)).is_none(), new_is_hit);
        assert_eq!(bench.take(4, 0, ack(2)).is_none(), new_is_hit);
        // A connection whose handshake the switch never saw counts as established.
        assert_eq!(bench.take(5, 0, ack(3)).is_none(), !new_is_hit);
    }
}
