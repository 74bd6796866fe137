//! Finds an unused /24 subnet on this host for a run.

use std::hash::{BuildHasher, RandomState};
use std::net::Ipv4Addr;

use crate::engine::Engine;
use crate::error::DockerError;

/// The address pool to search, 10.64.0.0/10. Docker itself allocates from this range last.
const POOL: u32 = u32::from_be_bytes([10, 64, 0, 0]);
const POOL_BITS: u32 = 10;

impl Engine {
    /// Returns a /24 subnet that neither the engine nor the host uses. The search starts at a random position, so
    /// concurrent runs are unlikely to pick the same subnet.
    pub async fn free_subnet(&self) -> Result<Ipv4Addr, DockerError> {
        let mut taken: Vec<Range> = self
            .subnets()
            .await?
            .iter()
            .filter_map(|subnet| parse(subnet))
            .collect();
        // A host without this file has no routes to conflict with.
        let routes = procfs::net::route().unwrap_or_default();
        taken.extend(
            routes
                .iter()
                .filter_map(|one| route(one.destination, one.mask)),
        );
        let start = RandomState::new().hash_one(std::process::id()) as u32;
        choose(&taken, start).ok_or(DockerError::NoSubnet)
    }
}

/// The first and last address of a subnet.
type Range = (u32, u32);

fn choose(taken: &[Range], start: u32) -> Option<Ipv4Addr> {
    let count = 1 << (32 - POOL_BITS - 8);
    (0..count)
        .map(|step| POOL + (start.wrapping_add(step) % count) * 256)
        .find(|first| {
            taken
                .iter()
                .all(|(low, high)| *high < *first || *low > first + 255)
        })
        .map(Ipv4Addr::from)
}

/// Parses CIDR notation such as `172.17.0.0/16`.
fn parse(text: &str) -> Option<Range> {
    let (address, bits) = text.split_once('/')?;
    let address = u32::from(address.parse::<Ipv4Addr>().ok()?);
    let bits: u32 = bits.parse().ok().filter(|bits| *bits <= 32)?;
    Some(range(address, u32::MAX.checked_shl(32 - bits).unwrap_or(0)))
}

/// Ignores the default route, and any other route that is at least as wide as the pool.
fn route(destination: Ipv4Addr, mask: Ipv4Addr) -> Option<Range> {
    let mask = mask.to_bits();
    (mask.leading_ones() > POOL_BITS).then(|| range(destination.to_bits(), mask))
}

fn range(address: u32, mask: u32) -> Range {
    (address & mask, address | !mask)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skips_subnets_in_use() {
        let none = choose(&[], 0).unwrap();
        assert_eq!(none, Ipv4Addr::new(10, 64, 0, 0));
        let taken = [
            parse("10.64.0.0/15").unwrap(),
            parse("10.66.0.64/26").unwrap(),
        ];
        assert_eq!(choose(&taken, 0).unwrap(), Ipv4Addr::new(10, 66, 1, 0));
        assert_eq!(choose(&[parse("10.0.0.0/8").unwrap()], 7), None);
        assert_eq!(parse("fd00::/64"), None);
    }

    #[test]
    fn ignores_the_default_route() {
        let (network, mask) = ([172, 17, 0, 0].into(), [255, 255, 0, 0].into());
        assert_eq!(route(network, mask), parse("172.17.0.0/16"));
        assert_eq!(route(Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED), None);
    }
}
