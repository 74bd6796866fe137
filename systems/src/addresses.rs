//! Assigns listen addresses to nodes.
//!
//! With network namespaces, every node has its own IP address and the same ports. On loopback, all nodes share
//! 127.0.0.1, so their ports must be distinct and free. All ports are below the kernel's ephemeral range. Otherwise a
//! client that dials a dead node could be assigned the node's own port, which would prevent the node from restarting.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

use keyquake_cluster::{NetworkKind, NodeAddresses, NodeSpec, node_name};

use crate::system::SystemError;

/// The gRPC service. Its address also identifies the node in its Raft group.
pub(super) const GRPC: &str = "grpc";
/// The Redis protocol.
pub(super) const RESP: &str = "resp";
/// The HTTP service for DynamoDB requests and health checks.
pub(super) const DYNAMO: &str = "dynamo";
/// The HTTP service for S3 requests.
pub(super) const S3: &str = "s3";
/// The HTTP service for SQS requests.
pub(super) const SQS: &str = "sqs";
/// The HTTP service for Prometheus metrics. It always listens on the node's loopback interface, where it needs no
/// token.
pub(super) const METRICS: &str = "metrics";

/// The first port of a node in its own namespace.
const NAMESPACE_FIRST_PORT: u16 = 20_051;

/// The range that is searched for free ports on loopback.
const SEARCH: std::ops::Range<u16> = 20_000..32_000;

/// Assigns addresses to all nodes, with one port for each service.
pub(super) fn assign(
    services: &[&str],
    nodes: u16,
    network: &NetworkKind,
    first_port: Option<u16>,
) -> Result<Vec<NodeAddresses>, SystemError> {
    match network {
        NetworkKind::Namespace | NetworkKind::Container { .. } => Ok((0..nodes)
            .map(|index| at(network.node_ip(index), services, NAMESPACE_FIRST_PORT))
            .collect()),
        NetworkKind::Loopback { .. } => on_loopback(services, nodes, first_port),
    }
}

pub(super) fn of(node: &NodeSpec, service: &str) -> SocketAddr {
    // Node specs from this crate have a port for every service. If one is missing, port 0 makes connecting fail.
    let port = node.addresses.ports.get(service).copied().unwrap_or(0);
    SocketAddr::new(node.addresses.ip, port)
}

fn at(ip: IpAddr, services: &[&str], first_port: u16) -> NodeAddresses {
    NodeAddresses {
        ip,
        ports: services
            .iter()
            .zip(first_port..)
            .map(|(service, port)| ((*service).to_owned(), port))
            .collect(),
    }
}

fn on_loopback(
    services: &[&str],
    nodes: u16,
    first_port: Option<u16>,
) -> Result<Vec<NodeAddresses>, SystemError> {
    let count = nodes * services.len() as u16;
    if let Some(first) = first_port {
        return block(services, nodes, first);
    }
    // Start each search at a different offset, so that concurrent runs in this or another process try different ports.
    static SEARCHES: AtomicU32 = AtomicU32::new(0);
    let search = std::process::id().wrapping_add(SEARCHES.fetch_add(1, Ordering::Relaxed));
    let blocks = (SEARCH.end - SEARCH.start) / count;
    let offset = (search % u32::from(blocks)) as u16;
    (0..blocks)
        .map(|step| SEARCH.start + (offset + step) % blocks * count)
        .find_map(|first| block(services, nodes, first).ok())
        .ok_or(SystemError::NoFreePorts {
            count,
            first: SEARCH.start,
            last: SEARCH.end,
        })
}

/// Returns the block of ports that starts at `first`, if all of them are free.
fn block(services: &[&str], nodes: u16, first: u16) -> Result<Vec<NodeAddresses>, SystemError> {
    let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let per_node = services.len() as u16;
    let mut addresses = Vec::new();
    for index in 0..nodes {
        for (offset, &service) in (0..).zip(services) {
            let port = first.saturating_add(index * per_node + offset);
            let address = SocketAddr::new(ip, port);
            TcpListener::bind(address).map_err(|error| SystemError::PortTaken {
                address,
                service: service.to_owned(),
                node: node_name(index),
                reason: error.to_string(),
            })?;
        }
        addresses.push(at(ip, services, first.saturating_add(index * per_node)));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const SERVICES: [&str; 6] = [GRPC, RESP, DYNAMO, S3, SQS, METRICS];

    fn loopback() -> NetworkKind {
        NetworkKind::Loopback {
            why: "test".to_owned(),
        }
    }

    #[test]
    fn loopback_ports_are_distinct_and_free() {
        let nodes = assign(&SERVICES, 5, &loopback(), None).unwrap();
        let ports: HashSet<u16> = nodes
            .iter()
            .flat_map(|node| node.ports.values().copied())
            .collect();
        assert_eq!(ports.len(), 30);
        assert!(ports.iter().all(|port| SEARCH.contains(port)));
    }

    #[test]
    fn error_names_port_in_use() {
        // Avoid the port range that concurrent tests search.
        let free = (12_000..19_000)
            .step_by(18)
            .find_map(|first| assign(&SERVICES, 3, &loopback(), Some(first)).ok())
            .unwrap();
        let first = free[0].ports[GRPC];
        let taken = free[1].ports[RESP];
        let _holder = TcpListener::bind((Ipv4Addr::LOCALHOST, taken)).unwrap();
        let error = assign(&SERVICES, 3, &loopback(), Some(first))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(&format!("port 127.0.0.1:{taken} (resp of n2) is in use")),
            "{error}"
        );
    }

    #[test]
    fn namespaces_use_the_same_ports_on_every_address() {
        let nodes = assign(&SERVICES, 3, &NetworkKind::Namespace, None).unwrap();
        assert_eq!(nodes[0].ports, nodes[2].ports);
        assert_eq!(nodes[2].ip.to_string(), "10.77.0.3");
    }
}
