//! The store facts that a template, or one of its entries, can require.

use std::fmt;

use keyquake_operator::{KeyRotation, MemberChange};
use keyquake_systems::StoreFacts;
use serde::Deserialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum StoreRequirement {
    Replicas,
    Leader,
    Transfer,
    Snapshots,
    IncomingSnapshotFile,
    LogFile,
    Members,
    Learners,
    DegradedJoins,
    WrongData,
    RespForwarding,
    Groups,
    Encryption,
    RotateKey,
    OnlineRotation,
    KeyFile,
    KeySteps,
    Tasks,
}

impl StoreRequirement {
    pub fn is_met(self, store: &StoreFacts) -> bool {
        match self {
            Self::Replicas => store.has_replicas(),
            Self::Leader => store.reports_leader && store.has_replicas(),
            Self::Transfer => store.transfers_leadership(),
            Self::Snapshots => store.takes_snapshots && store.has_replicas(),
            Self::IncomingSnapshotFile => store.raft_log.incoming_snapshot_file.is_some(),
            Self::LogFile => store.raft_log.file.is_some(),
            Self::Members => store
                .maintenance
                .as_ref()
                .is_none_or(|steps| !steps.member_changes.is_empty()),
            Self::Learners => store.maintenance.as_ref().is_none_or(|steps| {
                [
                    MemberChange::AddLearner,
                    MemberChange::Promote,
                    MemberChange::Remove,
                ]
                .iter()
                .all(|change| steps.member_changes.contains(change))
            }),
            // A store may refuse this as a precaution. Only the rollout's specification forbids that.
            Self::DegradedJoins => store.has_rollout,
            // With a store file, `roll` cannot tamper with files, and every start must succeed.
            Self::WrongData => store.has_rollout,
            // The reference store forwards over gRPC, and a store file does not specify how its store forwards.
            Self::RespForwarding => store.has_rollout && !store.is_built_in,
            Self::Groups => store.has_raft_groups,
            Self::Encryption => store.has_encryption,
            Self::RotateKey => store.key_rotation().is_some(),
            Self::OnlineRotation => store.rotates_online(),
            Self::KeyFile => {
                store.key_rotation() == Some(KeyRotation::Rolling) && store.key_file.is_some()
            }
            Self::KeySteps => !store.key_steps().is_empty(),
            Self::Tasks => !store.tasks().is_empty(),
        }
    }
}

impl fmt::Display for StoreRequirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Replicas => "replicas",
            Self::Leader => "a leader query",
            Self::Transfer => "leadership transfers",
            Self::Snapshots => "a snapshot interval",
            Self::IncomingSnapshotFile => "the file name of an incoming snapshot",
            Self::LogFile => "the file name of the Raft log",
            Self::Members => "membership changes",
            Self::Learners => "learners",
            Self::DegradedJoins => "joins while a member is down",
            Self::WrongData => "starts on the wrong data",
            Self::RespForwarding => "forwarding over RESP",
            Self::Groups => "several Raft groups",
            Self::Encryption => "encryption",
            Self::RotateKey => "the `rotate-key` step",
            Self::OnlineRotation => "an online `rotate-key` step",
            Self::KeyFile => "a rolling `rotate-key` step with a `key-file`",
            Self::KeySteps => "a store file with [encryption]",
            Self::Tasks => "maintenance tasks",
        })
    }
}
