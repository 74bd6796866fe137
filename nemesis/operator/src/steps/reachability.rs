//! Which nodes reach each other at one moment: their processes run, and the links are open both
//! ways.

use keyquake_cluster::{Matrix, NodeStatus};

use super::StepContext;

/// The processes and links of a cluster at one moment.
#[derive(Clone, Debug)]
pub(super) struct Reachability {
    /// The members, by position.
    members: Vec<u16>,
    /// All nodes with a process that runs.
    running: Vec<u16>,
    links: Matrix,
}

impl Reachability {
    /// Whether a node's process runs. The suite itself reaches every node, cut off or not.
    pub(super) fn runs(&self, node: u16) -> bool {
        self.running.contains(&node)
    }

    /// The members that a node can't ask: a question needs the way there and the way back.
    pub(super) fn unreachable_from(&self, at: u16) -> Vec<u16> {
        let both_ways = |node| self.links.is_open(at, node) && self.links.is_open(node, at);
        let away = |&node: &u16| !self.runs(node) || (node != at && !both_ways(node));
        self.members.iter().copied().filter(away).collect()
    }
}

impl StepContext<'_> {
    pub(super) fn reachability(&self) -> Reachability {
        let runs =
            |&node: &u16| matches!(self.run.cluster.status(node), NodeStatus::Running { .. });
        Reachability {
            members: self.run.members(),
            running: (0..self.run.cluster.node_count()).filter(runs).collect(),
            links: self.run.cluster.links(),
        }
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
    fn which_nodes_are_cut_off_depends_on_the_one_that_asks() {
        let alone = reachability(&[0, 1, 2], &[(1, 0), (0, 1), (1, 2), (2, 1)]);
        assert_eq!(alone.unreachable_from(0), [1]);
        assert_eq!(alone.unreachable_from(1), [0, 2]);
        assert!(alone.runs(1), "the suite still reaches it");
    }

    #[test]
    fn an_answer_needs_the_way_back() {
        let one_way = reachability(&[0, 1, 2], &[(2, 0)]);
        assert_eq!(one_way.unreachable_from(0), [2]);
        assert_eq!(one_way.unreachable_from(2), [0]);
        assert_eq!(one_way.unreachable_from(1), [] as [u16; 0]);
    }

    #[test]
    fn what_does_not_run_is_away_and_strangers_count_for_nothing() {
        let down = reachability(&[0, 3], &[]);
        assert_eq!(down.unreachable_from(0), [1, 2]);
        assert_eq!(
            down.unreachable_from(1),
            [1, 2],
            "itself is not there either"
        );
    }
}
