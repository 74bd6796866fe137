//! What a store supports and promises.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use keyquake_operator::{KeyRotation, KeyStep, Release, SupportedSteps};
use keyquake_workloads::{Capabilities, Protocol};

use crate::older_variable::OlderVariable;
use crate::raft_log::RaftLog;

pub(crate) const CLUSTER_SIZES: RangeInclusive<u16> = 1..=9;

/// The constant properties of a store under one variant. They don't depend on its nodes or binaries.
#[derive(Clone, Debug)]
pub struct StoreFacts {
    /// Whether all releases are built into the keyquake binary.
    pub is_built_in: bool,
    /// Whether the user must provide a binary or image for each release, because the store is neither built in nor
    /// looked up in `PATH`.
    pub needs_binaries: bool,
    /// The names of the store's other configurations, in alphabetical order.
    pub variants: Vec<String>,
    /// The words of the adapter's command, as paths from its working directory. Not all of them name files.
    pub adapter_paths: Vec<PathBuf>,
    pub(crate) protocols: Vec<(Protocol, Capabilities)>,

    /// The supported numbers of nodes, in ascending order. There is at least one.
    pub cluster_sizes: Vec<u16>,
    /// How long a new cluster may take to serve clients.
    pub start_timeout: Duration,
    /// How long operations may keep failing after the last fault.
    pub recovery_bound: Duration,
    /// A node's maximum backoff before it reconnects to an unreachable peer.
    pub max_backoff: Duration,
    /// How long a node may be unable to take part in a failover after it was paused, slowed, or given a wrong clock.
    pub stall_recovery: Duration,
    /// The faults or fault families that the store does not promise to survive, each with the reason.
    pub unpromised_faults: BTreeMap<String, String>,
    /// Whether nodes other than the leader reject writes by design. Such rejections are not an outage.
    pub changes_at_leader_only: bool,
    /// Whether only the leader guarantees that reads return the latest value.
    pub reads_late_at_followers: bool,
    /// Whether a former leader may serve stale reads until it learns of the new leader.
    pub reads_late_at_former_leaders: bool,

    /// Whether the nodes can be queried for the leader. Otherwise, keyquake only guesses.
    pub reports_leader: bool,
    /// The stream that holds the registers, if each stream has its own leader. Only this stream's leader is reported.
    pub register_stream: Option<&'static str>,
    pub has_raft_groups: bool,
    /// Whether the number of log entries between snapshots is configurable.
    pub takes_snapshots: bool,
    pub raft_log: RaftLog,
    /// The names that older releases have for some environment variables.
    pub older_variables: BTreeMap<String, OlderVariable>,

    /// Whether the store can encrypt its disks.
    pub has_encryption: bool,
    /// Whether the store creates its own keys and cannot run without encryption.
    pub always_encrypts: bool,
    /// Whether keyquake knows any key, and so can search the disks for it.
    pub reveals_keys: bool,
    pub reports_key_version: bool,
    /// Whether the store file has a command that lists the ciphertexts on a disk.
    pub lists_envelopes: bool,
    /// The pattern of a file that a node removes while it starts with its next key.
    pub key_file: Option<String>,
    /// Whether the store has the staged encryption rollout, with its releases, encryption levels and admin calls.
    pub has_rollout: bool,
    /// The earlier stages of the rollout, and mixes of them, that the example campaign starts from.
    pub older_releases: &'static [&'static str],
    /// The first release of the rollout in which a member can be replaced.
    pub replaces_members_since: Release,
    /// Whether a node refuses to start on a release that does not support the encryption already enabled on its disk.
    pub refuses_downgrades: bool,
    /// The steps that the store file defines, if the store has one.
    pub maintenance: Option<SupportedSteps>,
}

impl StoreFacts {
    /// Returns the operations that the store supports over a protocol.
    pub fn capabilities(&self, protocol: Protocol) -> Capabilities {
        let found = self.protocols.iter().find(|(one, _)| *one == protocol);
        found.map_or(Capabilities::NONE, |(_, capabilities)| *capabilities)
    }

    /// Returns the supported cluster size that is nearest to `wanted`.
    pub fn nearest_size(&self, wanted: u16) -> u16 {
        let sizes = self.cluster_sizes.iter().copied().rev();
        sizes
            .min_by_key(|size| size.abs_diff(wanted))
            .unwrap_or(wanted)
    }

    /// Returns the cluster size of a plan that needs no other.
    pub fn usual_size(&self) -> u16 {
        self.nearest_size(3)
    }

    /// Checks whether a cluster can tolerate the failure of a node.
    pub fn has_replicas(&self) -> bool {
        self.cluster_sizes.last() >= Some(&3)
    }

    pub fn key_steps(&self) -> &[KeyStep] {
        self.maintenance
            .as_ref()
            .map_or(&[], |steps| &steps.key_steps)
    }

    /// Returns the names of the maintenance tasks.
    pub fn tasks(&self) -> &[String] {
        self.maintenance.as_ref().map_or(&[], |steps| &steps.tasks)
    }

    /// Returns how the `rotate-key` step works, if the store has it.
    pub fn key_rotation(&self) -> Option<KeyRotation> {
        self.maintenance.as_ref()?.rotation
    }

    /// Checks whether any operator step rotates a key.
    pub fn rotates_keys(&self) -> bool {
        self.has_rollout || self.key_rotation().is_some()
    }

    /// Checks whether nodes receive new keys through the log, instead of from their configuration.
    pub fn replicates_keys(&self) -> bool {
        self.has_rollout || self.rotates_online()
    }

    /// Checks whether the store has the `transfer` step.
    pub fn transfers_leadership(&self) -> bool {
        self.maintenance
            .as_ref()
            .is_none_or(|steps| steps.has_transfer)
    }

    /// Checks whether the snapshot interval also bounds the log in every release. A store file cannot promise that,
    /// because a release may keep thousands of entries for lagging followers.
    pub fn has_bounded_log(&self) -> bool {
        self.takes_snapshots && self.maintenance.is_none()
    }

    pub fn changes_members(&self) -> bool {
        self.maintenance
            .as_ref()
            .is_none_or(SupportedSteps::changes_voters)
    }

    /// Checks whether operator steps can be generated, assuming that the data is encrypted.
    pub fn has_steps(&self) -> bool {
        self.rotates_keys()
            || self.changes_members()
            || !self.tasks().is_empty()
            || self.key_steps().contains(&KeyStep::WrongKey)
    }

    pub fn rotates_online(&self) -> bool {
        self.key_rotation() == Some(KeyRotation::Online)
    }
}
