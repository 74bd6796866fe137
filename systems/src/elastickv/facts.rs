//! What elastickv and the reference store support and promise.

use std::collections::BTreeMap;
use std::time::Duration;

use keyquake_operator::Release;
use keyquake_workloads::Protocol;

use super::connect::capabilities;
use crate::system::START_TIMEOUT;
use crate::{RaftLog, StoreFacts, SystemName};

pub(super) fn of(name: SystemName) -> StoreFacts {
    let elastickv = StoreFacts {
        is_built_in: false,
        needs_binaries: true,
        variants: Vec::new(),
        protocols: Vec::from_iter(
            Protocol::ALL
                .iter()
                .map(|&one| (one, capabilities(name, one))),
        ),
        cluster_sizes: crate::facts::CLUSTER_SIZES.collect(),
        reveals_keys: true,
        reports_key_version: true,
        start_timeout: START_TIMEOUT,
        // An election takes 2 to 4 s, and the old leader's 1.7 s lease must expire first.
        recovery_bound: Duration::from_secs(15),
        // gRPC's default backoff starts at 1 s and grows by a factor of 1.6 up to 120 s, with 20% jitter.
        max_backoff: Duration::from_secs(144),
        stall_recovery: Duration::ZERO,
        unpromised_faults: BTreeMap::new(),
        changes_at_leader_only: false,
        reads_late_at_followers: false,
        reads_late_at_former_leaders: false,
        reports_leader: true,
        register_stream: None,
        has_raft_groups: true,
        takes_snapshots: true,
        raft_log: RaftLog::of_elastickv("wal/*.wal"),
        older_variables: BTreeMap::new(),
        has_encryption: true,
        always_encrypts: false,
        lists_envelopes: false,
        key_file: None,
        has_rollout: true,
        adapter_paths: Vec::new(),
        older_releases: &["6e", "6d", "n1=6e,n2=6f,n3=6f", "n1=6a,n2=6b,n3=6b"],
        replaces_members_since: Release::DEFAULT,
        refuses_downgrades: false,
        maintenance: None,
    };
    if name != SystemName::Reference {
        return elastickv;
    }
    let reason = "its storage engine treats a damaged journal as a torn write";
    StoreFacts {
        is_built_in: true,
        needs_binaries: false,
        recovery_bound: Duration::from_secs(5),
        max_backoff: Duration::ZERO,
        unpromised_faults: [("file-damage".to_owned(), reason.to_owned())].into(),
        replaces_members_since: Release::R5D,
        refuses_downgrades: true,
        raft_log: RaftLog::of_elastickv("wal/*.jnl"),
        ..elastickv
    }
}
