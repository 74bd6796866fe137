//! The outcomes of a start: a guard refuses it, it halts at an entry, or it serves.

use keyquake_invariants::Invariant;

use crate::apply::{self, Members};
use crate::case::{Case, Forecast};
use crate::guards::{self, StartRefusals};
use crate::nodes::{Nodes, State, full};
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::Setup;
use crate::step::Tamper;
use crate::tamper::tamper;
use crate::world::{Files, World};

/// A start, as the steps `Start` and `Save` have it.
pub(crate) struct Start<'a> {
    pub node: u16,
    pub setup: Setup,
    pub tampers: &'a [Tamper],
    pub was_serving: bool,
    /// Whether the disk is copied first.
    pub saves: bool,
}

impl Start<'_> {
    pub fn forecast(&self, nodes: &Nodes, world: &World) -> Forecast {
        let mut world = world.clone();
        let fresh = std::mem::take(&mut world.fresh) || nodes.rotator_up();
        if self.saves {
            save(&mut world, self.node, fresh);
        }
        tamper(&mut world, self.node, self.tampers);
        if let Some(applied) = nodes.get(self.node).and_then(|node| node.resumed_at) {
            world.resume(self.node, applied);
        }
        if let Some(because) = self.why_unpredictable(nodes, &world) {
            return self.unconstrained(world, because);
        }
        let refusals = guards::start_refusals(&world, self.node, &self.setup);
        let mut forecast = match refusals.certain() {
            Some(refusal) => Forecast::new(refusal_invariant(&world, &self.setup), refusal.text),
            None => self.after_the_guards(nodes, &world),
        };
        add_refusals(&mut forecast, &refusals, &world);
        forecast
    }

    /// Why no outcome of this start can be predicted, if so.
    fn why_unpredictable(&self, nodes: &Nodes, world: &World) -> Option<&'static str> {
        if nodes.is_harmed(self.node) {
            return Some("what came of the node before was no outcome that may come");
        }
        if !world.members.contains_key(&self.node) {
            return Some("the node is not a member");
        }
        let files = world.files(self.node);
        if files.unknown {
            return Some("what is on the disk is unknown");
        }
        if files.applied > 0 && files.sidecar.is_none() && self.setup.release == Release::R6B {
            return Some("the keys in use are not on its disk, and the release has no guards");
        }
        let tampered = self.tampers.iter().any(|what| *what != Tamper::Undone);
        if tampered && self.setup.release < Release::R6C && world.bootstrapped() {
            return Some("the files were tampered with, and the release has no guards");
        }
        if self.tampers.contains(&Tamper::DataOlder) {
            let refused = guards::start_refusals(world, self.node, &self.setup);
            if refused.certain().is_none() {
                return Some("the disk forgets what the node acknowledged, and nothing shows it");
            }
        }
        None
    }

    /// Any outcome is allowed, and what is on the disk is unknown afterwards.
    fn unconstrained(&self, mut world: World, because: &str) -> Forecast {
        if let Some(disk) = world.disk_mut(self.node) {
            disk.files = Files {
                unknown: true,
                ..Files::default()
            };
        }
        let mut forecast = Forecast::new(Invariant::RolRestart, because);
        forecast.may(Outcome::Any, world);
        forecast
    }

    fn after_the_guards(&self, nodes: &Nodes, world: &World) -> Forecast {
        if world.bootstrapped() && unsafe_roll(world, &self.setup) {
            return self.downgraded(world);
        }
        let mut next = world.clone();
        let halt = apply::advance(&mut next, self.node, &self.setup);
        let quorum = world.is_majority(|voter| {
            voter == self.node || (nodes.is_up(voter) && !nodes.is_harmed(voter))
        });
        let mut forecast = match halt {
            Some(halt) => {
                let because = "it can't apply what is committed, and halts there, at every start";
                let mut forecast = Forecast::new(Invariant::RolHalt, because);
                let mut halted = next.clone();
                apply::take_epoch(&mut halted, self.node);
                forecast.may(halt.outcome(), halted);
                // A snapshot brings 5D past entries that it does not know.
                if self.setup.release == Release::R5D || !halt.certain {
                    forecast.may(Outcome::Serves, self.passed(&next));
                } else if world.stands_still()
                    && nodes
                        .get(self.node)
                        .is_some_and(|node| node.state != State::Halted)
                {
                    // Every node that knows of the commit has halted, so none may be left to report it.
                    forecast.may(Outcome::Serves, world.clone());
                }
                forecast
            }
            None => self.serves(nodes, world),
        };
        if !quorum {
            "no majority is up: it may come to no entry, and find no leader"
                .clone_into(&mut forecast.because);
            for outcome in [Outcome::Serves, Outcome::Indeterminate, Outcome::Failed] {
                if !forecast.cases.iter().any(|case| case.outcome == outcome) {
                    forecast.may(outcome, world.clone());
                }
            }
        }
        forecast
    }

    fn serves(&self, nodes: &Nodes, world: &World) -> Forecast {
        let mut next = world.clone();
        apply::node_served(&mut next, self.node, &self.setup);
        if let Some(disk) = next.disk_mut(self.node) {
            disk.before = None;
        }
        let (invariant, because) = self.why_it_serves(nodes);
        let mut forecast = Forecast::new(invariant, because);
        forecast.may(Outcome::Serves, next.clone());
        if world.bootstrapped() && !apply::applies_everything(world, &self.setup) {
            forecast.may(apply::halt_past_entry(&self.setup).outcome(), next);
        }
        forecast
    }

    fn why_it_serves(&self, nodes: &Nodes) -> (Invariant, &'static str) {
        let node = nodes.get(self.node);
        match node.map(|node| node.state) {
            Some(State::Halted) => (
                Invariant::RolRecover,
                "what it halted at it can apply now: it replays and catches up",
            ),
            Some(State::Refused) if node.is_some_and(|node| node.refusal_was_due) => (
                Invariant::RolRefuse,
                "no guard's trigger holds any more, and a refused start leaves no trace",
            ),
            Some(State::Refused) => (
                Invariant::RolRestart,
                "no guard's trigger held at the start that was refused, nor holds one now: whatever moment it ended at, it starts, catches up and serves",
            ),
            _ if !self.was_serving => (Invariant::RolRecover, "it can apply all that is committed"),
            _ => (
                Invariant::RolRestart,
                "no guard's trigger holds: it starts, catches up and serves",
            ),
        }
    }

    /// A release without the guards, or without the phase, on a disk that is cut over.
    fn downgraded(&self, world: &World) -> Forecast {
        let because = "a known-unsafe downgrade: values or entries are encrypted that this process can't read; whatever comes of it has to be reported";
        let mut forecast = self.unconstrained(world.clone(), because);
        forecast.invariant = Invariant::RolDowngrade;
        forecast
    }

    /// The world after a snapshot has brought the process past entries that it can't apply; its sidecar lacks them.
    fn passed(&self, world: &World) -> World {
        let mut next = world.clone();
        let all = next.log.len();
        if let Some(disk) = next.disk_mut(self.node) {
            disk.files.applied = all;
        }
        next
    }
}

