//! Tracks the log entries at which members halted. A member that can't apply an entry must halt at the same entry on
//! every start, because its applied index never passes it.

use std::collections::BTreeMap;

use keyquake_rollout::Setup;

use super::Rollout;

/// The first time that a node halted with its current release, flags and files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Halt {
    setup: Setup,
    /// The entry at which the node halted, if it logged one.
    index: Option<u64>,
}

/// The first halt of each node, by node index.
#[derive(Debug, Default)]
pub(super) struct Halts(BTreeMap<u16, Halt>);

/// Whether a node halted at the same log entry as the first time that it halted with this release and these flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltComparison {
    /// The node has not halted with this release and these flags before.
    First,
    /// The node halted at the same entry.
    Same(u64),
    /// The node halted at a different entry. The value is the earlier entry.
    Other(u64),
    /// The entry is unknown for one of the two halts, because it was not logged.
    Unstated,
}

impl Halts {
    /// Records a halt and compares it with the node's first halt. Different flags or another release can change where a
    /// node halts, so the comparison starts over whenever they change.
    fn halted(&mut self, node: u16, setup: Setup, index: Option<u64>) -> HaltComparison {
        let halt = Halt { setup, index };
        let again = match self.0.get(&node) {
            Some(first) if first.setup == setup => match (first.index, index) {
                (Some(first), Some(now)) if first == now => return HaltComparison::Same(now),
                // Remember the new index, so that further halts there are not reported again.
                (Some(first), Some(_)) => HaltComparison::Other(first),
                _ => HaltComparison::Unstated,
            },
            _ => HaltComparison::First,
        };
        if index.is_some() || again == HaltComparison::First {
            self.0.insert(node, halt);
        }
        again
    }
}

impl Rollout {
    /// Compares the entry at which a node has halted with the entry of its earlier halts.
    pub(crate) fn halted(&self, node: u16, setup: Setup, index: Option<u64>) -> HaltComparison {
        self.state().halts.halted(node, setup, index)
    }

    /// Forgets where a node halted, because it has since started successfully or its files have been modified.
    pub(crate) fn forget_halt(&self, node: u16) {
        self.state().halts.0.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use keyquake_rollout::Release;

    use super::*;

    const OLD: Setup = Setup::bare(Release::R6A);
    const NEW: Setup = Setup::bare(Release::R6B);

    #[test]
    fn compares_later_halts_with_the_first() {
        let mut halts = Halts::default();
        assert_eq!(halts.halted(2, OLD, Some(17)), HaltComparison::First);
        assert_eq!(halts.halted(1, OLD, Some(18)), HaltComparison::First);
        assert_eq!(halts.halted(2, OLD, Some(17)), HaltComparison::Same(17));
        assert_eq!(halts.halted(2, OLD, Some(19)), HaltComparison::Other(17));
        assert_eq!(halts.halted(2, OLD, Some(19)), HaltComparison::Same(19));
        assert_eq!(halts.halted(2, OLD, None), HaltComparison::Unstated);
        assert_eq!(halts.halted(2, OLD, Some(19)), HaltComparison::Same(19));
        assert_eq!(halts.halted(2, NEW, Some(20)), HaltComparison::First);
    }

    #[test]
    fn halts_without_an_index_are_not_compared() {
        let mut halts = Halts::default();
        assert_eq!(halts.halted(0, OLD, None), HaltComparison::First);
        assert_eq!(halts.halted(0, OLD, Some(7)), HaltComparison::Unstated);
        assert_eq!(halts.halted(0, OLD, Some(7)), HaltComparison::Same(7));
    }

    #[test]
    fn serving_resets_the_first_halt() {
        let rollout = Rollout::default();
        assert_eq!(rollout.halted(0, OLD, Some(7)), HaltComparison::First);
        rollout.forget_halt(0);
        assert_eq!(rollout.halted(0, OLD, Some(9)), HaltComparison::First);
    }
}
