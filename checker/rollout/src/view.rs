//! Read-only queries of the model.

use crate::call::Call;
use crate::careless::EpochChoice;
use crate::model::Model;
use crate::nodes::State;
use crate::release::Release;
use crate::setup::Setup;
use crate::starts::unsafe_roll;
use crate::step::{MemberChange, Step, Tamper};
use crate::tamper::tamper;
use crate::world::{Role, World};
use crate::{apply, guards};

impl Model {
    /// Returns whether a majority of the voters is running and can apply all committed entries. Without such a
    /// majority, failed writes are an expected outage.
    pub fn majority_applies(&self) -> bool {
        self.worlds.iter().all(|world| {
            world.is_majority(|voter| self.nodes.is_up(voter) && !self.nodes.is_tainted(voter))
        })
    }

    /// Returns whether the cluster has lost its majority because the rollout rules require nodes to halt or to refuse
    /// to start.
    ///
    /// Nodes that a fault killed or that violated the rules are treated as running. An entry that halts every
    /// replica is not an expected outage.
    pub fn outage_by_design(&self) -> bool {
        if self.is_stalled() {
            return false;
        }
        let able = |voter: u16| {
            let state = self.nodes.get(voter).map(|node| node.state);
            matches!(state, Some(State::Up | State::Down)) || self.nodes.is_tainted(voter)
        };
        !self.worlds.iter().all(|world| world.is_majority(able))
    }

    /// Returns whether the cluster is permanently stalled by a committed entry that no replica can apply.
    pub fn is_stalled(&self) -> bool {
        self.worlds.iter().all(World::is_stalled)
    }

    /// Returns whether a node's process is allowed to halt at any time. This is the case if an entry that the process
    /// can't apply is already committed or could be committed at any moment.
    pub fn may_halt(&self, node: u16) -> bool {
        let may_end = |world: &World| {
            let mut world = world.clone();
            apply::settle(&mut world, &self.nodes).contains_key(&node)
        };
        self.worlds.iter().any(may_end)
    }

    /// Returns the setup of a node's last start, or `None` if there is no such node.
    pub fn setup(&self, node: u16) -> Option<Setup> {
        self.nodes.get(node).map(|node| node.setup)
    }

    /// Returns whether a node's process is running, according to the observations so far.
    pub fn is_up(&self, node: u16) -> bool {
        self.nodes.is_up(node)
    }

    /// Returns whether the node has behaved in a way that leaves its state unknown.
    pub fn is_tainted(&self, node: u16) -> bool {
        self.nodes.is_tainted(node)
    }

    /// Returns the indexes of the members in the first possible cluster state, in ascending order.
    pub fn members(&self) -> Vec<u16> {
        self.worlds[0].members.keys().copied().collect()
    }

    pub fn voters(&self) -> Vec<u16> {
        self.worlds[0].voters().collect()
    }

    pub fn learners(&self) -> Vec<u16> {
        let members = self.worlds[0].members.iter();
        let learner = |(node, role): (&u16, &Role)| (*role == Role::Learner).then_some(*node);
        members.filter_map(learner).collect()
    }

    /// Returns whether keys exist in every possible cluster state.
    pub fn is_bootstrapped(&self) -> bool {
        self.worlds.iter().all(World::bootstrapped)
    }

    /// Returns whether keys exist in any possible cluster state. The states can differ if the response to a bootstrap
    /// was lost.
    pub fn may_be_bootstrapped(&self) -> bool {
        self.worlds.iter().any(World::bootstrapped)
    }

    /// Returns whether storage encryption is enabled in every possible cluster state.
    pub fn storage_cutover(&self) -> bool {
        self.worlds.iter().all(World::storage_phase)
    }

    /// Returns whether Raft log encryption is enabled in every possible cluster state.
    pub fn raft_cutover(&self) -> bool {
        self.worlds.iter().all(World::raft_phase)
    }

    /// If a step would destroy the cluster, its data or a node even on a correct store, returns the reason. Returns
    /// `None` if the step is safe. A destructive step runs only if a plan lists it explicitly.
    pub fn destroys(&self, step: &Step) -> Option<String> {
        let why = match step {
            Step::Start {
                node,
                setup,
                tampers,
                ..
            } => self.start_destroys(*node, setup, tampers)?,
            Step::Call {
                call: Call::RegisterWriter,
                epoch: Some(epoch),
                ..
            } if *epoch != EpochChoice::LOWER && !epoch.is_too_wide() && self.is_bootstrapped() => {
                "after this epoch is registered, the node can't restart until its local epoch exceeds it"
            }
            Step::Member {
                change: MemberChange::Remove | MemberChange::Replace,
                node,
                ..
            } if !self.majority_without(*node) => {
                "the remaining running voters are not a majority, so the change never completes"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }

    fn start_destroys(&self, node: u16, setup: &Setup, tampers: &[Tamper]) -> Option<&'static str> {
        let any = |test: &dyn Fn(&World) -> bool| self.worlds.iter().any(test);
        if tampers.contains(&Tamper::DataWiped) {
            return Some(
                "a voter that has lost its persisted vote and its log violates Raft's assumptions",
            );
        }
        if tampers.contains(&Tamper::DataCloned) {
            return Some(
                "two members with the same disk encrypt with the same keys, IDs and epochs",
            );
        }
        let unrefused = |world: &World| {
            let mut world = world.clone();
            tamper(&mut world, node, tampers);
            guards::start_refusals(&world, node, setup)
                .certain()
                .is_none()
        };
        if tampers.contains(&Tamper::DataOlder) && any(&unrefused) {
            return Some("a voter that has lost acknowledged entries violates Raft's assumptions");
        }
        let tampered = tampers.iter().any(|what| *what != Tamper::Undone);
        if tampered && setup.release < Release::R6C && any(&|world| world.bootstrapped()) {
            return Some("a release without startup guards would start on tampered files");
        }
        if any(&|world| unsafe_roll(world, setup) && unrefused(world)) {
            return Some(
                "this downgrade is known to be unsafe: the node can't read the encrypted data on its disk",
            );
        }
        None
    }

    /// Returns whether a majority of the voters other than `node` is running.
    pub(crate) fn majority_without(&self, node: u16) -> bool {
        self.worlds.iter().all(|world| {
            let mut rest = world.clone();
            rest.members.remove(&node);
            rest.voters().next().is_some() && rest.is_majority(|voter| self.nodes.is_up(voter))
        })
    }
}
