//! Derives what a store supports and promises from its store file.

use std::time::Duration;

use keyquake_operator::{Release, SupportedSteps};
use keyquake_workloads::{Capabilities, Protocol};

use super::file::{Can, Changes, Clients, Reads, Speaks, StoreFile};
use crate::facts::CLUSTER_SIZES;
use crate::system::own_protocol;
use crate::{StoreFacts, etcd, nats, resp, vault};

pub(super) fn of(file: &StoreFile, steps: SupportedSteps) -> StoreFacts {
    StoreFacts {
        is_built_in: false,
        needs_binaries: false,
        variants: file.variants.keys().cloned().collect(),
        adapter_paths: file
            .clients
            .command
            .iter()
            .flatten()
            .map(|word| file.working_dir().join(word))
            .collect(),
        protocols: Vec::from_iter(
            Protocol::ALL
                .iter()
                .map(|&one| (one, capabilities(file, one))),
        ),
        cluster_sizes: Vec::from_iter(
            CLUSTER_SIZES.filter(|size| file.nodes.is_empty() || file.nodes.contains(size)),
        ),
        start_timeout: file.start.timeout,
        recovery_bound: file.recovers_within,
        max_backoff: Duration::ZERO,
        stall_recovery: file.stall_recovery,
        unpromised_faults: file.promises.may_not_survive.clone(),
        changes_at_leader_only: file.promises.changes == Changes::AtLeader,
        reads_late_at_followers: file.promises.reads == Reads::LatestAtLeader,
        reads_late_at_former_leaders: file.promises.reads == Reads::LateAtFormerLeader,
        reports_leader: file.leader.is_some(),
        register_stream: matches!(file.clients.speaks, Some(Speaks::Nats)).then_some(nats::BUCKET),
        has_raft_groups: false,
        takes_snapshots: file.snapshot_every.is_some(),
        raft_log: file.raft_log.clone().unwrap_or_default(),
        older_variables: file.start.older_env.clone(),
        has_encryption: file.encryption.is_some(),
        always_encrypts: file.encryption.is_some() && file.key_template().is_none(),
        reveals_keys: file.gets_key() || file.encryption.iter().any(|one| !one.secrets.is_empty()),
        reports_key_version: file.active_key().is_some(),
        lists_envelopes: file.envelopes().is_some(),
        key_file: file
            .encryption
            .as_ref()
            .and_then(|section| section.key_file.clone()),
        has_rollout: false,
        older_releases: &[],
        replaces_members_since: Release::DEFAULT,
        refuses_downgrades: false,
        maintenance: Some(steps),
    }
}

fn capabilities(file: &StoreFile, protocol: Protocol) -> Capabilities {
    let Clients { speaks, can, .. } = &file.clients;
    let has_all = can.is_empty();
    let can = |one| can.contains(&one);
    let all = match speaks {
        Some(Speaks::Redis) if has_all => resp::CAPABILITIES,
        Some(Speaks::Nats) => nats::CAPABILITIES,
        Some(Speaks::Etcd) => etcd::CAPABILITIES,
        Some(Speaks::Vault) => vault::CAPABILITIES,
        Some(speaks) if let Some(service) = speaks.service() => service.capabilities(),
        _ => Capabilities {
            registers: true,
            swap: can(Can::Swap),
            compare_and_set: can(Can::Cas),
            objects: can(Can::Objects),
            multi_key: can(Can::Objects),
            streams: can(Can::Streams),
            lists: can(Can::Txn),
            transactions: can(Can::Txn),
            mixed_transactions: can(Can::Txn),
            ..Capabilities::NONE
        },
    };
    let promised = match file.promises.reads {
        Reads::Latest | Reads::LatestAtLeader | Reads::LateAtFormerLeader => all,
        // Only the `late-reads` workload, which tolerates stale values, is supported. Any other workload with reads
        // would be checked against a guarantee that the store does not make.
        Reads::Late => Capabilities {
            late_reads: true,
            ..Capabilities::NONE
        },
    };
    let service = speaks.and_then(Speaks::service);
    own_protocol(
        service.map_or(protocol, |service| service.as_own(protocol)),
        promised,
    )
}
