//! The table of all situations.

use std::sync::LazyLock;

use keyquake_nemesis::{FULL_DISK, KILL, PAUSE, POWER_LOSS};
use keyquake_operator::{Call, KeyStep};
use keyquake_plan::generate::{self, Aim, TrialKind, kinds};
use keyquake_workloads::Protocol;

use super::clients::ClientEvents;
use super::cluster::{ClusterEvents, Role};
use super::need::Need::{
    self, Absence, Compactions, Crash, Encrypted, Fault, Groups, Isolation, KeyChange, Kms,
    Lifecycle, Log, MemberChanges, MixedBuilds, Replicas, ReplicatedKeys, Rollout,
    SnapshotInstalls, Tasks, Transactions, Watches,
};
use super::situation::{Situation, clients, cluster, row};

const ROTATION: Need = KeyChange(Call::RotateStorage);

pub static SITUATIONS: LazyLock<Vec<Situation>> = LazyLock::new(|| {
    let (rotations, cutovers) = (&kinds::ROTATION_CRASHES, &kinds::CUTOVER_CRASHES);
    let parts = [
        crashes(
            "rotation",
            "a rotation of the data key",
            Call::RotateStorage,
            rotations,
        ),
        crashes(
            "raft-rotation",
            "a rotation of the Raft key",
            Call::RotateRaft,
            rotations,
        ),
        crashes(
            "storage-cutover",
            "the storage cutover",
            Call::EnableStorageEnvelope,
            cutovers,
        ),
        crashes(
            "raft-cutover",
            "the Raft cutover",
            Call::EnableRaftEnvelope,
            cutovers,
        ),
        single_rows(),
        key_life(),
        leader_changes("", "", Protocol::Resp),
        leader_changes("grpc-", " (gRPC)", Protocol::Grpc),
        leader_changes("dynamo-", " (DynamoDB)", Protocol::Dynamo),
        leader_changes("s3-", " (S3)", Protocol::S3),
        leader_changes("sqs-", " (SQS)", Protocol::Sqs),
    ];
    parts.into_iter().flatten().collect()
});

fn key_life() -> Vec<Situation> {
    let of = |step: KeyStep| {
        let id = match step {
            KeyStep::CrashInFirstStart => "crash-in-first-start",
            KeyStep::Enable => "encryption-enabled-on-data",
            KeyStep::CrashInStart => "crash-in-start",
            KeyStep::WrongKey => "wrong-key",
            KeyStep::NoKey => "no-key",
            KeyStep::CrashInReencryption => "crash-in-reencryption",
            KeyStep::DropOldKey => "old-key-dropped",
        };
        let counter = cluster(move |events| events.key_steps(step));
        row(
            id,
            step.title(),
            &[Need::KeyStep(step)],
            &kinds::KEY_LIFE,
            counter,
        )
        .with_aim(Aim::KeyStep(step))
    };
    KeyStep::ALL.map(of).into()
}

