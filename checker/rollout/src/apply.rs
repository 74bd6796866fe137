//! Models how a process handles an encryption entry: it either applies the entry or halts.

use std::collections::BTreeMap;

use crate::call::Call;
use crate::nodes::{Nodes, full};
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::{KekFile, Setup, SidecarPath};
use crate::step::MemberChange;
use crate::world::{Change, Entry, Epoch, Files, Registered, Role, Sidecar, World};

pub(crate) const KEK_NOT_CONFIGURED: &str = "ErrKEKNotConfigured";

/// The allowed outcomes of members, by node index.
pub(crate) type Members = BTreeMap<u16, Vec<Outcome>>;

/// Describes how a process halts at an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Halt {
    /// The name of the error, or `None` if the rollout rules don't specify one.
    pub name: Option<&'static str>,
    /// Whether the halt is required rather than just allowed.
    pub certain: bool,
}

impl Halt {
    pub fn outcome(&self) -> Outcome {
        Outcome::Halts(self.name.map(str::to_owned))
    }

    fn certain(name: Option<&'static str>) -> Option<Self> {
        Some(Self {
            name,
            certain: true,
        })
    }
}

/// Returns how a process with this setup halts at an entry, or `None` if it can apply the entry.
fn at(entry: Entry, setup: &Setup) -> Option<Halt> {
    if entry.change == Change::Unappliable {
        return Halt::certain(None);
    }
    let cutover = matches!(entry.change, Change::StorageCutover | Change::RaftCutover);
    let halt = match setup.release {
        Release::R5D => Halt::certain(None),
        Release::R6A => Halt::certain(Some(KEK_NOT_CONFIGURED)),
        _ if setup.kek == KekFile::Absent => Halt::certain(Some(KEK_NOT_CONFIGURED)),
        // The process can't decrypt the key, or has no sidecar to store it in.
        _ if setup.kek != KekFile::Own && !cutover => Halt::certain(None),
        _ if setup.sidecar == SidecarPath::Off => Halt::certain(None),
        _ if setup.sidecar == SidecarPath::Undurable => Some(Halt {
            name: None,
            certain: false,
        }),
        release if release < first_release(entry.change) => Halt::certain(None),
        _ => None,
    }?;
    Some(Halt {
        certain: halt.certain && entry.certain,
        ..halt
    })
}

/// Returns the first release that can apply a change.
fn first_release(change: Change) -> Release {
    match change {
        Change::Bootstrap | Change::RotateStorage | Change::RotateRaft => Release::R6B,
        Change::StorageCutover => Release::R6D,
        Change::Lifecycle => Release::R9,
        // No release can apply `Unappliable`. `at` handles that case first, so its value here doesn't matter.
        Change::RaftCutover | Change::Unappliable => Release::R6E,
    }
}

/// Updates a node's files after it has applied an entry.
fn take(files: &mut Files, entry: Entry, registered: Registered) {
    files.applied += 1;
    if entry.change == Change::Bootstrap && files.sidecar.is_none() {
        // A node with an empty disk may reuse a node ID that is already in the writer registry. It then starts above
        // the registered epoch instead of at 0.
        let used = registered.possible;
        files.sidecar = Some(Sidecar {
            covers: 0,
            lags: false,
            loads: if used > 0 { used + 1 } else { 0 },
            epoch: Epoch::Usual,
            corrupt: false,
            cutover_off: false,
        });
    }
    if let Some(sidecar) = &mut files.sidecar {
        sidecar.covers = sidecar.covers.max(files.applied);
        sidecar.lags = false;
        if entry.change == Change::RotateStorage && sidecar.epoch != Epoch::Usual {
            sidecar.epoch = Epoch::Carried;
        }
    }
}

