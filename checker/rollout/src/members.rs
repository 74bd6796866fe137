//! Predicts the outcomes of a membership change.

use keyquake_invariants::Invariant;

use crate::apply::{self, Members};
use crate::case::{Prediction, refused};
use crate::guards;
use crate::nodes::{Nodes, capable};
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::{KekFile, Setup};
use crate::step::MemberChange;
use crate::world::{Files, Role, World};

#[derive(Clone, Debug)]
pub(crate) struct MemberStep {
    pub change: MemberChange,
    pub node: u16,
    pub setup: Setup,
    pub collides: bool,
    pub disturbed: bool,
}

/// The error names with which a store rejects a member that is not encryption-capable.
const NOT_CAPABLE: [&str; 3] = [
    "member-not-capable",
    "member-unreachable",
    "ErrPeerNotEncryptionCapable",
];
const COLLISION: [&str; 2] = ["node-id-collision", "ErrNodeIDCollision"];

impl MemberStep {
    pub fn predict(&self, nodes: &Nodes, world: &World) -> Prediction {
        let mut world = world.clone();
        world.fresh = false;
        let quorum = world.is_majority(|voter| nodes.is_up(voter));
        let mut prediction = match self.change {
            MemberChange::AddLearner => self.add(&world, Role::Learner),
            MemberChange::AddVoter => self.add(&world, Role::Voter),
            MemberChange::Promote => self.promote(nodes, &world),
            MemberChange::Remove => self.remove(&world),
            MemberChange::Replace => self.replace(&world),
        };
        for name in ["not-leader", "leader-not-verified"] {
            prediction.nothing(refused(name), &world);
        }
        if self.disturbed || !quorum {
            prediction.nothing(Outcome::Refused(None), &world);
            prediction.nothing(Outcome::Failed, &world);
            prediction.nothing(Outcome::Indeterminate, &world);
        }
        prediction
    }

    /// Returns the world after the node has joined with an empty disk, and the allowed outcomes of that node.
    fn joined(&self, world: &World, role: Role) -> (World, Members) {
        let mut next = world.clone();
        next.members.insert(self.node, role);
        if let Some(disk) = next.disk_mut(self.node) {
            disk.files = Files::default();
            disk.before = None;
        }
        next.colliding.retain(|node| *node != self.node);
        if self.collides {
            next.colliding.push(self.node);
        }
        // Apply the log to a copy, because `node_served` treats a node that already has keys as restarted.
        let mut halted = next.clone();
        let Some(halt) = apply::advance(&mut halted, self.node, &self.setup) else {
            apply::node_served(&mut next, self.node, &self.setup);
            return (next, Members::new());
        };
        let mut outcomes = vec![halt.outcome()];
        // A node on release 5D may serve instead of halting, because it catches up from a snapshot and ignores the keys
        // in it.
        if self.setup.release == Release::R5D || !halt.certain {
            outcomes.push(Outcome::Serves);
        }
        (halted, Members::from([(self.node, outcomes)]))
    }

    fn add(&self, world: &World, role: Role) -> Prediction {
        let mut empty = world.clone();
        if let Some(disk) = empty.disk_mut(self.node) {
            disk.files = Files::default();
        }
        let refusals = guards::start_refusals(&empty, self.node, &self.setup);
        if let Some(refusal) = refusals.certain() {
            let mut prediction = Prediction::new(Invariant::RolRefuse, refusal.text);
            for outcome in [Outcome::Refused(None), Outcome::Failed] {
                prediction.nothing(outcome, world);
            }
            return prediction;
        }
        let mut prediction = self.gated(world);
        if prediction.cases.is_empty() {
            self.taken(&mut prediction, world, role);
        }
        for refusal in &refusals.0 {
            let outcome = Outcome::Refused(refusal.name.map(str::to_owned));
            prediction.nothing(outcome, world);
        }
        prediction
    }