fn single_rows() -> Vec<Situation> {
    vec![
        row(
            "restart-empty",
            "Node with keys restarted before the first write",
            &[Encrypted, Crash],
            &kinds::EMPTY,
            cluster(ClusterEvents::empty_restarts),
        ),
        row(
            "restart-after-rotation",
            "Node restarted after a key rotation",
            &[ROTATION, Crash],
            &kinds::KEY_RESTARTS,
            cluster(ClusterEvents::restarts_after_rotation),
        ),
        row(
            "restart-after-compaction",
            "Node with keys restarted after a log compaction",
            &[Encrypted, Compactions, Crash],
            &kinds::KEY_RESTARTS,
            cluster(ClusterEvents::restarts_after_compaction),
        ),
        row(
            "restart-after-retirement",
            "Node restarted after a key was retired",
            &[Lifecycle],
            &kinds::LIFECYCLE,
            cluster(ClusterEvents::restarts_after_retirement),
        ),
        row(
            "rotation-during-kms-fault",
            "Key rotation during a KMS fault",
            &[Rollout, Kms, ROTATION],
            &kinds::LIFECYCLE,
            cluster(ClusterEvents::rotations_without_kms),
        ),
        row(
            "catch-up-from-snapshot",
            "Node caught up from a snapshot",
            &[Replicas, SnapshotInstalls, Absence],
            &kinds::MISSED_CHANGES,
            cluster(ClusterEvents::snapshot_installs),
        ),
        row(
            "keys-from-snapshot",
            "Node learned of a key change from a snapshot",
            &[
                Replicas,
                SnapshotInstalls,
                Absence,
                ReplicatedKeys,
                ROTATION,
            ],
            &kinds::MISSED_CHANGES,
            cluster(ClusterEvents::keys_from_snapshot),
        )
        .with_aim(Aim::MissedKey),
        row(
            "members-from-snapshot",
            "Node learned of a membership change from a snapshot",
            &[Replicas, SnapshotInstalls, Absence, MemberChanges],
            &kinds::MISSED_CHANGES,
            cluster(ClusterEvents::members_from_snapshot),
        )
        .with_aim(Aim::MissedMember),
        row(
            "member-joined",
            "Member joined a cluster that has data",
            &[MemberChanges],
            &kinds::STEPS,
            cluster(ClusterEvents::joined_members),
        ),
        row(
            "older-build-leads",
            "Older build led a mixed cluster",
            &[MixedBuilds, Replicas, Isolation],
            &kinds::DEPOSED_LEADERS,
            cluster(ClusterEvents::older_build_leads),
        ),
        row(
            "newer-build-leads",
            "Newer build led a mixed cluster",
            &[MixedBuilds, Replicas, Isolation],
            &kinds::DEPOSED_LEADERS,
            cluster(ClusterEvents::newer_build_leads),
        ),
        row(
            "flags-differ",
            "Writes while the nodes' encryption flags differed",
            &[Rollout, Replicas],
            &kinds::MIGRATION,
            cluster(ClusterEvents::differing_flags),
        ),
        row(
            "startup-guard",
            "Start refused by a startup guard",
            &[Rollout],
            &kinds::GUARDS,
            cluster(ClusterEvents::refused_starts),
        ),
        row(
            "torn-log-record",
            "Node recovered from a torn last log record",
            &[Log, Replicas, Fault(&POWER_LOSS), Fault(&PAUSE)],
            &kinds::TORN_WRITES,
            cluster(ClusterEvents::torn_log_records),
        ),
        row(
            "range-split",
            "Key range split",
            &[Groups, Rollout],
            &kinds::GROUP_STEPS,
            cluster(ClusterEvents::splits),
        ),
        row(
            "all-nodes-crash",
            "All nodes crashed simultaneously, then served again",
            &[Crash],
            &kinds::CRASHES,
            clients(ClientEvents::whole_cluster_crashes),
        ),
        row(
            "long-failover",
            "Leader unavailable for longer than the recovery bound",
            &[Replicas, Absence],
            &kinds::SUSTAINED,
            clients(ClientEvents::long_failovers),
        ),
        row(
            "concurrent-transactions",
            "Concurrent transactions on several keys",
            &[Transactions],
            &kinds::ANY_FAULTS,
            clients(ClientEvents::concurrent_transactions),
        ),
        row(
            "cross-group-transactions",
            "Concurrent transactions across Raft groups",
            &[Transactions, Groups],
            &kinds::GROUP_FAULTS,
            clients(ClientEvents::cross_group_transactions),
        ),
        row(
            "crash-during-task",
            "Node crashed during a maintenance task",
            &[Tasks, Crash],
            &kinds::TASKS,
            clients(ClientEvents::crashes_during_task),
        ),
        row(
            "task-on-full-disk",
            "Maintenance task on a full disk",
            &[Tasks, Fault(&FULL_DISK)],
            &kinds::TASKS,
            clients(ClientEvents::tasks_on_full_disk),
        ),
        row(
            "watcher-behind-compaction",
            "Watcher behind during a compaction",
            &[Watches, Tasks],
            &kinds::WATCHERS,
            clients(ClientEvents::watchers_behind_compaction),
        ),
        row(
            "watch-across-leader-change",
            "Watch open during a leader change",
            &[Watches, Replicas, Absence],
            &kinds::WATCHERS,
            clients(ClientEvents::watches_across_leader_change),
        ),
    ]
}

/// Returns the rows for a kill and a power loss of each role during one key change.
fn crashes(id: &str, change: &str, call: Call, kind: &'static TrialKind) -> Vec<Situation> {
    let mut rows = Vec::new();
    for (fault, verb) in [(&KILL, "killed"), (&POWER_LOSS, "lost power")] {
        for (role, node) in [(Role::Leader, "Leader"), (Role::Follower, "Follower")] {
            let is_leader = role == Role::Leader;
            let mut needs = vec![KeyChange(call), Fault(fault)];
            needs.extend((!is_leader).then_some(Replicas));
            let situation = row(
                &format!("{}-{fault}-in-{id}", node.to_lowercase()),
                &format!("{node} {verb} inside {change}, then served again"),
                &needs,
                kind,
                cluster(move |events| events.crashes_during(call, fault, role)),
            );
            rows.push(situation.with_aim(Aim::Crash(generate::Crash {
                call,
                fault,
                is_leader,
            })));
        }
    }
    rows
}

/// Returns the rows for the requests of one protocol.
fn leader_changes(prefix: &str, suffix: &str, protocol: Protocol) -> Vec<Situation> {
    let needs = [Need::Protocol(protocol), Replicas, Isolation];
    vec![
        row(
            &format!("{prefix}write-at-leader-change"),
            &format!("Write in flight during a leader change{suffix}"),
            &needs,
            &kinds::DEPOSED_LEADERS,
            clients(move |events| events.writes_at_leader_change(protocol)),
        ),
        row(
            &format!("{prefix}read-on-deposed-leader"),
            &format!("Read on a deposed leader{suffix}"),
            &needs,
            &kinds::DEPOSED_LEADERS,
            clients(move |events| events.reads_on_deposed_leader(protocol)),
        ),
    ]
}
