//! Loopback addresses that belong to one test.

use std::hash::{BuildHasher as _, RandomState};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// A test reserves a subnet by listening on this port. Like the ports that tests use, it is below the ephemeral range.
const LOCK_PORT: u16 = 20_000;

/// A `/24` network on loopback that no other test uses while this value exists.
///
/// A server can listen on any port in this network, and all other ports stay closed. A port that was found by binding
/// to port 0 gives neither guarantee, because another process can take it as soon as it is released.
pub struct LoopbackSubnet {
    prefix: [u8; 2],
    _lock: TcpListener,
}

impl LoopbackSubnet {
    /// Reserves a free subnet.
    pub fn reserve() -> Self {
        // Start at a random subnet, to avoid one that another test has just released.
        Self::reserve_from(RandomState::new().hash_one(()) as u16)
    }

    /// Reserves the first free subnet, starting at this number.
    fn reserve_from(first: u16) -> Self {
        for offset in 0..=u16::MAX {
            let [high, low] = first.wrapping_add(offset).to_be_bytes();
            // Other programs listen in 127.0.0.0/16, and 127.255.255.255 is the broadcast address.
            let prefix = [high.clamp(1, 254), low];
            match TcpListener::bind((Ipv4Addr::new(127, prefix[0], low, 254), LOCK_PORT)) {
                Ok(_lock) => return Self { prefix, _lock },
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                Err(error) => panic!("failed to reserve a loopback subnet: {error}"),
            }
        }
        panic!("no loopback subnet is free; stop the process that listens on port {LOCK_PORT}")
    }

    /// Returns the address of a host, counted from 0.
    pub fn ip(&self, host: usize) -> Ipv4Addr {
        let last = u8::try_from(host + 1).expect("a subnet has at most 253 hosts");
        Ipv4Addr::new(127, self.prefix[0], self.prefix[1], last)
    }

    /// Returns the address of a port on a host.
    pub fn address(&self, host: usize, port: u16) -> SocketAddr {
        (self.ip(host), port).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_subnet_is_skipped() {
        let subnets = [0x7d46; 2].map(LoopbackSubnet::reserve_from);
        assert_ne!(subnets[0].ip(0), subnets[1].ip(0));
    }
}
