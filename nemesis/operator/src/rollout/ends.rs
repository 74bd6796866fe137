//! Nodes that may have ended because of a call, and disks that were in use after they were tampered
//! with.

use keyquake_rollout::Model;

use super::Rollout;

/// When this many nodes halt at one entry by themselves, every node is taken to halt there.
const SHOWS_IT: usize = 2;

impl Rollout {
    /// A node's files were tampered with. The old files can be put back until a process has run on the new ones.
    pub(crate) fn tampered(&self, node: u16) {
        self.state().ran_on_disk.remove(&node);
    }

    /// A process that was not refused has run on a node's files. It may have voted, acknowledged entries and taken
    /// epochs, so older files must not be put back.
    pub(crate) fn ran_on_disk(&self, node: u16) {
        self.state().ran_on_disk.insert(node);
    }

    /// Whether a process has run on the node's files since they were tampered with.
    pub(crate) fn has_run_on_disk(&self, node: u16) -> bool {
        self.state().ran_on_disk.contains(&node)
    }

    /// A call is on its way: nodes that end meanwhile may end because of it.
    pub(crate) fn begin_call(&self) -> CallGuard<'_> {
        self.state().calls += 1;
        CallGuard(self)
    }

    /// Whether a call is on its way, so that the cause of an end may still be open.
    pub fn has_open_call(&self) -> bool {
        self.state().calls > 0
    }

    /// A node has halted at this entry, and no rule explains it. When others have halted there too, the entry halts every
    /// replica at every start.
    pub fn halted_by_itself(&self, node: u16, index: u64) {
        let mut state = self.state();
        let nodes = state.halted_at.entry(index).or_default();
        nodes.insert(node);
        if nodes.len() >= SHOWS_IT
            && let Some(model) = &mut state.model
        {
            model.observe_halting_entry();
        }
    }

    /// Whether an entry is committed that no replica can apply.
    pub(crate) fn stands_still(&self) -> bool {
        let state = self.state();
        state.model.as_ref().is_some_and(Model::stands_still)
    }
}

/// Until it is dropped, a call is on its way.
pub(crate) struct CallGuard<'a>(&'a Rollout);

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.0.state().calls -= 1;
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
    fn an_entry_that_halts_several_halts_every_start() {
        let rollout = Rollout::modelled(&[NEW; 3], 0, &[]);
        rollout.halted_by_itself(0, 17);
        rollout.halted_by_itself(0, 17);
        rollout.halted_by_itself(2, 18);
        assert_eq!(start(&rollout), [Outcome::Serves]);
        assert!(rollout.majority_applies() && !rollout.explains(1));
        rollout.halted_by_itself(2, 17);
        // This node has not halted, so it may be unaware of the commit.
        assert_eq!(start(&rollout), [Outcome::Halts(None), Outcome::Serves]);
        assert!(!rollout.majority_applies() && rollout.explains(1));
    }

    #[test]
    fn a_learner_that_ended_by_itself_need_not_be_promoted() {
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
    fn only_what_was_refused_leaves_the_files_alone() {
        let rollout = Rollout::default();
        rollout.tampered(1);
        assert!(!rollout.has_run_on_disk(1));
        rollout.ran_on_disk(1);
        assert!(rollout.has_run_on_disk(1) && !rollout.has_run_on_disk(0));
        rollout.tampered(1);
        assert!(!rollout.has_run_on_disk(1));
    }

    #[test]
    fn calls_are_counted() {
        let rollout = Rollout::default();
        let (one, two) = (rollout.begin_call(), rollout.begin_call());
        drop(one);
        assert!(rollout.has_open_call());
        drop(two);
        assert!(!rollout.has_open_call());
    }
}
