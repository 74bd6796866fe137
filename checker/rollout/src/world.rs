//! A world is one possible course of events: the replicated entries, and the content of each node's disk.

use std::collections::BTreeMap;

/// What an encryption entry of the log does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Bootstrap,
    RotateStorage,
    RotateRaft,
    StorageCutover,
    RaftCutover,
    /// An entry that no process can apply, so that every replica halts.
    Unappliable,
}

/// An encryption entry that is in the log, or may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub change: Change,
    /// False for a rotation that may not have happened, as its answer was lost, or a leader may rotate by itself.
    pub certain: bool,
    /// Its log index, if an answer named it.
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

/// How much of the epochs of the active storage key is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Epoch {
    Usual,
    /// 0xFFFE: one start is left.
    Near,
    /// 0xFFFF: no start is left.
    Last,
    /// The epoch was used up under the key before. Under the new key a store may begin at 0, or carry the epoch over.
    Carried,
}

/// A sidecar file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sidecar {
    /// How many encryption entries the sidecar holds.
    pub covers: usize,
    /// Whether the newest entry may be missing, as the sidecar was copied right after a commit.
    pub lags: bool,
    /// How many starts have raised the epoch.
    pub loads: u32,
    pub epoch: Epoch,
    pub corrupt: bool,
    /// Whether its cutover index was lowered.
    pub cutover_off: bool,
}

/// The content of a node's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Files {
    /// How many encryption entries the state has applied.
    pub applied: usize,
    pub sidecar: Option<Sidecar>,
    /// Whether the content is unknown.
    pub unknown: bool,
}

/// A node's disk, and the copies of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Disk {
    pub files: Files,
    /// The copy that was last saved.
    pub saved: Option<Files>,
    /// The files before they were last tampered with.
    pub before: Option<Files>,
}

/// How many starts of a node are registered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Registered {
    pub certain: u32,
    pub possible: u32,
    /// The certain starts under the active storage key.
    pub under_active: u32,
}

/// One possible course of events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct World {
    /// The encryption entries that are committed, in their order.
    pub log: Vec<Entry>,
    /// Whether the last step committed the newest entry, so that some nodes may lack it.
    pub fresh: bool,
    pub members: BTreeMap<u16, Role>,
    /// By position.
    pub disks: Vec<Disk>,
    /// By position.
    pub registered: Vec<Registered>,
    /// Members that share the 16 bits of their ids with another one.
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

    /// Whether the log has, or may have, such an entry.
    pub fn has(&self, change: Change) -> bool {
        self.log.iter().any(|entry| entry.change == change)
    }

    pub fn bootstrapped(&self) -> bool {
        self.has(Change::Bootstrap)
    }

    /// Whether an entry is committed that halts every replica.
    pub fn stands_still(&self) -> bool {
        self.has(Change::Unappliable)
    }

    /// Whether phase 1 is on.
    pub fn storage_phase(&self) -> bool {
        self.has(Change::StorageCutover)
    }

    /// Whether phase 2 is on.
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

    /// A node's state was at this log index when its process began, so the process applies later entries again. An entry
    /// with an unknown index counts as applied.
    pub fn resume(&mut self, node: u16, applied: u64) {
        let is_above = |entry: &Entry| entry.index.is_some_and(|index| index > applied);
        let above = self.log.iter().position(is_above);
        if let (Some(above), Some(disk)) = (above, self.disk_mut(node)) {
            disk.files.applied = disk.files.applied.min(above);
        }
    }

    /// The storage key was rotated, or may have been, so no start was under the active one.
    pub fn begin_epochs_anew(&mut self) {
        self.registered
            .iter_mut()
            .for_each(|row| row.under_active = 0);
    }

    pub fn voters(&self) -> impl Iterator<Item = u16> + '_ {
        let members = self.members.iter();
        members.filter_map(|(node, role)| (*role == Role::Voter).then_some(*node))
    }

    /// Whether these voters are a majority.
    pub fn is_majority(&self, voter: impl Fn(u16) -> bool) -> bool {
        self.voters().filter(|node| voter(*node)).count() * 2 > self.voters().count()
    }
}
