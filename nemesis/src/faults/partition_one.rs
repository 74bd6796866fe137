//! `partition-one`: isolates one node from the others.

use super::links::{Partition, both_ways};
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::{FaultKind, Isolation};
use crate::target::Targets;

pub static PARTITION_ONE: FaultKind = FaultKind {
    name: "partition-one",
    does: "isolates one node from all other nodes, in both directions; clients can still reach it",
    needs: "network namespaces (root, or unprivileged user namespaces), and at least 2 nodes",
    proves: "probes between all pairs of nodes show exactly the intended connectivity, during the fault and after \
        healing",
    nodes_min: 2,
    needs_links: true,
    isolates: Some(Isolation::Sudden),
    targets: Targets::ONE_NODE,
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Partition::boxed(cuts(&resolved.nodes, resolved.cluster_size))
}

fn cuts(nodes: &[u16], cluster_size: u16) -> Vec<(u16, u16)> {
    let alone = nodes.iter().copied();
    alone
        .flat_map(|node| {
            (0..cluster_size)
                .filter(move |&other| other != node)
                .flat_map(move |other| both_ways((node, other)))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn isolates_node_in_both_directions() {
        assert_eq!(cuts(&[1], 3), [(1, 0), (0, 1), (1, 2), (2, 1)]);
    }
}
