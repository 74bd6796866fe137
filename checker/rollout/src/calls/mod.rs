//! Predicts the outcomes of a call of the encryption admin API.

mod careless;
mod gate;
mod refusal;

use keyquake_invariants::Invariant;

use self::refusal::CallRefusal;
use crate::apply;
use crate::call::Call;
use crate::careless::{EpochChoice, Mistake};
use crate::case::{Prediction, refused};
use crate::nodes::Nodes;
use crate::outcome::Outcome;
use crate::setup::SidecarPath;
use crate::step::Send;
use crate::world::{Change, Entry, World};

#[derive(Clone, Debug)]
pub(crate) struct CallStep {
    pub call: Call,
    pub at: u16,
    pub leads: bool,
    pub send: Send,
    pub epoch: Option<EpochChoice>,
    pub mistake: Option<Mistake>,
    pub disturbed: bool,
    pub unreachable: Vec<u16>,
}

/// Transient rejections, which are allowed during a fault or a concurrent call.
const TRANSIENT: [&str; 13] = [
    "kms-unavailable",
    "another-change-pending",
    "raced-rotation",
    "writes-not-drained",
    "cutover-unsafe",
    "member-unreachable",
    "capability-not-checked",
    "epoch-behind-registry",
    "epoch-not-registered",
    "writer-not-registered",
    "member-not-registered",
    "rotation-pending",
    "sidecar-missing",
];

impl CallStep {
    pub fn predict(&self, nodes: &Nodes, world: &World) -> Prediction {
        let mut world = world.clone();
        world.fresh = false;
        // During a fault, a node that is down now may have executed the call before it was killed.
        if !nodes.is_up(self.at) && !self.disturbed {
            return unresponsive(&world, "the target node is down");
        }
        if self.call == Call::Resync {
            return self.resync(nodes, &world);
        }
        let tainted = nodes.is_tainted(self.at);
        let refusals = gate::refusals(nodes, &world, self);
        let refusal = refusals
            .iter()
            .find(|refusal| refusal.certain)
            .filter(|_| !tainted);
        let quorum = world.is_majority(|voter| {
            voter == self.at || (nodes.is_up(voter) && !self.unreachable.contains(&voter))
        });
        let mut prediction = match refusal {
            Some(refusal) => Prediction::new(refusal.invariant, refusal.text.clone()),
            None => self.predict_allowed(nodes, &world, quorum || tainted),
        };
        self.add_refusals(&mut prediction, &refusals, &world, quorum);
        if tainted {
            "the target node's state is unknown".clone_into(&mut prediction.because);
            prediction.nothing(Outcome::Any, &world);
            prediction.is_relaxed = true;
        }
        prediction
    }

    fn predict_allowed(&self, nodes: &Nodes, world: &World, quorum: bool) -> Prediction {
        let (invariant, because) = self.why(nodes, world, quorum);
        let mut prediction = Prediction::new(invariant, because);
        for entries in self.effects(nodes, world) {
            let mut next = world.clone();
            let unchanged = entries.is_empty() && !nodes.rotator_up();
            let members = apply::commit(&mut next, nodes, &entries, &self.unreachable);
            self.register(&mut next);
            let commits = quorum || self.disturbed;
            if commits {
                let (next, members) = (next.clone(), members.clone());
                prediction.case(Outcome::Accepted, next, members, unchanged);
            }
            let (same, none) = (next.clone(), members.clone());
            prediction.case(Outcome::Indeterminate, next, members, unchanged);
            // Even without a majority, a node can respond that the change has already been made.
            if !commits && self.is_done(world) {
                prediction.case(Outcome::Accepted, same, none, unchanged);
            }
            // If the call proposes two entries, it may have committed only the first.
            if let [first, _, ..] = entries[..] {
                let mut next = world.clone();
                let members = apply::commit(&mut next, nodes, &[first], &self.unreachable);
                prediction.case(Outcome::Indeterminate, next, members, false);
            }
        }
        prediction.nothing(Outcome::Indeterminate, world);
        prediction
    }

    /// Returns each possible effect of an accepted call, as the list of log entries that it commits.
    fn effects(&self, nodes: &Nodes, world: &World) -> Vec<Vec<Entry>> {
        // A call that needs keys commits nothing before the bootstrap. Only a node whose state is unknown to the model
        // could accept it.
        let needs_keys = !matches!(self.call, Call::Bootstrap | Call::EnableStorageEnvelope);
        if needs_keys && !world.bootstrapped() {
            return vec![Vec::new()];
        }
        let change = match self.call {
            Call::Bootstrap => Change::Bootstrap,
            Call::EnableStorageEnvelope => Change::StorageCutover,
            Call::EnableRaftEnvelope => Change::RaftCutover,
            Call::RotateStorage => return self.rotations(nodes, Change::RotateStorage),
            Call::RotateRaft => return self.rotations(nodes, Change::RotateRaft),
            Call::RewrapDeks | Call::RetireDek | Call::RetireRaftDek => {
                // The entry of a replayed request is uncertain. A replayed rewrap commits a second entry, but a
                // replayed retirement may be a no-op.
                let entry = if self.send.is_earlier() {
                    Entry::possible
                } else {
                    Entry::certain
                };
                return vec![vec![entry(Change::Lifecycle)]];
            }
            Call::RegisterWriter | Call::Resync | Call::Rewrite => return vec![Vec::new()],
        };
        if self.is_done(world) {
            return vec![Vec::new()];
        }
        let mut entries = vec![Entry::certain(change)];
        if change == Change::StorageCutover && !world.bootstrapped() {
            entries.insert(0, Entry::certain(Change::Bootstrap));
        }
        let mut effects = vec![entries];
        // An accepted bootstrap always creates the keys, unless they already existed.
        if self.send.is_earlier() && self.call != Call::Bootstrap {
            // A replayed request changes nothing, unless it is the first of its kind to be accepted.
            effects.push(Vec::new());
        }
        if self.call != Call::Bootstrap && world.bootstrapped() && nodes.rotator_up() {
            for entries in &mut effects {
                entries.push(Entry::possible(Change::RotateRaft));
            }
        }
        effects
    }

