//! Determines which nodes can reach each other: both processes are running, and the link is open in both directions.

use keyquake_cluster::{Matrix, NodeStatus};

use super::StepContext;

/// A snapshot of the processes and links of a cluster.
#[derive(Clone, Debug)]
pub(super) struct Reachability {
    /// The indexes of the members.
    members: Vec<u16>,
    /// The nodes with a running process.
    running: Vec<u16>,
    links: Matrix,
}

impl Reachability {
    /// Checks whether a node's process is running. keyquake itself can reach every node, even an isolated one.
    pub(super) fn runs(&self, node: u16) -> bool {
        self.running.contains(&node)
    }

    /// Returns the members that a node can't query. A request and its response need both directions of the link.
    pub(super) fn unreachable_from(&self, at: u16) -> Vec<u16> {
        let both_ways = |node| self.links.is_open(at, node) && self.links.is_open(node, at);
        let away = |&node: &u16| !self.runs(node) || (node != at && !both_ways(node));
        self.members.iter().copied().filter(away).collect()
    }
}

impl StepContext<'_> {
    pub(super) fn reachability(&self) -> Reachability {
        let runs = |&node: &u16| {
            can_respond(
                self.run.cluster.status(node),
                self.run.is_held_by_another(node),
            )
        };
        Reachability {
            members: self.run.members(),
            running: (0..self.run.cluster.node_count()).filter(runs).collect(),
            links: self.run.cluster.links(),
        }
    }
}

/// Checks whether a process can respond to a request. `is_held` is set if a fault controls the process.
fn can_respond(status: NodeStatus, is_held: bool) -> bool {
    match status {
        NodeStatus::Running { .. } => true,
        // If no fault paused the node, keyquake paused it briefly to copy its files, so it will respond soon.
        NodeStatus::Paused { .. } => !is_held,
        NodeStatus::NeverStarted | NodeStatus::Exited(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reachability(running: &[u16], cuts: &[(u16, u16)]) -> Reachability {
        let mut links = Matrix::all_open(4);
        for &(from, to) in cuts {
            links.set(from, to, false);
        }
        Reachability {
            members: vec![0, 1, 2],
            running: running.to_vec(),
            links,
        }
    }

    #[test]
    fn reachability_depends_on_the_sender() {
        let alone = reachability(&[0, 1, 2], &[(1, 0), (0, 1), (1, 2), (2, 1)]);
        assert_eq!(alone.unreachable_from(0), [1]);
        assert_eq!(alone.unreachable_from(1), [0, 2]);
        assert!(alone.runs(1), "keyquake still reaches it");
    }

    #[test]
    fn node_paused_for_a_disk_copy_is_reachable() {
        let paused = NodeStatus::Paused { pid: 1 };
        assert!(can_respond(paused, false));
        assert!(!can_respond(paused, true));
    }

    #[test]
    fn one_way_cut_blocks_both_nodes() {
        let one_way = reachability(&[0, 1, 2], &[(2, 0)]);
        assert_eq!(one_way.unreachable_from(0), [2]);
        assert_eq!(one_way.unreachable_from(2), [0]);
        assert_eq!(one_way.unreachable_from(1), [] as [u16; 0]);
    }

    #[test]
    fn stopped_members_are_unreachable_and_non_members_are_ignored() {
        let down = reachability(&[0, 3], &[]);
        assert_eq!(down.unreachable_from(0), [1, 2]);
        assert_eq!(
            down.unreachable_from(1),
            [1, 2],
            "a stopped node cannot reach itself"
        );
    }
}