/// Applies committed entries to a node's files until the log ends or the process halts. Returns the halt, if any.
pub(crate) fn advance(world: &mut World, node: u16, setup: &Setup) -> Option<Halt> {
    let log = world.log.clone();
    let registered = world.registered(node);
    let files = &mut world.disk_mut(node)?.files;
    while let Some(entry) = log.get(files.applied) {
        if let Some(halt) = at(*entry, setup) {
            return Some(halt);
        }
        take(files, *entry, registered);
    }
    None
}

/// Lets every running process apply as many entries as it can. A leader that was started with rotate-on-startup may
/// also rotate the key. Returns the members that may halt at any time because they can't apply some entry in the log.
pub(crate) fn settle(world: &mut World, nodes: &Nodes) -> Members {
    if nodes.rotator_up() && world.bootstrapped() {
        world.log.push(Entry::possible(Change::RotateStorage));
        world.reset_epochs();
    }
    let members: Vec<_> = world.members.keys().copied().collect();
    let mut may_end = Members::new();
    for node in members.into_iter().filter(|node| nodes.is_up(*node)) {
        let setup = nodes.setup(node);
        let mut may = Vec::new();
        if let Some(halt) = advance(world, node, &setup) {
            may.push(halt.outcome());
        }
        // A process that can't apply every entry may halt even if no operator step commits a new entry. Nodes propose
        // registrations on their own, and a downgraded process may replay an entry that the node applied earlier.
        if world.bootstrapped() && !applies_everything(world, &setup) {
            may.push(halt_past_entry(&setup).outcome());
        }
        if !may.is_empty() {
            may.push(Outcome::Serves);
            may.dedup();
            may_end.insert(node, may);
        }
    }
    may_end
}

/// Returns whether a process with this setup can apply every entry in the log.
pub(crate) fn applies_everything(world: &World, setup: &Setup) -> bool {
    world.log.iter().all(|entry| at(*entry, setup).is_none())
}

/// Returns the halt that is allowed, but not required, when an earlier process of the node has already applied an entry
/// that this process can't apply.
pub(crate) fn halt_past_entry(setup: &Setup) -> Halt {
    let kekless = setup.release == Release::R6A
        || (setup.release > Release::R6A && setup.kek == KekFile::Absent);
    Halt {
        name: kekless.then_some(KEK_NOT_CONFIGURED),
        certain: false,
    }
}

/// Commits entries, and returns the members that must or may halt when they apply them.
pub(crate) fn commit(
    world: &mut World,
    nodes: &Nodes,
    entries: &[Entry],
    unreachable: &[u16],
) -> Members {
    world.log.extend(entries);
    if entries
        .iter()
        .any(|entry| entry.change == Change::RotateStorage)
    {
        world.reset_epochs();
    }
    world.fresh |= !entries.is_empty();
    let members: Vec<_> = world.members.keys().copied().collect();
    let mut become_of = Members::new();
    for node in members.into_iter().filter(|node| nodes.is_up(*node)) {
        let before = world.files(node);
        let Some(halt) = advance(world, node, &nodes.setup(node)) else {
            if unreachable.contains(&node)
                && let Some(disk) = world.disk_mut(node)
            {
                disk.files = before;
            }
            continue;
        };
        let mut outcomes = vec![halt.outcome()];
        // A node whose state is unknown may have skipped the earlier entries by installing a snapshot.
        let may_have_skipped = nodes.is_tainted(node)
            && entries
                .iter()
                .all(|entry| at(*entry, &nodes.setup(node)).is_none_or(|halt| !halt.certain));
        if !halt.certain || unreachable.contains(&node) || may_have_skipped {
            outcomes.push(Outcome::Serves);
        }
        become_of.insert(node, outcomes);
    }
    become_of
}