/// Whether a process with this setup can't read values or entries on its disk.
pub(crate) fn unsafe_roll(world: &World, setup: &Setup) -> bool {
    guards::lacks_phase(world, setup.release) || (world.any_phase() && !full(setup))
}

/// The invariant that is broken if the start is not refused.
fn refusal_invariant(world: &World, setup: &Setup) -> Invariant {
    if world.any_phase() && !setup.enabled {
        Invariant::RolDowngrade
    } else {
        Invariant::RolRefuse
    }
}

fn add_refusals(forecast: &mut Forecast, refusals: &StartRefusals, world: &World) {
    let mut cases: Vec<Case> = Vec::new();
    for refusal in &refusals.0 {
        let outcome = Outcome::Refused(refusal.name.map(str::to_owned));
        if !cases.iter().any(|case| case.outcome == outcome) {
            cases.push(Case {
                outcome,
                members: Members::new(),
                unchanged: true,
                next: world.clone(),
            });
        }
    }
    // The refusal that is certain comes first.
    let first = refusals
        .certain()
        .map(|refusal| refusal.name.map(str::to_owned));
    if let Some(name) = first {
        cases.sort_by_key(|case| case.outcome != Outcome::Refused(name.clone()));
    }
    forecast.cases.extend(cases);
}

/// Keeps a copy of the node's disk; the newest entry may be missing in one that is `fresh`.
pub(crate) fn save(world: &mut World, node: u16, fresh: bool) {
    let Some(disk) = world.disk_mut(node) else {
        return;
    };
    let mut copy = disk.files.clone();
    if let Some(sidecar) = &mut copy.sidecar {
        sidecar.lags |= fresh;
    }
    disk.saved = Some(copy);
}
