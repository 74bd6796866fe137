//! Redirects TCP connections to a proxy on another port of the receiver. Both sides still see the original port.

/// The offset of the source port in a TCP header. `TO` and `CHECKSUM` are the offsets of the destination port and the
/// checksum.
const FROM: usize = 0;
const TO: usize = 2;
const CHECKSUM: usize = 16;
const TCP: u8 = 6;

/// A port redirection. Connections to port `asked` are delivered to port `real`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diversion {
    pub asked: u16,
    pub real: u16,
}

impl Diversion {
    /// Rewrites a packet from the proxy so that its source port is `asked` instead of `real`.
    pub(crate) fn sent(&self, packet: &mut [u8]) {
        change(packet, FROM, self.real, self.asked);
    }

    /// Rewrites a packet for port `asked` so that it goes to the proxy on port `real`.
    pub(crate) fn received(&self, packet: &mut [u8]) {
        change(packet, TO, self.asked, self.real);
    }
}

/// Replaces the port at offset `at` of a TCP packet if it equals `old`, and updates the checksum as in RFC 1624.
fn change(packet: &mut [u8], at: usize, old: u16, new: u16) {
    let header = usize::from(packet.first().map_or(0, |first| first & 0x0f)) * 4;
    let is_tcp = packet.get(9) == Some(&TCP);
    let Some(segment) = packet.get_mut(header..).filter(|_| is_tcp) else {
        return;
    };
    if segment.len() < CHECKSUM + 2 || segment[at..at + 2] != old.to_be_bytes() {
        return;
    }
    segment[at..at + 2].copy_from_slice(&new.to_be_bytes());
    let before = u16::from_be_bytes([segment[CHECKSUM], segment[CHECKSUM + 1]]);
    let sum = u32::from(!before) + u32::from(!old) + u32::from(new);
    let sum = (sum & 0xffff) + (sum >> 16);
    let after = !(((sum & 0xffff) + (sum >> 16)) as u16);
    segment[CHECKSUM..CHECKSUM + 2].copy_from_slice(&after.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packet::tests::packet;
    use crate::reset::reset;

    #[test]
    fn port_rewrite_keeps_checksum_valid() {
        let syn = packet((0, 1), (9, 7), Some(0x02), b"");
        // Two packets with valid checksums that differ only in their port.
        let (mut one, other) = (reset(&syn).unwrap(), {
            let syn = packet((0, 1), (9, 8), Some(0x02), b"");
            reset(&syn).unwrap()
        });
        let diversion = Diversion { asked: 8, real: 7 };
        diversion.sent(&mut one);
        assert_eq!(one, other);
        diversion.sent(&mut one);
        assert_eq!(one, other, "the port was already rewritten");
        let mut datagram = packet((0, 1), (7, 8), None, b"0123456789");
        let before = datagram.clone();
        diversion.sent(&mut datagram);
        diversion.received(&mut datagram);
        assert_eq!(datagram, before);
    }
}
