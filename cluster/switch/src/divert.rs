//! Connections that end at another port of their receiver, where a proxy takes them. Both sides see
//! the port that was asked for.

/// The offsets of ports and checksum in a segment of TCP.
const FROM: usize = 0;
const TO: usize = 2;
const CHECKSUM: usize = 16;
const TCP: u8 = 6;

/// The port of an end that others ask for, and the one that they get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diversion {
    pub asked: u16,
    pub real: u16,
}

impl Diversion {
    /// Changes a packet from the end, so that it comes from the port that was asked for.
    pub(crate) fn sent(&self, packet: &mut [u8]) {
        change(packet, FROM, self.real, self.asked);
    }

    /// Changes a packet to the end, so that it goes to the real port.
    pub(crate) fn received(&self, packet: &mut [u8]) {
        change(packet, TO, self.asked, self.real);
    }
}

/// Writes another port into a packet of TCP that has this one, and adapts the checksum by RFC 1624.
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
    fn a_changed_port_leaves_the_checksum_right() {
        let asked = packet((0, 1), (9, 7), Some(0x02), b"");
        // A packet with a right checksum, and another one that was made for the other port.
        let (mut one, other) = (reset(&asked).unwrap(), {
            let asked = packet((0, 1), (9, 8), Some(0x02), b"");
            reset(&asked).unwrap()
        });
        let diversion = Diversion { asked: 8, real: 7 };
        diversion.sent(&mut one);
        assert_eq!(one, other);
        diversion.sent(&mut one);
        assert_eq!(one, other, "the port is another one by now");
        let mut datagram = packet((0, 1), (7, 8), None, b"0123456789");
        let before = datagram.clone();
        diversion.sent(&mut datagram);
        diversion.received(&mut datagram);
        assert_eq!(datagram, before);
    }
}
