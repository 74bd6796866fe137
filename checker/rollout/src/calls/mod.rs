//! The outcomes of a call of the encryption administration.

mod careless;
mod gate;
mod refusal;

use keyquake_invariants::Invariant;

use self::refusal::CallRefusal;
use crate::apply;
use crate::call::Call;
use crate::careless::{EpochChoice, Mistake};
use crate::case::{Forecast, refused};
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

/// Refusals of a call during a fault or another call.
const PASSING: [&str; 12] = [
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
    pub fn forecast(&self, nodes: &Nodes, world: &World) -> Forecast {
        let mut world = world.clone();
        world.fresh = false;
        // A node that a fault has ended meanwhile may have carried the call out before.
        if !nodes.is_up(self.at) && !self.disturbed {
            return unanswered(&world, "the node that is called is not up");
        }
        if self.call == Call::Resync {
            return self.resync(nodes, &world);
        }
        let harmed = nodes.is_harmed(self.at);
        let refusals = gate::refusals(nodes, &world, self);
        let refusal = refusals
            .iter()
            .find(|refusal| refusal.certain)
            .filter(|_| !harmed);
        let quorum = world.is_majority(|voter| {
            voter == self.at || (nodes.is_up(voter) && !self.unreachable.contains(&voter))
        });
        let mut forecast = match refusal {
            Some(refusal) => Forecast::new(refusal.invariant, refusal.text.clone()),
            None => self.not_barred(nodes, &world, quorum || harmed),
        };
        self.add_refusals(&mut forecast, &refusals, &world, quorum);
        if harmed {
            "the node that is called is beyond saying".clone_into(&mut forecast.because);
            forecast.nothing(Outcome::Any, &world);
        }
        forecast
    }

    fn not_barred(&self, nodes: &Nodes, world: &World, quorum: bool) -> Forecast {
        let (invariant, because) = self.why(nodes, world, quorum);
        let mut forecast = Forecast::new(invariant, because);
        for entries in self.effects(nodes, world) {
            let mut next = world.clone();
            let unchanged = entries.is_empty() && !nodes.rotator_up();
            let members = apply::commit(&mut next, nodes, &entries, &self.unreachable);
            self.register(&mut next);
            let commits = quorum || self.disturbed;
            if commits {
                let (next, members) = (next.clone(), members.clone());
                forecast.case(Outcome::Accepted, next, members, unchanged);
            }
            let (same, none) = (next.clone(), members.clone());
            forecast.case(Outcome::Indeterminate, next, members, unchanged);
            // Without a majority a node can still answer that the change was made before.
            if !commits && self.is_done(world) {
                forecast.case(Outcome::Accepted, same, none, unchanged);
            }
            // Of two entries only the first may have been committed.
            if let [first, _, ..] = entries[..] {
                let mut next = world.clone();
                let members = apply::commit(&mut next, nodes, &[first], &self.unreachable);
                forecast.case(Outcome::Indeterminate, next, members, false);
            }
        }
        forecast.nothing(Outcome::Indeterminate, world);
        forecast
    }

    /// The entries that an accepted call may have committed: one of these lists.
    fn effects(&self, nodes: &Nodes, world: &World) -> Vec<Vec<Entry>> {
        // Without keys, only a node in an unknown state accepts a call that needs them.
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
            Call::RegisterWriter | Call::Resync => return vec![Vec::new()],
        };
        if self.is_done(world) {
            return vec![Vec::new()];
        }
        let mut entries = vec![Entry::certain(change)];
        if change == Change::StorageCutover && !world.bootstrapped() {
            entries.insert(0, Entry::certain(Change::Bootstrap));
        }
        let mut effects = vec![entries];
        // An accepted bootstrap has made the keys, unless they existed.
        if self.send.is_earlier() && self.call != Call::Bootstrap {
            // A late request is the first of its kind that is accepted, or changes nothing.
            effects.push(Vec::new());
        }
        if self.call != Call::Bootstrap && world.bootstrapped() && nodes.rotator_up() {
            for entries in &mut effects {
                entries.push(Entry::possible(Change::RotateRaft));
            }
        }
        effects
    }

    /// Whether the call can only take effect once, and has.
    fn is_done(&self, world: &World) -> bool {
        match self.call {
            Call::Bootstrap => world.bootstrapped(),
            Call::EnableStorageEnvelope => world.storage_phase(),
            Call::EnableRaftEnvelope => world.raft_phase(),
            Call::RotateStorage | Call::RotateRaft | Call::RegisterWriter | Call::Resync => false,
        }
    }

    /// Notes an epoch that was registered by hand: the next start is compared with it.
    fn register(&self, world: &mut World) {
        let (Call::RegisterWriter, Some(epoch)) = (self.call, self.epoch) else {
            return;
        };
        let epoch = epoch.beside(world.registered(self.at).possible);
        let rotated = world.has(Change::RotateStorage);
        if let Some(row) = world.registered.get_mut(usize::from(self.at)) {
            row.possible = row.possible.max(epoch);
            // A rotation may begin epochs anew, so they only count starts before the first.
            if !rotated {
                row.certain = row.certain.max(epoch);
            }
        }
    }

    fn rotations(&self, nodes: &Nodes, change: Change) -> Vec<Vec<Entry>> {
        let (certain, possible) = (Entry::certain(change), Entry::possible(change));
        match self.send {
            Send::Once | Send::Twice => vec![vec![certain]],
            // One of the two concurrent requests may have been refused.
            Send::Concurrent => vec![vec![certain, possible]],
            send if nodes.settled(self.call, send) => vec![Vec::new()],
            Send::Late | Send::Older => vec![vec![possible]],
        }
    }

    fn why(&self, nodes: &Nodes, world: &World, quorum: bool) -> (Invariant, String) {
        if !quorum {
            let because = match self.is_done(world) {
                true => {
                    "no majority can be reached: it is refused, its outcome is not known, or the node says that it is done already"
                }
                false => "no majority can be reached: it is refused, or its outcome is not known",
            };
            return (Invariant::RolGate, because.to_owned());
        }
        let effects = self.effects(nodes, world);
        if effects.iter().all(Vec::is_empty) || self.send != Send::Once {
            let because = format!("{} again changes no key and no flag", self.call);
            return (Invariant::RolIdempotent, because);
        }
        let all = "flag, KEK and sidecar path are all given";
        match self.call {
            Call::EnableStorageEnvelope => (
                Invariant::RolCapable,
                "every member is capable: phase 1 is turned on".to_owned(),
            ),
            Call::EnableRaftEnvelope => (
                Invariant::RolBarrier,
                "every member is capable: phase 2 is turned on, and its barrier ends".to_owned(),
            ),
            call => (Invariant::RolGate, format!("{all}: {call} is taken")),
        }
    }

    fn add_refusals(
        &self,
        forecast: &mut Forecast,
        refusals: &[CallRefusal],
        world: &World,
        quorum: bool,
    ) {
        let mut names: Vec<&str> = Vec::new();
        // The certain refusal comes first.
        for certain in [true, false] {
            let refusals = refusals.iter().filter(|refusal| refusal.certain == certain);
            names.extend(refusals.flat_map(|refusal| refusal.names));
        }
        names.extend(["not-leader", "leader-not-verified"]);
        let stormy = self.disturbed || !quorum || !self.unreachable.is_empty();
        if stormy || self.send == Send::Concurrent {
            names.extend(PASSING);
        }
        for (at, name) in names.iter().enumerate() {
            if !names[..at].contains(name) {
                forecast.nothing(refused(name), world);
            }
        }
        if self.send.is_earlier() {
            forecast.nothing(Outcome::Refused(None), world);
        }
        if stormy {
            forecast.nothing(Outcome::Failed, world);
            forecast.nothing(Outcome::Indeterminate, world);
        }
    }

    /// `resync` changes nothing, and is answered by a leader that has keys.
    fn resync(&self, nodes: &Nodes, world: &World) -> Forecast {
        let has_keys = world.files(self.at).sidecar.is_some()
            && nodes.setup(self.at).sidecar == SidecarPath::On;
        let mut forecast = Forecast::new(Invariant::RolGate, "it asks, and changes nothing");
        if self.leads {
            forecast.nothing(Outcome::Accepted, world);
        }
        for name in ["not-leader", "leader-not-verified"] {
            forecast.nothing(refused(name), world);
        }
        if !has_keys || nodes.is_harmed(self.at) {
            forecast.nothing(Outcome::Refused(None), world);
        }
        for outcome in [Outcome::Failed, Outcome::Indeterminate] {
            forecast.nothing(outcome, world);
        }
        forecast
    }
}

/// The outcomes when the node can't answer.
fn unanswered(world: &World, because: &str) -> Forecast {
    let mut forecast = Forecast::new(Invariant::RolGate, because);
    for outcome in [
        Outcome::Failed,
        Outcome::Refused(None),
        Outcome::Indeterminate,
    ] {
        forecast.nothing(outcome, world);
    }
    forecast
}
