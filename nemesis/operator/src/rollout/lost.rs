//! Tracks nodes that cannot recover on their own. A node that refused to start or halted does so again on every start,
//! until its release, flags or files change.

use std::collections::BTreeMap;
use std::time::Instant;

use keyquake_rollout::Model;

use super::Rollout;

/// The reason why a node cannot recover on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostNode {
    /// The schedule index of the step or fault that terminated the node, or `None` if it exited on its own.
    pub fault: Option<u32>,
    /// The last line of its log.
    pub line: String,
}

impl Rollout {
    /// Returns the voters, which are all `members` if the store has no rollout model.
    pub fn voters(&self, members: &[u16]) -> Vec<u16> {
        let state = self.state();
        state
            .model
            .as_ref()
            .map_or_else(|| members.to_vec(), Model::voters)
    }

    /// Records that a node refused to start or halted. If this happens repeatedly without a successful start in
    /// between, only the first exit is kept.
    pub fn lose(&self, node: u16, fault: Option<u32>, line: &str) {
        let line = line.to_owned();
        let mut state = self.state();
        state.lost.entry(node).or_insert(LostNode { fault, line });
    }

    /// Records that a node crashed with this last log line. A restart may still succeed.
    pub fn crashed(&self, node: u16, line: &str) {
        let line = line.to_owned();
        let crash = LostNode { fault: None, line };
        self.state().crashed.insert(node, crash);
    }

    pub(crate) fn served(&self, node: u16) {
        let mut state = self.state();
        state.lost.remove(&node);
        state.crashed.remove(&node);
        drop(state);
        self.serves_since(node, Instant::now());
    }

    /// Checks whether the cluster has permanently lost its quorum, and if so, returns the voters that cannot recover.
    /// The quorum is lost if the remaining voters are not a majority or have no leader, unless the rollout rules
    /// predict the outage.
    ///
    /// `leads` is true if the cluster has a leader. Without a leader, the result also includes voters that crashed.
    /// `is_changed` reports whether a later step restarts a node with another release or different flags.
    pub fn lost_majority(
        &self,
        members: &[u16],
        leads: bool,
        is_changed: impl Fn(u16) -> bool,
    ) -> Option<BTreeMap<u16, LostNode>> {
        let voters = self.voters(members);
        let state = self.state();
        if state.outage {
            return None;
        }
        let model = state.model.as_ref();
        let mut lost = state.lost.clone();
        lost.retain(|node, _| voters.contains(node));
        if leads {
            lost.retain(|node, _| !is_changed(*node));
        }
        let too_few =
            |lost: &BTreeMap<u16, LostNode>| (voters.len() - lost.len()) * 2 <= voters.len();
        let mut is_lost = !lost.is_empty() && (too_few(&lost) || !leads);
        if !leads {
            let crashed = state
                .crashed
                .iter()
                .filter(|(node, _)| voters.contains(node));
            for (&node, crash) in crashed {
                lost.entry(node).or_insert_with(|| crash.clone());
            }
            is_lost |= too_few(&lost);
        }
        (is_lost || model.is_some_and(Model::is_stalled)).then_some(lost)
    }
}

#[cfg(test)]
mod tests {
    use keyquake_rollout::{Release, Setup};

    use super::*;

    const NEW: Setup = Setup::full(Release::R6F);

    #[test]
    fn majority_is_lost_when_too_few_voters_can_recover() {
        let rollout = Rollout::modelled(&[NEW; 3], 1, &[]);
        let lost = |changed: &[u16]| {
            let lost = rollout.lost_majority(&[0, 1, 2], true, |node| changed.contains(&node));
            lost.map(|lost| lost.into_keys().collect::<Vec<_>>())
        };
        assert_eq!(lost(&[]), None);
        rollout.lose(0, Some(4), "halts");
        rollout.lose(3, None, "is no member");
        assert_eq!(lost(&[]), None);
        let leaderless = rollout.lost_majority(&[0, 1, 2], false, |_| true);
        assert_eq!(leaderless.unwrap().into_keys().collect::<Vec<_>>(), [0]);
        rollout.lose(2, None, "halts");
        assert_eq!(lost(&[]), Some(vec![0, 2]));
        assert_eq!(lost(&[2]), None, "a later step changes its setup");
        rollout.served(0);
        assert_eq!(lost(&[]), None);
    }

    #[test]
    fn crashed_nodes_count_only_without_a_leader() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[]);
        let lost = |leads| {
            let lost = rollout.lost_majority(&[0, 1, 2], leads, |_| false)?;
            let of = lost
                .into_iter()
                .map(|(node, how)| (node, how.fault, how.line));
            Some(of.collect::<Vec<_>>())
        };
        let crash = |node| (node, None, "panic".to_owned());
        rollout.crashed(1, "panic");
        assert_eq!((lost(true), lost(false)), (None, None), "two are left");
        rollout.lose(0, Some(4), "refused");
        assert_eq!(lost(true), None);
        let refused = (0, Some(4), "refused".to_owned());
        assert_eq!(lost(false), Some(vec![refused, crash(1)]));
        rollout.served(0);
        rollout.crashed(2, "panic");
        assert_eq!(lost(true), None, "a later fault may start them again");
        assert_eq!(lost(false), Some(vec![crash(1), crash(2)]));
        rollout.served(2);
        assert_eq!(lost(false), None);
    }

    #[test]
    fn halting_entry_loses_the_majority() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[]);
        for node in [0, 1] {
            rollout.lose(node, Some(7), "halts");
            rollout.halted_by_itself(node, 17);
        }
        let lost = rollout
            .lost_majority(&[0, 1, 2], true, |node| node == 0)
            .unwrap();
        assert_eq!((lost.len(), lost[&1].fault), (1, Some(7)));
    }
}
