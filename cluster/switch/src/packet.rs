//! Parses the parts of an IPv4 packet that the switch needs for forwarding.

use std::net::Ipv4Addr;

const TCP: u8 = 6;
const UDP: u8 = 17;
/// The length of a UDP header.
const UDP_HEADER: usize = 8;
/// The TCP flags of the handshake. SYN requests a connection, and SYN with ACK accepts it.
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) to: Ipv4Addr,
    /// `None` if the packet has no ports, because it is a non-initial IP fragment or is neither TCP nor UDP.
    pub(crate) segment: Option<Segment>,
}

/// A TCP segment or UDP datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) connection: Connection,
    /// Whether the segment requests a new connection.
    pub(crate) opens: bool,
    /// The offset of the payload in the packet.
    pub(crate) payload: usize,
}

/// Identifies a connection by its two endpoints. The value is the same for both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Connection {
    protocol: u8,
    ends: [(Ipv4Addr, u16); 2],
}

impl Connection {
    pub(crate) fn is_tcp(&self) -> bool {
        self.protocol == TCP
    }

    pub(crate) fn has_port(&self, port: u16) -> bool {
        self.ends.iter().any(|(_, known)| *known == port)
    }
}

impl Packet {
    /// Parses the headers. Returns `None` for anything other than IPv4.
    pub(crate) fn read(bytes: &[u8]) -> Option<Packet> {
        let first = *bytes.first()?;
        let header = usize::from(first & 0x0f) * 4;
        if first >> 4 != 4 || header < 20 {
            return None;
        }
        let (from, to) = (address(bytes, 12)?, address(bytes, 16)?);
        let is_later_fragment = u16_at(bytes, 6)? & 0x1fff != 0;
        let segment = if is_later_fragment {
            None
        } else {
            Segment::read(bytes, header, from, to)
        };
        Some(Packet { to, segment })
    }
}

impl Segment {
    fn read(bytes: &[u8], header: usize, from: Ipv4Addr, to: Ipv4Addr) -> Option<Segment> {
        let protocol = bytes[9];
        if ![TCP, UDP].contains(&protocol) {
            return None;
        }
        let mut ends = [
            (from, u16_at(bytes, header)?),
            (to, u16_at(bytes, header + 2)?),
        ];
        ends.sort_unstable();
        let (opens, length) = if protocol == TCP {
            let length = usize::from(*bytes.get(header + 12)? >> 4) * 4;
            (*bytes.get(header + 13)? & (SYN | ACK) == SYN, length)
        } else {
            (false, UDP_HEADER)
        };
        Some(Segment {
            connection: Connection { protocol, ends },
            opens,
            payload: header + length,
        })
    }
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    let bytes = bytes.get(at..at + 2)?;
    Some(u16::from_be_bytes([bytes[0], bytes[1]]))
}

fn address(bytes: &[u8], at: usize) -> Option<Ipv4Addr> {
    let bytes: [u8; 4] = bytes.get(at..at + 4)?.try_into().ok()?;
    Some(Ipv4Addr::from(bytes))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns the address of the endpoint at this position.
    pub(crate) fn end(position: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, position + 1)
    }

    /// Builds a packet between two endpoints. It is TCP if `flags` is set, and UDP otherwise.
    pub(crate) fn packet(
        (from, to): (u8, u8),
        ports: (u16, u16),
        flags: Option<u8>,
        payload: &[u8],
    ) -> Vec<u8> {
        let mut bytes = vec![0x45, 0, 0, 0, 0, 0, 0x40, 0, 64];
        bytes.push(if flags.is_some() { TCP } else { UDP });
        bytes.extend([0, 0]);
        bytes.extend(end(from).octets());
        bytes.extend(end(to).octets());
        bytes.extend(ports.0.to_be_bytes());
        bytes.extend(ports.1.to_be_bytes());
        match flags {
            Some(flags) => {
                bytes.extend([0; 8]);
                bytes.extend([0x50, flags, 0, 0, 0, 0, 0, 0]);
            }
            None => bytes.extend([0; 4]),
        }
        bytes.extend(payload);
        bytes
    }

    #[test]
    fn both_directions_are_one_connection() {
        let syn = packet((0, 1), (40_000, 7), Some(SYN), b"");
        let syn_ack = packet((1, 0), (7, 40_000), Some(SYN | ACK), b"hello");
        let [syn, syn_ack] = [syn, syn_ack].map(|bytes| Packet::read(&bytes).unwrap());
        assert_eq!((syn.to, syn_ack.to), (end(1), end(0)));
        let [syn, syn_ack] = [syn, syn_ack].map(|packet| packet.segment.unwrap());
        assert_eq!(syn.connection, syn_ack.connection);
        assert!(syn.connection.has_port(7) && !syn.connection.has_port(8));
        assert!(syn.opens && !syn_ack.opens);
        assert_eq!(syn_ack.payload, 40);
    }

    #[test]
    fn rejects_malformed_packets() {
        let intact = packet((0, 1), (1, 2), Some(ACK), b"x");
        for length in 0..20 {
            assert_eq!(Packet::read(&intact[..length]), None);
        }
        let mut ipv6 = intact.clone();
        ipv6[0] = 0x60;
        assert_eq!(Packet::read(&ipv6), None);
        let mut fragment = intact.clone();
        fragment[7] = 1;
        assert_eq!(Packet::read(&fragment).unwrap().segment, None);
        assert_eq!(Packet::read(&intact[..30]).unwrap().segment, None);
    }
}