    fn taken(&self, prediction: &mut Prediction, world: &World, role: Role) {
        let (next, members) = self.joined(world, role);
        prediction.case(Outcome::Accepted, next.clone(), members.clone(), false);
        if members.contains_key(&self.node) {
            // The operator waits for the joining node to become ready, so a halt of that node can also be the outcome
            // of the step itself.
            prediction.may(Outcome::Halts(None), next.clone());
        }
        if self.disturbed {
            prediction.case(Outcome::Indeterminate, next, members, false);
        }
        // A node with another cluster's KEK may be rejected. This is not required, because the store can't query a
        // joining node's KEK. If the node is accepted, it must halt.
        if self.setup.kek == KekFile::Foreign {
            prediction.nothing(Outcome::Refused(None), world);
        }
    }

    /// Returns the rejections of a node that must not join. The result has no cases if the node may join.
    fn gated(&self, world: &World) -> Prediction {
        let refuse = |because: &str, names: &[&str]| {
            let mut prediction = Prediction::new(Invariant::RolMember, because);
            for name in names {
                prediction.nothing(refused(name), world);
            }
            prediction
        };
        let is_incapable = world.any_phase() && !capable(&self.setup, stage(world));
        if self.collides && world.bootstrapped() {
            let because = "the node has the same 16-bit ID as a member, and keys are in use";
            // The store may check either condition first.
            return if is_incapable {
                refuse(because, &[&COLLISION[..], &NOT_CAPABLE].concat())
            } else {
                refuse(because, &COLLISION)
            };
        }
        if is_incapable {
            return refuse(
                "an encryption phase is enabled, but the node is not encryption-capable",
                &NOT_CAPABLE,
            );
        }
        let because = match (world.any_phase(), world.bootstrapped()) {
            (true, _) => "the node is encryption-capable and is registered before it joins",
            (false, true) => "neither storage nor Raft log encryption is enabled",
            (false, false) => "no keys exist yet",
        };
        Prediction::new(Invariant::RolMember, because)
    }

    fn promote(&self, nodes: &Nodes, world: &World) -> Prediction {
        if world.members.get(&self.node) != Some(&Role::Learner) {
            let mut prediction = Prediction::new(Invariant::RolMember, "the node is not a learner");
            prediction.nothing(Outcome::Refused(None), world);
            prediction.nothing(Outcome::Failed, world);
            return prediction;
        }
        let up = nodes.is_up(self.node);
        let stage = stage(world);
        let fit = up && capable(&nodes.setup(self.node), stage);
        let gated = world.any_phase() && !fit && !nodes.is_tainted(self.node);
        let mut prediction = Prediction::new(
            Invariant::RolMember,
            if gated {
                "an encryption phase is enabled, but the learner is down or not encryption-capable"
            } else {
                "promoting the learner is allowed"
            },
        );
        if !gated {
            let mut next = world.clone();
            next.members.insert(self.node, Role::Voter);
            prediction.may(Outcome::Accepted, next.clone());
            if self.disturbed {
                prediction.may(Outcome::Indeterminate, next);
            }
        }
        // The store may also reject the promotion of a learner that has not caught up.
        if gated || !up || self.disturbed || nodes.is_tainted(self.node) {
            prediction.nothing(Outcome::Refused(None), world);
        }
        prediction
    }

    fn remove(&self, world: &World) -> Prediction {
        let mut prediction = Prediction::new(Invariant::RolMember, "removing a member is allowed");
        let mut next = world.clone();
        next.members.remove(&self.node);
        next.colliding.retain(|node| *node != self.node);
        prediction.may(Outcome::Accepted, next.clone());
        // A leader that removes itself may exit before it responds.
        prediction.may(Outcome::Indeterminate, next);
        prediction.nothing(Outcome::Indeterminate, world);
        prediction
    }

    fn replace(&self, world: &World) -> Prediction {
        let mut without = world.clone();
        without.members.remove(&self.node);
        without.colliding.retain(|node| *node != self.node);
        if let Some(disk) = without.disk_mut(self.node) {
            disk.files = Files::default();
            disk.before = None;
        }
        let mut prediction = self.add(&without, Role::Voter);
        for case in &mut prediction.cases {
            case.unchanged = false;
        }
        for world in [world, &without] {
            prediction.may(Outcome::Indeterminate, world.clone());
        }
        prediction
    }
}

/// Returns the first release that supports every enabled encryption phase.
fn stage(world: &World) -> Release {
    if world.raft_phase() {
        Release::R6E
    } else {
        Release::R6D
    }
}
