//! Tracks the calls in flight, unexplained halts, and whether a node has run since its files were tampered with.

use keyquake_rollout::Model;

use super::Rollout;

/// Once this many nodes have unexpectedly halted at the same entry, every node is assumed to halt there.
const HALTING_ENTRY_THRESHOLD: usize = 2;

impl Rollout {
    /// Records that a node's files were tampered with. The original files can be restored as long as no process has run
    /// on the modified ones.
    pub(crate) fn tampered(&self, node: u16) {
        self.state().ran_on_disk.remove(&node);
    }

    /// Records that a process started successfully on a node's files. It may have voted, acknowledged entries and
    /// used epochs, so older files must not be restored.
    pub(crate) fn ran_on_disk(&self, node: u16) {
        self.state().ran_on_disk.insert(node);
    }

    /// Checks whether a process has run on the node's files since they were tampered with.
    pub(crate) fn has_run_on_disk(&self, node: u16) -> bool {
        self.state().ran_on_disk.contains(&node)
    }

    /// Marks a call as in flight. A node that exits in the meantime may have exited because of the call.
    pub(crate) fn start_call(&self) -> CallGuard<'_> {
        let mut state = self.state();
        state.calls += 1;
        state.calls_started += 1;
        CallGuard {
            rollout: self,
            number: state.calls_started,
            was_alone: state.calls == 1,
        }
    }

    /// Records that a node halted at this log entry, although the rollout rules did not predict it. If other nodes
    /// halted there too, the entry is assumed to halt every replica on every start.
    pub fn halted_by_itself(&self, node: u16, index: u64) {
        let mut state = self.state();
        let nodes = state.halted_at.entry(index).or_default();
        nodes.insert(node);
        if nodes.len() >= HALTING_ENTRY_THRESHOLD
            && let Some(model) = &mut state.model
        {
            model.observe_halting_entry();
        }
    }

    /// Checks whether an entry that no replica can apply has been committed.
    pub(crate) fn is_halted(&self) -> bool {
        let state = self.state();
        state.model.as_ref().is_some_and(Model::is_stalled)
    }
}

/// Marks a call as in flight until it is dropped.
pub(crate) struct CallGuard<'a> {
    rollout: &'a Rollout,
    number: u64,
    was_alone: bool,
}

impl CallGuard<'_> {
    /// Checks whether another call has been in flight at any time during this one.
    pub(crate) fn has_overlapped(&self) -> bool {
        !self.was_alone || self.rollout.state().calls_started != self.number
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.rollout.state().calls -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use keyquake_rollout::{MemberChange, Observation, Outcome, Release, Setup, Step};

    use super::*;
    use crate::rollout::Expect;

    const NEW: Setup = Setup::full(Release::R6F);

    fn start(rollout: &Rollout) -> Vec<Outcome> {
        let step = Step::Start {
            node: 1,
            setup: NEW,
            tampers: vec![],
            cloned: None,
            was_serving: true,
        };
        rollout.rule(&step, &Expect::default()).unwrap().outcomes
    }

    #[test]
    fn entry_that_halts_several_nodes_halts_every_start() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[]);
        rollout.halted_by_itself(0, 17);
        rollout.halted_by_itself(0, 17);
        rollout.halted_by_itself(2, 18);
        assert_eq!(start(&rollout), [Outcome::Serves]);
        assert!(rollout.majority_applies() && !rollout.explains(1));
        rollout.halted_by_itself(2, 17);
        // The node that is started has not halted before. It may not know that entry 17 was committed, so it may still
        // serve requests.
        assert_eq!(start(&rollout), [Outcome::Halts(None), Outcome::Serves]);
        assert!(!rollout.majority_applies() && rollout.explains(1));
    }

    #[test]
    fn promotion_of_exited_learner_may_be_rejected() {
        let rollout = Rollout::modelled(&[NEW; 3], 1, &[]);
        let change = |change| Step::Member {
            change,
            node: 3,
            setup: NEW,
            collides: false,
            disturbed: false,
        };
        let accepted = Observation {
            outcome: Outcome::Accepted,
            members: BTreeMap::new(),
        };
        rollout.observe(&change(MemberChange::AddLearner), &accepted);
        let may_be_refused = || {
            let rule = rollout.rule(&change(MemberChange::Promote), &Expect::default());
            rule.unwrap().allows(&Outcome::Refused(None))
        };
        assert!(rollout.counts_as_up(3) && !may_be_refused());
        rollout.observe(&Step::Down { node: 3 }, &accepted);
        assert!(!rollout.counts_as_up(3) && may_be_refused());
    }

    #[test]
    fn tracks_whether_a_process_ran_on_tampered_files() {
        let rollout = Rollout::default();
        rollout.tampered(1);
        assert!(!rollout.has_run_on_disk(1));
        rollout.ran_on_disk(1);
        assert!(rollout.has_run_on_disk(1) && !rollout.has_run_on_disk(0));
        rollout.tampered(1);
        assert!(!rollout.has_run_on_disk(1));
    }
}
