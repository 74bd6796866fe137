//! Worlds. A world is one possible state of the cluster: its replicated entries and the contents of each node's disk.

use std::collections::BTreeMap;

/// The effect of an encryption entry in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Bootstrap,
    RotateStorage,
    RotateRaft,
    StorageCutover,
    RaftCutover,
    /// A rewrap or a retirement.
    Lifecycle,
    /// An entry that no process can apply, so that every replica halts.
    Unappliable,
}

/// An encryption entry that is or may be in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub change: Change,
    /// Whether the entry is known to be in the log. This is false for a rotation whose response was lost, and for one
    /// that a leader may have started on its own.
    pub certain: bool,
    /// The entry's log index, if a response reported it.
    pub index: Option<u64>,
}

impl Entry {
    pub const fn certain(change: Change) -> Self {
        Self {
            change,
            certain: true,
            index: None,
        }
    }

    pub const fn possible(change: Change) -> Self {
        Self {
            certain: false,
            ..Self::certain(change)
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Voter,
    Learner,
}

/// How close the local epoch of the active storage key is to exhaustion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Epoch {
    Usual,
    /// The epoch is 0xFFFE, which allows one more start.
    Near,
    /// The epoch is 0xFFFF, which allows no more starts.
    Last,
    /// The epoch was exhausted under the previous key. For the new key, a store may either reset it to 0 or carry it
    /// over.
    Carried,
}

/// A sidecar file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sidecar {
    /// The number of encryption entries that the sidecar reflects.
    pub covers: usize,
    /// Whether the newest entry may be missing because the sidecar was copied right after a commit.
    pub lags: bool,
    /// The number of starts that have incremented the epoch.
    pub loads: u32,
    pub epoch: Epoch,
    pub corrupt: bool,
    /// Whether the plan tampered with the sidecar by decrementing its cutover index.
    pub cutover_off: bool,
}

/// The contents of a node's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Files {
    /// The number of encryption entries that the state machine has applied.
    pub applied: usize,
    pub sidecar: Option<Sidecar>,
    /// Whether the contents are unknown.
    pub unknown: bool,
}

/// A node's disk and its saved copies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Disk {
    pub files: Files,
    /// The most recently saved copy.
    pub saved: Option<Files>,
    /// The files from before the last tampering.
    pub before: Option<Files>,
}

/// The lower and upper bound on a node's registered epoch, which increases by one with each start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registered {
    pub certain: u32,
    pub possible: u32,
    /// The number of starts known to have happened under the active storage key.
    pub under_active: u32,
}

/// One possible state of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct World {
    /// The committed encryption entries, in log order.
    pub log: Vec<Entry>,
    /// Whether the last step committed the newest entry, which some nodes may not have applied yet.
    pub fresh: bool,
    pub members: BTreeMap<u16, Role>,
    /// The disks, by node index.
    pub disks: Vec<Disk>,
    /// The bounds on the registered epochs, by node index.
    pub registered: Vec<Registered>,
    /// The members that have the same 16-bit ID as another member.
    pub colliding: Vec<u16>,
}

impl World {
    pub fn new(members: u16, nodes: u16) -> Self {
        Self {
            log: Vec::new(),
            fresh: false,
            members: (0..members).map(|node| (node, Role::Voter)).collect(),
            disks: vec![Disk::default(); usize::from(nodes)],
            registered: vec![Registered::default(); usize::from(nodes)],
            colliding: Vec::new(),
        }
    }

    /// Returns whether the log contains, or may contain, an entry with this change.
    pub fn has(&self, change: Change) -> bool {
        self.log.iter().any(|entry| entry.change == change)
    }

    pub fn bootstrapped(&self) -> bool {
        self.has(Change::Bootstrap)
    }

    /// Returns whether a committed entry halts every replica.
    pub fn is_stalled(&self) -> bool {
        self.has(Change::Unappliable)
    }

    /// Returns whether storage encryption is enabled.
    pub fn storage_phase(&self) -> bool {
        self.has(Change::StorageCutover)
    }

    /// Returns whether Raft log encryption is enabled.
    pub fn raft_phase(&self) -> bool {
        self.has(Change::RaftCutover)
    }

    pub fn any_phase(&self) -> bool {
        self.storage_phase() || self.raft_phase()
    }

    pub fn disk(&self, node: u16) -> Option<&Disk> {
        self.disks.get(usize::from(node))
    }

    pub fn files(&self, node: u16) -> Files {
        self.disk(node)
            .map_or_else(Files::default, |disk| disk.files.clone())
    }

    pub fn disk_mut(&mut self, node: u16) -> Option<&mut Disk> {
        self.disks.get_mut(usize::from(node))
    }

    pub fn registered(&self, node: u16) -> Registered {
        let row = self.registered.get(usize::from(node));
        row.copied().unwrap_or_default()
    }

    /// Rewinds a node's state to log index `applied`, so that its process replays later entries. An entry with an
    /// unknown index is assumed to have been applied.
    pub fn resume(&mut self, node: u16, applied: u64) {
        let is_above = |entry: &Entry| entry.index.is_some_and(|index| index > applied);
        let above = self.log.iter().position(is_above);
        if let (Some(above), Some(disk)) = (above, self.disk_mut(node)) {
            disk.files.applied = disk.files.applied.min(above);
        }
    }

    /// Records a definite or possible storage key rotation. No node has started under the new active key yet.
    pub fn reset_epochs(&mut self) {
        self.registered
            .iter_mut()
            .for_each(|row| row.under_active = 0);
    }

    pub fn voters(&self) -> impl Iterator<Item = u16> + '_ {
        let members = self.members.iter();
        members.filter_map(|(node, role)| (*role == Role::Voter).then_some(*node))
    }

    /// Returns whether a majority of the voters satisfies the predicate.
    pub fn is_majority(&self, voter: impl Fn(u16) -> bool) -> bool {
        self.voters().filter(|node| voter(*node)).count() * 2 > self.voters().count()
    }
}