/// Records that a process has started and is serving, so it has applied the log and registered its epoch.
pub(crate) fn node_served(world: &mut World, node: u16, setup: &Setup) {
    let counted = full(setup) && setup.release >= Release::R6D;
    let files = world.files(node);
    let had_keys = files.sidecar.is_some();
    // If the node missed a storage key rotation, its first epoch under the new key is unknown.
    let missed = world.log.get(files.applied..).unwrap_or_default();
    let knew_key = !missed
        .iter()
        .any(|entry| entry.change == Change::RotateStorage);
    if counted && had_keys {
        take_epoch(world, node);
    }
    let _ = advance(world, node, setup);
    let loads = world.files(node).sidecar.map(|sidecar| sidecar.loads);
    if let (true, Some(loads)) = (counted, loads)
        && let Some(row) = world.registered.get_mut(usize::from(node))
    {
        row.certain = row.certain.max(loads);
        row.possible = row.possible.max(loads);
        row.under_active += u32::from(had_keys && knew_key);
    }
}

/// Increments the epoch in a node's sidecar, as every start does.
pub(crate) fn take_epoch(world: &mut World, node: u16) {
    let Some(sidecar) = world
        .disk_mut(node)
        .and_then(|disk| disk.files.sidecar.as_mut())
    else {
        return;
    };
    sidecar.loads += 1;
    let loads = sidecar.loads;
    sidecar.epoch = match sidecar.epoch {
        Epoch::Near | Epoch::Last => Epoch::Last,
        // `Carried` means that the epoch is either 0xFFFF or was reset. The node started, so it must have been reset.
        Epoch::Carried | Epoch::Usual => Epoch::Usual,
    };
    if let Some(row) = world.registered.get_mut(usize::from(node)) {
        row.possible = row.possible.max(loads);
    }
}

/// Records that a member halted, which proves that the next entry it had to apply is in the log.
pub(crate) fn halted(world: &mut World, node: u16) {
    let applied = world.files(node).applied;
    if let Some(entry) = world.log.get_mut(applied) {
        entry.certain = true;
    }
}

/// Records that the outcome of a start is unknown, so its epoch may not have been registered.
pub(crate) fn unregistered(world: &mut World, before: &World, node: u16) {
    let certain = before.registered(node).certain;
    if let Some(row) = world.registered.get_mut(usize::from(node)) {
        row.certain = certain.min(row.certain);
    }
}

/// Records that a call committed an entry that halts every replica.
pub(crate) fn commit_unappliable(world: &mut World) {
    if !world.is_stalled() {
        world.log.push(Entry::certain(Change::Unappliable));
    }
}

/// Commits the entry of a call that the store accepted but should have rejected.
pub(crate) fn force(world: &mut World, nodes: &Nodes, call: Call) {
    let (done, change) = match call {
        Call::Bootstrap => (world.bootstrapped(), Change::Bootstrap),
        Call::EnableStorageEnvelope => (world.storage_phase(), Change::StorageCutover),
        Call::EnableRaftEnvelope => (world.raft_phase(), Change::RaftCutover),
        Call::RotateStorage => (false, Change::RotateStorage),
        Call::RotateRaft => (false, Change::RotateRaft),
        Call::RewrapDeks | Call::RetireDek | Call::RetireRaftDek => (false, Change::Lifecycle),
        Call::RegisterWriter | Call::Resync | Call::Rewrite => return,
    };
    // Without keys, only a bootstrap can have an effect.
    let possible = world.bootstrapped() || change == Change::Bootstrap;
    if possible && !done {
        let _ = commit(world, nodes, &[Entry::certain(change)], &[]);
    }
}

/// Applies a membership change that the store accepted but should have rejected.
pub(crate) fn force_member(world: &mut World, change: MemberChange, node: u16, collides: bool) {
    if collides && !world.colliding.contains(&node) {
        world.colliding.push(node);
    }
    let role = match change {
        MemberChange::Remove => None,
        MemberChange::AddLearner => Some(Role::Learner),
        MemberChange::AddVoter | MemberChange::Promote | MemberChange::Replace => Some(Role::Voter),
    };
    match role {
        Some(role) => world.members.insert(node, role),
        None => world.members.remove(&node),
    };
}
