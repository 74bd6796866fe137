//! The outcomes of a change of the membership.

use keyquake_invariants::Invariant;

use crate::apply::{self, Members};
use crate::case::{Forecast, refused};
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

/// The names by which a store refuses a member that is not capable.
const NOT_CAPABLE: [&str; 3] = [
    "member-not-capable",
    "member-unreachable",
    "ErrPeerNotEncryptionCapable",
];
const COLLISION: [&str; 2] = ["node-id-collision", "ErrNodeIDCollision"];

impl MemberStep {
    pub fn forecast(&self, nodes: &Nodes, world: &World) -> Forecast {
        let mut world = world.clone();
        world.fresh = false;
        let quorum = world.is_majority(|voter| nodes.is_up(voter));
        let mut forecast = match self.change {
            MemberChange::AddLearner => self.add(&world, Role::Learner),
            MemberChange::AddVoter => self.add(&world, Role::Voter),
            MemberChange::Promote => self.promote(nodes, &world),
            MemberChange::Remove => self.remove(&world),
            MemberChange::Replace => self.replace(&world),
        };
        for name in ["not-leader", "leader-not-verified"] {
            forecast.nothing(refused(name), &world);
        }
        if self.disturbed || !quorum {
            forecast.nothing(Outcome::Refused(None), &world);
            forecast.nothing(Outcome::Failed, &world);
            forecast.nothing(Outcome::Indeterminate, &world);
        }
        forecast
    }

    /// The world with the newcomer as a member on an empty disk, and the newcomer's own outcomes there.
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
        let mut members = Members::new();
        if let Some(halt) = apply::advance(&mut next, self.node, &self.setup) {
            let mut outcomes = vec![halt.outcome()];
            // A newcomer gets a snapshot, and 5D does not notice the keys in it.
            if self.setup.release == Release::R5D || !halt.certain {
                outcomes.push(Outcome::Serves);
            }
            members.insert(self.node, outcomes);
        } else {
            apply::node_served(&mut next, self.node, &self.setup);
        }
        (next, members)
    }

    fn add(&self, world: &World, role: Role) -> Forecast {
        let mut empty = world.clone();
        if let Some(disk) = empty.disk_mut(self.node) {
            disk.files = Files::default();
        }
        let refusals = guards::start_refusals(&empty, self.node, &self.setup);
        if let Some(refusal) = refusals.certain() {
            let mut forecast = Forecast::new(Invariant::RolRefuse, refusal.text);
            for outcome in [Outcome::Refused(None), Outcome::Failed] {
                forecast.nothing(outcome, world);
            }
            return forecast;
        }
        let mut forecast = self.gated(world);
        if forecast.cases.is_empty() {
            self.taken(&mut forecast, world, role);
        }
        for refusal in &refusals.0 {
            let outcome = Outcome::Refused(refusal.name.map(str::to_owned));
            forecast.nothing(outcome, world);
        }
        forecast
    }

    fn taken(&self, forecast: &mut Forecast, world: &World, role: Role) {
        let (next, members) = self.joined(world, role);
        forecast.case(Outcome::Accepted, next.clone(), members.clone(), false);
        if members.contains_key(&self.node) {
            // The operator waits until the newcomer serves, and sees its end.
            forecast.may(Outcome::Halts(None), next.clone());
        }
        if self.disturbed {
            forecast.case(Outcome::Indeterminate, next, members, false);
        }
        // A newcomer can't be asked which KEK it has: it may be accepted, and must end then.
        if self.setup.kek == KekFile::Foreign {
            forecast.nothing(Outcome::Refused(None), world);
        }
    }

    /// The forecast of a newcomer that must be refused, or an empty one.
    fn gated(&self, world: &World) -> Forecast {
        let refuse = |because: &str, names: &[&str]| {
            let mut forecast = Forecast::new(Invariant::RolMember, because);
            for name in names {
                forecast.nothing(refused(name), world);
            }
            forecast
        };
        let is_incapable = world.any_phase() && !capable(&self.setup, stage(world));
        if self.collides && world.bootstrapped() {
            let because = "its id shares 16 bits with a member's, and keys are in use";
            // The store may check either first.
            return match is_incapable {
                true => refuse(because, &[&COLLISION[..], &NOT_CAPABLE].concat()),
                false => refuse(because, &COLLISION),
            };
        }
        if is_incapable {
            return refuse("a cutover is on, and it is not capable", &NOT_CAPABLE);
        }
        let because = match (world.any_phase(), world.bootstrapped()) {
            (true, _) => "it is capable, and gets its rows before it is a member",
            (false, true) => "no cutover is on",
            (false, false) => "there are no keys",
        };
        Forecast::new(Invariant::RolMember, because)
    }

    fn promote(&self, nodes: &Nodes, world: &World) -> Forecast {
        if world.members.get(&self.node) != Some(&Role::Learner) {
            let mut forecast = Forecast::new(Invariant::RolMember, "it is no learner");
            forecast.nothing(Outcome::Refused(None), world);
            forecast.nothing(Outcome::Failed, world);
            return forecast;
        }
        let up = nodes.is_up(self.node);
        let stage = stage(world);
        let fit = up && capable(&nodes.setup(self.node), stage);
        let gated = world.any_phase() && !fit && !nodes.is_harmed(self.node);
        let mut forecast = Forecast::new(
            Invariant::RolMember,
            match gated {
                true => "a cutover is on, and the learner is not capable or not there",
                false => "the learner may get its vote",
            },
        );
        if !gated {
            let mut next = world.clone();
            next.members.insert(self.node, Role::Voter);
            forecast.may(Outcome::Accepted, next.clone());
            if self.disturbed {
                forecast.may(Outcome::Indeterminate, next);
            }
        }
        // The learner may not have caught up.
        if gated || !up || self.disturbed || nodes.is_harmed(self.node) {
            forecast.nothing(Outcome::Refused(None), world);
        }
        forecast
    }

    fn remove(&self, world: &World) -> Forecast {
        let mut forecast = Forecast::new(Invariant::RolMember, "a member may be taken out");
        let mut next = world.clone();
        next.members.remove(&self.node);
        next.colliding.retain(|node| *node != self.node);
        forecast.may(Outcome::Accepted, next.clone());
        // A leader that removes itself may end before it answers.
        forecast.may(Outcome::Indeterminate, next);
        forecast.nothing(Outcome::Indeterminate, world);
        forecast
    }

    fn replace(&self, world: &World) -> Forecast {
        let mut without = world.clone();
        without.members.remove(&self.node);
        without.colliding.retain(|node| *node != self.node);
        if let Some(disk) = without.disk_mut(self.node) {
            disk.files = Files::default();
            disk.before = None;
        }
        let mut forecast = self.add(&without, Role::Voter);
        for case in &mut forecast.cases {
            case.unchanged = false;
        }
        for world in [world, &without] {
            forecast.may(Outcome::Indeterminate, world.clone());
        }
        forecast
    }
}

/// The first release that knows every phase that is on.
fn stage(world: &World) -> Release {
    if world.raft_phase() {
        Release::R6E
    } else {
        Release::R6D
    }
}
