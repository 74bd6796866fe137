//! The preconditions of situations.

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Call, KeyStep};
use keyquake_systems::StoreFacts;
use keyquake_workloads::{Capabilities, Protocol};

/// Something that the store must support and the campaign file must allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Fault(&'static FaultKind),
    /// A kill or a power loss.
    Crash,
    /// A fault that stops or isolates a node.
    Absence,
    /// A pause or a partition, which a leader survives.
    Isolation,
    /// At least three nodes, which report their leader.
    Replicas,
    /// Encrypted data.
    Encrypted,
    /// A rotation or cutover. For a store file, [`Call::RotateStorage`] denotes `rotate-key`.
    KeyChange(Call),
    /// Steps of the encryption rollout.
    Rollout,
    /// A release that retires keys.
    Lifecycle,
    Kms,
    ReplicatedKeys,
    /// Frequent snapshots, whose installation keyquake can observe.
    SnapshotInstalls,
    /// Frequent log compactions, which keyquake can observe.
    Compactions,
    /// A log whose files keyquake knows.
    Log,
    MemberChanges,
    Tasks,
    KeyStep(KeyStep),
    Groups,
    MixedBuilds,
    Protocol(Protocol),
    Transactions,
    Watches,
}

impl Need {
    pub(super) fn is_supported(self, store: &StoreFacts) -> bool {
        let native = store.capabilities(Protocol::Resp);
        match self {
            Need::Fault(kind) => !store.unpromised_faults.contains_key(kind.name),
            Need::Crash | Need::Absence | Need::Isolation | Need::MixedBuilds => true,
            Need::Replicas => store.reports_leader && store.has_replicas(),
            Need::Encrypted => store.has_encryption,
            Need::KeyChange(Call::RotateStorage) => store.rotates_keys(),
            Need::KeyChange(_) | Need::Rollout | Need::Lifecycle | Need::Kms => store.has_rollout,
            Need::SnapshotInstalls => store.raft_log.shows_installs(),
            Need::Compactions => store.raft_log.shows_compactions(),
            Need::ReplicatedKeys => store.replicates_keys(),
            Need::Log => store.raft_log.file.is_some(),
            Need::MemberChanges => store.changes_members(),
            Need::Tasks => !store.tasks().is_empty(),
            Need::KeyStep(step) => store.key_steps().contains(&step),
            Need::Groups => store.has_raft_groups,
            Need::Protocol(protocol) => store.capabilities(protocol) != Capabilities::NONE,
            Need::Transactions => native.transactions,
            Need::Watches => native.watches,
        }
    }
}
