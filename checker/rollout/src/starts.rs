//! Predicts whether a starting node is rejected by a guard, halts at an entry, or serves.

use keyquake_invariants::Invariant;

use crate::apply::{self, Members};
use crate::case::{Case, Prediction};
use crate::guards::{self, StartRefusals};
use crate::nodes::{Nodes, State, full};
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::Setup;
use crate::step::Tamper;
use crate::tamper::tamper;
use crate::world::{Files, World};

/// The start of a node in a `Start` or `Save` step.
pub(crate) struct Start<'a> {
    pub node: u16,
    pub setup: Setup,
    pub tampers: &'a [Tamper],
    pub was_serving: bool,
    /// Whether the disk is copied first.
    pub saves: bool,
}

impl Start<'_> {
    pub fn predict(&self, nodes: &Nodes, world: &World) -> Prediction {
        let mut world = world.clone();
        let fresh = std::mem::take(&mut world.fresh) || nodes.rotator_up();
        if self.saves {
            save(&mut world, self.node, fresh);
        }
        tamper(&mut world, self.node, self.tampers);
        if let Some(applied) = nodes.get(self.node).and_then(|node| node.resumed_at) {
            world.resume(self.node, applied);
        }
        if let Some(because) = self.why_unpredictable(&world) {
            return self.unconstrained(world, because);
        }
        let refusals = guards::start_refusals(&world, self.node, &self.setup);
        let mut prediction = match refusals.certain() {
            Some(refusal) => Prediction::new(refusal_invariant(&world, &self.setup), refusal.text),
            None => self.after_the_guards(nodes, &world),
        };
        add_refusals(&mut prediction, &refusals, &world);
        if nodes.is_tainted(self.node) {
            self.relax(&mut prediction, nodes, &world);
        }
        prediction
    }

    /// Allows for the unknown state of a tainted node. It need not fail where the rules require that, and may do so with
    /// any error. No state justifies a failure where they require none.
    fn relax(&self, prediction: &mut Prediction, nodes: &Nodes, world: &World) {
        prediction.because += "; the node had an unexpected outcome earlier";
        let mut outcomes = prediction.cases.iter().map(|case| &case.outcome);
        if outcomes.any(|outcome| outcome.allows(&Outcome::Serves)) {
            return;
        }
        prediction.is_relaxed = true;
        prediction.may(Outcome::Refused(None), world.clone());
        prediction.may(Outcome::Halts(None), world.clone());
        prediction.cases.extend(self.serves(nodes, world).cases);
    }

    /// Returns the reason why the outcome of this start can't be predicted, or `None` if it can.
    fn why_unpredictable(&self, world: &World) -> Option<&'static str> {
        if !world.members.contains_key(&self.node) {
            return Some("the node is not a member");
        }
        let files = world.files(self.node);
        if files.unknown {
            return Some("the contents of the disk are unknown");
        }
        if files.applied > 0 && files.sidecar.is_none() && self.setup.release == Release::R6B {
            return Some(
                "the active keys are not on the node's disk, and the release has no startup guards",
            );
        }
        let tampered = self.tampers.iter().any(|what| *what != Tamper::Undone);
        if tampered && self.setup.release < Release::R6C && world.bootstrapped() {
            return Some("the files were tampered with, and the release has no startup guards");
        }
        if self.tampers.contains(&Tamper::DataOlder) {
            let refused = guards::start_refusals(world, self.node, &self.setup);
            if refused.certain().is_none() {
                return Some(
                    "the disk has lost acknowledged writes, and no startup guard can detect that",
                );
            }
        }
        None
    }

    /// Returns a prediction that allows any outcome and marks the contents of the disk as unknown.
    fn unconstrained(&self, mut world: World, because: &str) -> Prediction {
        if let Some(disk) = world.disk_mut(self.node) {
            disk.files = Files {
                unknown: true,
                ..Files::default()
            };
        }
        let mut prediction = Prediction::new(Invariant::RolRestart, because);
        prediction.may(Outcome::Any, world);
        prediction
    }

    fn after_the_guards(&self, nodes: &Nodes, world: &World) -> Prediction {
        if world.bootstrapped() && unsafe_roll(world, &self.setup) {
            return self.downgraded(world);
        }
        let mut next = world.clone();
        let halt = apply::advance(&mut next, self.node, &self.setup);
        let quorum = world.is_majority(|voter| {
            voter == self.node || (nodes.is_up(voter) && !nodes.is_tainted(voter))
        });
        let mut prediction = match halt {
            Some(halt) => {
                let because =
                    "the node can't apply a committed entry, so it halts there on every start";
                let mut prediction = Prediction::new(Invariant::RolHalt, because);
                let mut halted = next.clone();
                apply::take_epoch(&mut halted, self.node);
                prediction.may(halt.outcome(), halted);
                // A snapshot lets release 5D skip entries that it doesn't recognize.
                if self.setup.release == Release::R5D || !halt.certain {
                    prediction.may(Outcome::Serves, self.passed(&next));
                } else if world.is_stalled()
                    && nodes
                        .get(self.node)
                        .is_some_and(|node| node.state != State::Halted)
                {
                    // Every node that knows that the entry is committed has halted, so this node may never try to apply
                    // it.
                    prediction.may(Outcome::Serves, world.clone());
                }
                prediction
            }
            None => self.serves(nodes, world),
        };
        if !quorum {
            "no majority is running, so the node may not receive any entries or find a leader"
                .clone_into(&mut prediction.because);
            for outcome in [Outcome::Serves, Outcome::Indeterminate, Outcome::Failed] {
                if !prediction.cases.iter().any(|case| case.outcome == outcome) {
                    prediction.may(outcome, world.clone());
                }
            }
        }
        prediction
    }

    fn serves(&self, nodes: &Nodes, world: &World) -> Prediction {
        let mut next = world.clone();
        apply::node_served(&mut next, self.node, &self.setup);
        if let Some(disk) = next.disk_mut(self.node) {
            disk.before = None;
        }
        let (invariant, because) = self.why_it_serves(nodes);
        let mut prediction = Prediction::new(invariant, because);
        prediction.may(Outcome::Serves, next.clone());
        if world.bootstrapped() && !apply::applies_everything(world, &self.setup) {
            prediction.may(apply::halt_past_entry(&self.setup).outcome(), next);
        }
        prediction
    }

    fn why_it_serves(&self, nodes: &Nodes) -> (Invariant, &'static str) {
        let node = nodes.get(self.node);
        match node.map(|node| node.state) {
            Some(State::Halted) => (
                Invariant::RolRecover,
                "the node can now apply the entry that it halted at, so it replays the log and catches up",
            ),
            Some(State::Refused) if node.is_some_and(|node| node.guard_applied) => (
                Invariant::RolRefuse,
                "no startup guard applies anymore, and refusing to start has no side effects",
            ),
            Some(State::Refused) => (
                Invariant::RolRestart,
                "no startup guard applies now, nor did one apply when the last start failed, so the node starts, \
                 catches up and serves requests, no matter at what point it was stopped",
            ),
            _ if !self.was_serving => (
                Invariant::RolRecover,
                "the node can apply all committed entries",
            ),
            _ => (
                Invariant::RolRestart,
                "no startup guard applies, so the node starts, catches up and serves requests",
            ),
        }
    }

    /// Predicts the outcome of starting an old release on a disk that is already encrypted. The release lacks either
    /// the startup guards or support for the enabled encryption phase.
    fn downgraded(&self, world: &World) -> Prediction {
        let because = "this downgrade is known to be unsafe: the process can't read the encrypted values or \
                       entries, so any outcome is allowed and is only reported";
        let mut prediction = self.unconstrained(world.clone(), because);
        prediction.invariant = Invariant::RolDowngrade;
        prediction
    }

    /// Returns the cluster state after the process has installed a snapshot and thereby skipped entries that it can't
    /// apply. Those entries are missing from its sidecar.
    fn passed(&self, world: &World) -> World {
        let mut next = world.clone();
        let all = next.log.len();
        if let Some(disk) = next.disk_mut(self.node) {
            disk.files.applied = all;
        }
        next
    }
}

/// Returns whether a process with this setup is unable to read the values or entries on its disk.
pub(crate) fn unsafe_roll(world: &World, setup: &Setup) -> bool {
    guards::is_missing_phase(world, setup.release) || (world.any_phase() && !full(setup))
}

/// Returns the invariant that is violated if the node starts when it should have refused.
fn refusal_invariant(world: &World, setup: &Setup) -> Invariant {
    if world.any_phase() && !setup.enabled {
        Invariant::RolDowngrade
    } else {
        Invariant::RolRefuse
    }
}

fn add_refusals(prediction: &mut Prediction, refusals: &StartRefusals, world: &World) {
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
    // The required refusal comes first, because findings report the first outcome as the expected one.
    let first = refusals
        .certain()
        .map(|refusal| refusal.name.map(str::to_owned));
    if let Some(name) = first {
        cases.sort_by_key(|case| case.outcome != Outcome::Refused(name.clone()));
    }
    prediction.cases.extend(cases);
}

/// Saves a copy of the node's disk. If `fresh` is set, the newest entry may be missing from the copy.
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
