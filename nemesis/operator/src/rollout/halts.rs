//! Where members have halted. One that can't apply an entry meets the same entry again at every
//! start: its applied index does not pass it.

use std::collections::BTreeMap;

use keyquake_rollout::Setup;

use super::Rollout;

/// The first halt of a process of this kind on this disk.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Halt {
    setup: Setup,
    /// The entry that the node named, if it named one.
    index: Option<u64>,
}

/// The first halts of nodes, by position.
#[derive(Debug, Default)]
pub(super) struct Halts(BTreeMap<u16, Halt>);

/// A halt beside the first one of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HaltComparison {
    /// The node has not halted with this setup before.
    First,
    /// At the same entry.
    Same(u64),
    /// At another entry than the first one.
    Other(u64),
    /// One of the two halts did not name its entry.
    Unstated,
}

impl Halts {
    /// A node with other flags or on another release may halt at another entry, so that counts as a first halt.
    fn halted(&mut self, node: u16, setup: Setup, index: Option<u64>) -> HaltComparison {
        let halt = Halt { setup, index };
        let again = match self.0.get(&node) {
            Some(first) if first.setup == setup => match (first.index, index) {
                (Some(first), Some(now)) if first == now => return HaltComparison::Same(now),
                // Remember the new index: the next halts there are no findings.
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
    /// Compares the entry at which a node has halted with that of its earlier halts.
    pub(crate) fn halted(&self, node: u16, setup: Setup, index: Option<u64>) -> HaltComparison {
        self.state().halts.halted(node, setup, index)
    }

    /// A node serves, or its files were changed: where it halted before says nothing any more.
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
    fn a_later_halt_is_set_beside_the_first() {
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
    fn where_nothing_was_said_nothing_is_compared() {
        let mut halts = Halts::default();
        assert_eq!(halts.halted(0, OLD, None), HaltComparison::First);
        assert_eq!(halts.halted(0, OLD, Some(7)), HaltComparison::Unstated);
        assert_eq!(halts.halted(0, OLD, Some(7)), HaltComparison::Same(7));
    }

    #[test]
    fn what_serves_between_halts_anew() {
        let rollout = Rollout::default();
        assert_eq!(rollout.halted(0, OLD, Some(7)), HaltComparison::First);
        rollout.forget_halt(0);
        assert_eq!(rollout.halted(0, OLD, Some(9)), HaltComparison::First);
    }
}
