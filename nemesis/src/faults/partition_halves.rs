//! `partition-halves`: splits the cluster into two groups that cannot reach each other.

use super::links::{Partition, both_ways};
use crate::fault::{Fault, ResolvedTarget};
use crate::kind::FaultKind;
use crate::target::{Target, Targets};

pub static PARTITION_HALVES: FaultKind = FaultKind {
    name: "partition-halves",
    does: "splits the cluster into two groups, cutting the links between them in both directions; links within a group \
         keep working",
    needs: "network namespaces (root, or unprivileged user namespaces), and at least 2 nodes",
    proves: "probes between all pairs of nodes show exactly the intended connectivity, during the fault and after \
        healing",
    nodes_min: 2,
    needs_links: true,
    targets: Targets {
        fits: is_two_groups,
        all: "two groups that together contain every node ([[\"n1\"], [\"n2\", \"n3\"]])",
        left_out: Some("in neither half"),
        ..Targets::NODES
    },
    draw_target: |_, order| {
        let (minority, majority) = order.split_at(order.len() / 2);
        let mut halves = vec![minority.to_vec(), majority.to_vec()];
        halves.iter_mut().for_each(|half| half.sort_unstable());
        Target::Groups(halves)
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Partition::boxed(cuts(resolved.target))
}

fn is_two_groups(target: &Target) -> bool {
    match target {
        Target::Groups(groups) => groups.len() == 2 && groups.iter().all(|group| !group.is_empty()),
        _ => false,
    }
}

fn cuts(target: &Target) -> Vec<(u16, u16)> {
    let Target::Groups(groups) = target else {
        return vec![];
    };
    let mut cuts = Vec::new();
    for (position, group) in groups.iter().enumerate() {
        for &one in group {
            for &other in groups[position + 1..].iter().flatten() {
                cuts.extend(both_ways((one, other)));
            }
        }
    }
    cuts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_between_the_groups_are_cut() {
        let target = Target::Groups(vec![vec![2], vec![0, 1]]);
        assert!(is_two_groups(&target));
        assert_eq!(cuts(&target), [(2, 0), (0, 2), (2, 1), (1, 2)]);
        assert!(!is_two_groups(&Target::Groups(vec![
            vec![0],
            vec![1],
            vec![2]
        ])));
        assert!(!is_two_groups(&Target::Groups(vec![vec![0], vec![]])));
    }
}
