//! `partition-majority-ring`: every node can reach a majority, but no two nodes reach the same one.
//!
//! The nodes form a ring. Each node stays connected to its nearest neighbours, the same number on each side, and to
//! just enough of them to form a majority. With three nodes this would cut no link, so the first two nodes are
//! separated instead, and the third reaches both.

use super::links::{Partition, both_ways};
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::FaultKind;
use crate::target::{Target, Targets};

pub static PARTITION_MAJORITY_RING: FaultKind = FaultKind {
    name: "partition-majority-ring",
    does: "cuts links in both directions so that every node can reach a majority, but no two nodes reach the same \
        majority",
    needs: "network namespaces (root, or unprivileged user namespaces), and at least 3 nodes",
    proves: "probes between all pairs of nodes show exactly the intended connectivity, during the fault and after \
        healing",
    nodes_min: 3,
    needs_links: true,
    targets: Targets {
        fits: |target| matches!(target, Target::Nodes(nodes) if nodes.len() >= 3),
        all: "every node, in the order of the ring ([\"n2\", \"n1\", \"n3\"])",
        left_out: Some("not in the ring"),
        ..Targets::NODES
    },
    draw_target: |_, order| Target::Nodes(order),
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Partition::boxed(cuts(&resolved.nodes))
}

fn cuts(ring: &[u16]) -> Vec<(u16, u16)> {
    let nodes = ring.len();
    if let [one, other, _] = *ring {
        return both_ways((one, other)).into();
    }
    let majority = nodes / 2 + 1;
    let kept_each_side = majority / 2;
    let mut cuts = Vec::new();
    for one in 0..nodes {
        for other in one + 1..nodes {
            let distance = (other - one).min(nodes - (other - one));
            if distance > kept_each_side {
                cuts.extend(both_ways((ring[one], ring[other])));
            }
        }
    }
    cuts
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_node_reaches_a_different_majority() {
        for nodes in 3..=9_u16 {
            let ring = (0..nodes).rev().collect::<Vec<_>>();
            let cuts = cuts(&ring);
            let view = |node: u16| {
                (0..nodes)
                    .filter(|&other| !cuts.contains(&(node, other)))
                    .collect::<BTreeSet<_>>()
            };
            let views = (0..nodes).map(view).collect::<BTreeSet<_>>();
            assert_eq!(
                views.len(),
                usize::from(nodes),
                "two of {nodes} nodes reach the same majority"
            );
            assert!(
                views.iter().all(|view| view.len() > usize::from(nodes) / 2),
                "{nodes} nodes: {views:?}"
            );
            assert!(
                cuts.iter()
                    .all(|&(one, other)| cuts.contains(&(other, one)))
            );
        }
    }

    #[test]
    fn three_nodes_form_a_chain_and_five_a_ring() {
        assert_eq!(cuts(&[2, 0, 1]), [(2, 0), (0, 2)]);
        assert_eq!(cuts(&[0, 1, 2, 3, 4]).len(), 10);
    }
}
