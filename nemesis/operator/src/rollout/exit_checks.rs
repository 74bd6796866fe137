//! Tracks which exits the operator steps account for, so that every exit is reported exactly once.

use keyquake_rollout::Model;

use super::{Rollout, State};

/// An exit or halt that no step had accounted for when it was detected.
#[derive(Clone, Copy, Debug)]
pub struct UnexplainedExit {
    node: u16,
    accounted_before: u64,
}

impl State {
    fn accounted_exits(&self, node: u16) -> u64 {
        self.accounted_exits.get(&node).copied().unwrap_or(0)
    }

    fn expects_down(&self, node: u16) -> bool {
        let may_halt = |model: &Model| model.may_halt(node);
        self.exited.contains(&node)
            || self.may_exit.contains(&node)
            || self.model.as_ref().is_some_and(may_halt)
    }
}

impl Rollout {
    /// Checks whether a step has recorded a node's exit, or the model allows the node to halt at any time.
    pub fn explains(&self, node: u16) -> bool {
        self.state().expects_down(node)
    }

    /// Returns the exit that a node has just had, unless it is explained already.
    pub fn unexplained_exit(&self, node: u16) -> Option<UnexplainedExit> {
        let state = self.state();
        (!state.expects_down(node)).then(|| UnexplainedExit {
            node,
            accounted_before: state.accounted_exits(node),
        })
    }

    /// Returns whether a step has accounted for an exit, or `None` if one that is in progress may still do so.
    pub fn accounts_for(&self, exit: UnexplainedExit) -> Option<bool> {
        let state = self.state();
        let is_accounted = state.accounted_exits(exit.node) > exit.accounted_before
            || state.expects_down(exit.node);
        let is_pending = state.exit_checks.contains_key(&exit.node) || state.calls > 0;
        (is_accounted || !is_pending).then_some(is_accounted)
    }

    /// Delays the reports of these nodes' exits until the guard is dropped, because the caller may account for them.
    pub(crate) fn exit_checks(&self, nodes: impl IntoIterator<Item = u16>) -> ExitCheckGuard<'_> {
        let nodes: Vec<u16> = nodes.into_iter().collect();
        let mut state = self.state();
        for &node in &nodes {
            *state.exit_checks.entry(node).or_default() += 1;
        }
        ExitCheckGuard {
            rollout: self,
            nodes,
        }
    }

    /// Records that the caller has dealt with a node's exits so far.
    pub(crate) fn account_for_exits(&self, node: u16) {
        *self.state().accounted_exits.entry(node).or_default() += 1;
    }

    /// Records that a node exited and that the exit was checked.
    pub(crate) fn exited(&self, node: u16) {
        self.account_for_exits(node);
        self.state().exited.insert(node);
    }

    /// Checks whether a node is down because it halted or refused to start, and that exit has already been checked.
    pub(crate) fn has_exited(&self, node: u16) -> bool {
        self.state().exited.contains(&node)
    }

    /// Records that a node is being started again.
    pub fn started(&self, node: u16) {
        let mut state = self.state();
        state.exited.remove(&node);
        state.may_exit.remove(&node);
    }

    /// Allows a node to exit at any time until it is started again.
    pub(crate) fn allow_exit(&self, node: u16) {
        self.state().may_exit.insert(node);
    }

    pub(crate) fn may_exit(&self, node: u16) -> bool {
        self.state().may_exit.contains(&node)
    }
}

/// Marks the nodes whose exits a step may account for. Dropping the guard removes the mark.
pub(crate) struct ExitCheckGuard<'a> {
    rollout: &'a Rollout,
    nodes: Vec<u16>,
}

impl Drop for ExitCheckGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.rollout.state();
        for node in &self.nodes {
            if let Some(count) = state.exit_checks.get_mut(node) {
                *count -= 1;
                if *count == 0 {
                    state.exit_checks.remove(node);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_hides_only_the_exits_that_it_records() {
        let rollout = Rollout::default();
        let guard = rollout.exit_checks([0, 1]);
        let [recorded, overlooked] = [0, 1].map(|node| rollout.unexplained_exit(node).unwrap());
        assert_eq!(rollout.accounts_for(overlooked), None);
        rollout.exited(0);
        drop(guard);
        // The next step may restart the node before the result is polled.
        rollout.started(0);
        assert_eq!(rollout.accounts_for(recorded), Some(true));
        assert_eq!(rollout.accounts_for(overlooked), Some(false));
    }

    #[test]
    fn an_exit_is_allowed_only_until_the_next_start() {
        let rollout = Rollout::default();
        rollout.allow_exit(0);
        assert!(rollout.unexplained_exit(0).is_none() && rollout.unexplained_exit(1).is_some());
        rollout.started(0);
        assert!(rollout.unexplained_exit(0).is_some());
    }

    #[test]
    fn an_exit_waits_for_every_call_in_flight() {
        let rollout = Rollout::default();
        let (one, two) = (rollout.start_call(), rollout.start_call());
        let exit = rollout.unexplained_exit(0).unwrap();
        drop(one);
        assert_eq!(rollout.accounts_for(exit), None);
        drop(two);
        assert_eq!(rollout.accounts_for(exit), Some(false));
    }
}