    /// Returns whether the call can take effect only once and has already done so.
    fn is_done(&self, world: &World) -> bool {
        match self.call {
            Call::Bootstrap => world.bootstrapped(),
            Call::EnableStorageEnvelope => world.storage_phase(),
            Call::EnableRaftEnvelope => world.raft_phase(),
            _ => false,
        }
    }

    /// Records an epoch that the operator registered with `register-writer`. On the node's next start, a startup guard
    /// compares the local epoch with it.
    fn register(&self, world: &mut World) {
        let (Call::RegisterWriter, Some(epoch)) = (self.call, self.epoch) else {
            return;
        };
        let epoch = epoch.beside(world.registered(self.at).possible);
        let rotated = world.has(Change::RotateStorage);
        if let Some(row) = world.registered.get_mut(usize::from(self.at)) {
            row.possible = row.possible.max(epoch);
            // A key rotation may reset the epochs, so this epoch is a lower bound only if there has been no rotation.
            if !rotated {
                row.certain = row.certain.max(epoch);
            }
        }
    }

    fn rotations(&self, nodes: &Nodes, change: Change) -> Vec<Vec<Entry>> {
        let (certain, possible) = (Entry::certain(change), Entry::possible(change));
        match self.send {
            Send::Once | Send::Twice => vec![vec![certain]],
            // One of the two concurrent requests may have been rejected.
            Send::Concurrent => vec![vec![certain, possible]],
            send if nodes.settled(self.call, send) => vec![Vec::new()],
            Send::Late | Send::Older => vec![vec![possible]],
        }
    }

    fn why(&self, nodes: &Nodes, world: &World, quorum: bool) -> (Invariant, String) {
        if !quorum {
            let because = if self.is_done(world) {
                "no majority is reachable, so the call is rejected or indeterminate, unless the node replies that \
                     the change has already been made"
            } else {
                "no majority is reachable, so the call is rejected or indeterminate"
            };
            return (Invariant::RolGate, because.to_owned());
        }
        if self.call.is_lifecycle() {
            let invariant = if self.call.retires() {
                Invariant::RetRefuse
            } else {
                Invariant::RolCapable
            };
            return (
                invariant,
                format!("every member is reachable and supports {}", self.call),
            );
        }
        let effects = self.effects(nodes, world);
        if effects.iter().all(Vec::is_empty) || self.send != Send::Once {
            let because = format!("repeating {} has no further effect", self.call);
            return (Invariant::RolIdempotent, because);
        }
        let all = "the encryption flag, the KEK and the sidecar path are all set";
        match self.call {
            Call::EnableStorageEnvelope => (
                Invariant::RolCapable,
                "every member is encryption-capable, so storage encryption is enabled".to_owned(),
            ),
            Call::EnableRaftEnvelope => (
                Invariant::RolBarrier,
                "every member is encryption-capable, so log encryption is enabled and blocked writes resume".to_owned(),
            ),
            call => (Invariant::RolGate, format!("{all}, so {call} is accepted")),
        }
    }

    fn add_refusals(
        &self,
        prediction: &mut Prediction,
        refusals: &[CallRefusal],
        world: &World,
        quorum: bool,
    ) {
        let mut names: Vec<&str> = Vec::new();
        // Required rejections come first, because findings report the first outcome as the expected one.
        for certain in [true, false] {
            let refusals = refusals.iter().filter(|refusal| refusal.certain == certain);
            names.extend(refusals.flat_map(|refusal| refusal.names));
        }
        names.extend(["not-leader", "leader-not-verified"]);
        let stormy = self.disturbed || !quorum || !self.unreachable.is_empty();
        if stormy || self.send == Send::Concurrent {
            names.extend(TRANSIENT);
        }
        for (at, name) in names.iter().enumerate() {
            if !names[..at].contains(name) {
                prediction.nothing(refused(name), world);
            }
        }
        if self.send.is_earlier() {
            prediction.nothing(Outcome::Refused(None), world);
        }
        if stormy {
            prediction.nothing(Outcome::Failed, world);
            prediction.nothing(Outcome::Indeterminate, world);
        }
    }

    /// Predicts the outcomes of `resync`, which changes nothing and succeeds on a leader that has keys.
    fn resync(&self, nodes: &Nodes, world: &World) -> Prediction {
        let has_keys = world.files(self.at).sidecar.is_some()
            && nodes.setup(self.at).sidecar == SidecarPath::On;
        let mut prediction = Prediction::new(Invariant::RolGate, "resync is read-only");
        if self.leads {
            prediction.nothing(Outcome::Accepted, world);
        }
        for name in ["not-leader", "leader-not-verified"] {
            prediction.nothing(refused(name), world);
        }
        if !has_keys || nodes.is_tainted(self.at) {
            prediction.nothing(Outcome::Refused(None), world);
        }
        for outcome in [Outcome::Failed, Outcome::Indeterminate] {
            prediction.nothing(outcome, world);
        }
        prediction
    }
}

/// Returns the outcomes of a call to a node that can't respond.
fn unresponsive(world: &World, because: &str) -> Prediction {
    let mut prediction = Prediction::new(Invariant::RolGate, because);
    for outcome in [
        Outcome::Failed,
        Outcome::Refused(None),
        Outcome::Indeterminate,
    ] {
        prediction.nothing(outcome, world);
    }
    prediction
}
