//! Seeded bugs. Each one violates a named invariant and is disabled by default. They exist to prove that keyquake
//! detects such bugs.

use std::str::FromStr;
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::release::Release;

/// The description of a [`Bug`].
#[derive(Clone, Copy, Debug)]
pub struct BugInfo {
    /// The bug being described.
    pub bug: Bug,
    /// The name used on the command line.
    pub name: &'static str,
    /// A description of the incorrect behavior.
    pub does: &'static str,
    /// The invariant a checker must report as violated.
    pub breaks: &'static str,
}

macro_rules! bugs {
    ($($variant:ident $name:literal breaks $breaks:literal: $does:literal,)*) => {
        /// A defect that `--bug NAME` enables.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Bug {
            $(#[doc = $does] $variant,)*
        }

        const CATALOGUE: &[BugInfo] = &[
            $(BugInfo { bug: Bug::$variant, name: $name, does: $does, breaks: $breaks },)*
        ];
    };
}

bugs! {
    StaleRead "stale-read" breaks "LIN":
        "any node serves reads from its local state, without a read index and without forwarding them",
    LostWrite "lost-write" breaks "LIN":
        "the leader acknowledges a write once it is in its own log and replicates it up to 100 ms later, so a \
         leader change loses writes",
    DoubleApply "double-apply" breaks "SSER":
        "a new leader proposes already committed RPUSH entries again, because it treats all entries beyond the commit \
         index in the last heartbeat that it received as uncommitted",
    SnapshotDropsRows "snapshot-drops-rows" breaks "DUR":
        "snapshot files omit every 16th row, except for the rows that hold encryption state",
    FollowerDropsWrites "follower-drops-writes" breaks "CONV":
        "a follower skips every 50th command instead of applying it",
    DropsWritesFrom6d "drops-writes-from-6d" breaks "CONV":
        "same as follower-drops-writes, but only in release 6d and later",
    LeaderHesitates "leader-hesitates" breaks "AVAIL":
        "every leader except the cluster's first blocks writes for 60 seconds after its election",
    LateLocalRead "late-local-read" breaks "LIN":
        "a node that finds no leader within 1.5 seconds of receiving a read serves it from its local state",
    ForwardsNothing "forwards-nothing" breaks "AVAIL":
        "a former leader never forwards commands to the current leader",
    TypeAtLeaderOnly "type-at-leader-only" breaks "AVAIL":
        "a follower rejects the TYPE command but serves all other commands",
    SlowsDown "slows-down" breaks "AVAIL":
        "applying an entry gets 10 ms slower with every 1,000 applied entries, up to 50 ms",
    GrpcFallsSilent "grpc-falls-silent" breaks "AVAIL":
        "a node stops responding to gRPC clients after it has applied 500 entries",
    FollowerStandsStill "follower-stands-still" breaks "CONV":
        "a follower stops applying entries after the first 500",
    LostIncrements "lost-increments" breaks "OBJ":
        "INCR, HINCRBY and ZINCRBY use a non-atomic read-modify-write, which loses concurrent updates",
    SizeNotReloaded "size-not-reloaded" breaks "OBJ":
        "a node caches the sizes for HLEN, SCARD and ZCARD in memory and does not invalidate them when it installs \
         a snapshot",
    ExpiryForgotten "expiry-forgotten" breaks "OBJ":
        "reads on a new leader still return keys that were set before its election and expired after it",
    IdleLeaderAlone "idle-leader-alone" breaks "LIN":
        "a leader that has been idle for a second serves reads for the next second without a quorum check, even if \
         another node is now the leader",
    ExecInSteps "exec-in-steps" breaks "OBJ":
        "an EXEC that contains writes appends its commands to the log one by one instead of atomically",
    ReadsInSteps "reads-in-steps" breaks "OBJ":
        "a read-only EXEC runs its reads one by one instead of against a single state",
    TransferUnchecked "transfer-unchecked" breaks "OBJ":
        "the script that transfers money between accounts reads both balances and then writes them without checking \
         for concurrent updates",
    RefusedYetApplied "refused-yet-applied" breaks "ERR":
        "for one write in 100, the leader responds with `invalid request` but proposes the write anyway",
    CleartextValues "cleartext-values" breaks "ENC-PLAIN":
        "once storage encryption is enabled, one value in 20 is stored unencrypted",
    ValueInTemporary "value-in-temporary" breaks "ENC-PLAIN":
        "the most recently written value is kept in a temporary file next to the state database",
    ValueInLog "value-in-log" breaks "ENC-PLAIN":
        "a node logs one write in 50, including its value",
    NonceCounterRestarts "nonce-counter-restarts" breaks "ENC-NONCE":
        "the counter in storage nonces resets to 1 after 500 values",
    EpochRestarts "epoch-restarts" breaks "ENC-NONCE":
        "a node does not increment its nonce epoch when it restarts, so it reuses nonces",
    NonceRandom "nonce-random" breaks "ENC-NONCE-FORM":
        "storage nonces are random bytes",
    NonceOfLeader "nonce-of-another" breaks "ENC-NONCE-FORM":
        "storage nonces contain a node ID that belongs to no member",
    AadWithoutKey "aad-without-key" breaks "ENC-OPEN":
        "the associated data of a storage envelope omits the row key",
    WrongKeyId "wrong-key-id" breaks "ENC-OPEN":
        "after a rotation, values are encrypted with the old key but labeled with the new key's ID",
    CleartextAboveCutover "cleartext-above-cutover" breaks "ENC-BOUNDARY":
        "once log encryption is enabled, the leader appends one log entry in 20 unencrypted, and all replicas accept \
         it",
    SnapshotLosesCutover "snapshot-loses-cutover" breaks "ENC-BOUNDARY":
        "snapshot headers omit the index at which log encryption was enabled",
    CutoverEntrySealed "cutover-entry-sealed" breaks "ENC-BOUNDARY":
        "replicas record the index at which log encryption starts as one too low, so the plaintext entry that enables \
         encryption lies in the part of the log that must be encrypted",
    BootstrapReplacesKeys "bootstrap-replaces-keys" breaks "ENC-ORDER":
        "a second bootstrap replaces the keys that the first bootstrap created",
    FollowerKeepsOldKey "follower-keeps-old-key" breaks "ENC-AGREE":
        "nodes whose 64-bit node ID is even keep reporting and using the old storage key after a rotation",
    SidecarNotSynced "sidecar-not-synced" breaks "ENC-SIDECAR-DURABLE":
        "the sidecar is renamed into place without an fsync",
    SidecarDirNotSynced "sidecar-dir-not-synced" breaks "ENC-SIDECAR-DURABLE":
        "the sidecar's directory is not fsynced after the rename",
    SidecarLate "sidecar-late" breaks "ENC-SIDECAR-DURABLE":
        "a rotation is acknowledged immediately, but the sidecar is written two seconds later",
    SidecarIndexGoesBack "sidecar-index-goes-back" breaks "ENC-SIDECAR-MONO":
        "at startup, a node decrements raft_applied_index in its sidecar",
    EpochNotSynced "epoch-not-synced" breaks "ENC-EPOCH":
        "a node uses its new nonce epoch immediately but writes it to the sidecar ten seconds after startup, so it \
         reuses the epoch if it crashes before then",
    SealsUnregistered "seals-unregistered" breaks "ENC-EPOCH":
        "a node encrypts with its new nonce epoch without recording the epoch in the writer registry",
    LearnerWithoutRows "learner-without-rows" breaks "ENC-REGISTRY":
        "a learner is not added to the writer registry when it joins, and never registers itself",
    RegistryTakesLower "registry-takes-lower" breaks "ENC-REGISTRY":
        "the writer registry lets a node replace its registered epoch with a lower one",
    KekInLog "kek-in-log" breaks "ENC-KEYS-SECRET":
        "a node logs the KEK in hex at startup",
    DekInTemporary "dek-in-temporary" breaks "ENC-KEYS-SECRET":
        "an unwrapped DEK is left in a temporary file next to the state database",
    DekInAnswer "dek-in-answer" breaks "ENC-KEYS-SECRET":
        "GetSidecarState returns unwrapped DEKs",
    RotationDropsOldKey "rotation-drops-old-key" breaks "ENC-RETIRE":
        "a rotation immediately removes the old storage key from the sidecar, although values are still encrypted \
         with it",
    PhaseOneTurnsOff "phase-one-turns-off" breaks "ENC-ONEWAY":
        "a restart turns storage encryption off in the sidecar, and values are stored unencrypted until the next \
         rotation",
    GateTwoOfThree "gate-two-of-three" breaks "ROL-GATE":
        "admin calls that change the encryption state do not check that --encryption-enabled is set",
    InertProposes "6a-proposes" breaks "ROL-6A-INERT":
        "a node on release 6a accepts and proposes RegisterEncryptionWriter",
    HaltSkips "6a-skips" breaks "ROL-HALT":
        "a member skips an encryption entry that it cannot apply instead of halting",
    HaltAdvances "halt-advances" breaks "ROL-HALT":
        "a member that cannot apply an entry advances its applied index past that entry before it halts",
    HaltedServes "halted-serves" breaks "ROL-HALT":
        "a halted member keeps running and serves reads from its local state",
    RefusesAfterSnapshot "refuses-after-snapshot" breaks "ROL-RESTART":
        "a node refuses to start if the last encryption entry has been compacted out of its log",
    ReplayHalts "replay-halts" breaks "ROL-RESTART":
        "a node refuses to restart if its log still contains the bootstrap entry, reporting that the cluster is \
         already bootstrapped",
    StateBeforeSidecar "state-before-sidecar" breaks "ROL-RESTART":
        "a key rotation is written to the state database 50 ms before it is written to the sidecar, so a node killed \
         in between refuses to start",
    HaltLeavesMark "halt-leaves-mark" breaks "ROL-RECOVER":
        "a node that halts leaves a marker file that blocks every later startup",
    CapabilityForgetsLearners "capability-forgets-learners" breaks "ROL-CAPABLE":
        "before enabling storage or log encryption, the leader checks that all voters support encryption, but does not \
         check learners",
    CapabilityTrustsSilence "capability-trusts-silence" breaks "ROL-CAPABLE":
        "the leader assumes that an unreachable member supports encryption",
    CapableWithoutFlag "capable-without-flag" breaks "ROL-CAPABLE":
        "a member with a sidecar path reports that it supports encryption, even without --encryption-enabled or a \
         KEK",
    GuardRepairs "guard-repairs" breaks "ROL-REFUSE":
        "a node whose sidecar is behind the log writes a new sidecar instead of refusing to start",
    GuardConsumesEpoch "guard-consumes-epoch" breaks "ROL-REFUSE":
        "a node that refuses to start still increments the nonce epoch in its sidecar",
    GuardSkipsKek "guard-skips-kek" breaks "ROL-REFUSE":
        "startup does not check that the KEK can unwrap the keys in the sidecar",
    StartsWithoutKek "starts-without-kek" breaks "ROL-REFUSE":
        "a node starts with --encryption-enabled but without --kekFile",
    StartsWithoutSync "starts-without-sync" breaks "ROL-REFUSE":
        "a node starts although the sidecar's directory cannot be fsynced",
    StartsExhausted "starts-exhausted" breaks "ROL-REFUSE":
        "a node that has used up all nonce epochs for a key starts anyway and reuses the last epoch",
    StartsWithOldEpoch "starts-with-old-epoch" breaks "ROL-REFUSE":
        "a node starts although the epoch in its sidecar is lower than the one in the writer registry",
    StartsWithTwin "starts-with-twin" breaks "ROL-REFUSE":
        "a node starts although two members have the same 16-bit node ID",
    StartsOnOtherCutover "starts-on-other-cutover" breaks "ROL-REFUSE":
        "a node starts although its sidecar and its snapshot disagree on the index at which log encryption was enabled",
    EpochTruncated "epoch-truncated" breaks "ROL-REFUSE":
        "a local_epoch that exceeds 16 bits is truncated instead of causing the request to be rejected",
    CutsOverWithoutKeys "cuts-over-without-keys" breaks "ROL-REFUSE":
        "enable-raft-envelope succeeds before bootstrap and has no effect",
    BarrierLosesWrite "barrier-loses-write" breaks "ROL-BARRIER":
        "a write that is blocked while log encryption is being enabled is acknowledged and then dropped",
    BarrierDoublesWrite "barrier-doubles-write" breaks "ROL-BARRIER":
        "a write that is blocked while log encryption is being enabled is proposed twice",
    BarrierStaysShut "barrier-stays-shut" breaks "ROL-BARRIER":
        "the barrier that blocks writes while log encryption is being enabled is never lifted",
    CutoverMoves "cutover-moves" breaks "ROL-IDEMPOTENT":
        "a repeated enable-raft-envelope is proposed again and moves the index at which log encryption starts",
    RotatesOnFollower "rotates-on-follower" breaks "ROL-STARTUP-ROTATE":
        "with rotate-on-startup, a follower triggers a key rotation, although only the leader should",
    RotatesTwice "rotates-twice" breaks "ROL-STARTUP-ROTATE":
        "with rotate-on-startup, the leader rotates twice",
    AddsIncapable "adds-incapable" breaks "ROL-MEMBER":
        "once storage encryption is enabled, a member is added without checking that it supports encryption",
    StartsWithoutFlag "starts-without-flag" breaks "ROL-DOWNGRADE":
        "a node starts without --encryption-enabled although it has a sidecar",
    ProposesUnopened "proposes-unopened-keys" breaks "ROL-GATE":
        "the leader proposes a new key without checking that the KEK can unwrap it",
    TrustsEpochs "trusts-epochs" breaks "ROL-GATE":
        "the leader accepts an admin request in which the proposing node's nonce epoch is higher than that node's \
         epoch in the writer registry",
    OldKeyReturns "old-key-returns" breaks "ROL-IDEMPOTENT":
        "a duplicate of an old rotation request reactivates the old key, even after a newer rotation",
    SidecarByRelease "sidecar-by-release" breaks "ROL-RESTART":
        "a node that is rolled back to an earlier release restores the outdated sidecar that it had when it last ran \
         that release",
    LogDirNotSynced "log-dir-not-synced" breaks "DUR":
        "the Raft log is moved to a new directory without an fsync of the parent directory",
    TornEntryAccepted "torn-entry-accepted" breaks "CONV":
        "a log entry is fsynced first without its data and then with it, so a crash in between leaves an empty entry \
         that recovery accepts",
    SnapshotNotSynced "snapshot-not-synced" breaks "ROL-RESTART":
        "the log is truncated at a snapshot before the snapshot file or the state database is fsynced",
    FailedSyncIgnored "failed-sync-ignored" breaks "DUR":
        "a node ignores a failed fsync of its log, and treats the unsynced entries as durable",
    OldLogRemovedEarly "old-log-removed-early" breaks "ROL-RESTART":
        "the old log directory is removed before the new one is durable",
    SnapshotRevivesStrings "snapshot-revives-strings" breaks "OBJ":
        "snapshot files still contain strings that were deleted in the preceding 100 entries",
    LastMemberReturns "last-member-returns" breaks "OBJ":
        "the last member removed from a set reappears when another member is added",
    ListReturnsInExec "list-returns-in-exec" breaks "OBJ":
        "if one EXEC deletes a list and then appends to it with RPUSH, the deleted items reappear",
    HashFieldReturns "hash-field-returns" breaks "OBJ":
        "a new leader still returns hash fields that were deleted in the 100 entries before its election",
    ConditionsOnOldState "conditions-on-old-state" breaks "LIN":
        "for two seconds after its election, every leader except the cluster's first evaluates SET NX, SET XX and \
         compare-and-set against the state that it had when it was elected",
    SnapshotValueInLog "snapshot-value-in-log" breaks "ENC-PLAIN":
        "after installing a snapshot, a node decrypts its longest value to test the keys and logs the plaintext",
    ListsKeepKey "lists-keep-key" breaks "ENC-ROTATE":
        "after a rotation, a node keeps encrypting list items with the key used for the list's first item",
    LargeValuesKeepKey "large-values-keep-key" breaks "ENC-ROTATE":
        "a node ignores rotations for values of 4 KiB or more, and encrypts all of them with the same key until it \
         restarts",
    SnapshotHidesRotation "snapshot-hides-rotation" breaks "ENC-ROTATE":
        "a node that learns of a rotation from a snapshot registers as a writer for the new key but keeps encrypting \
         values with the previous one",
    LeaderKeepsRaftKey "leader-keeps-raft-key" breaks "ENC-ROTATE":
        "the leader ignores rotations of the Raft key, and keeps encrypting log entries with the key that was active \
         when it proposed the first command of its term",
    RotationSlowsSealing "rotation-slows-sealing" breaks "AVAIL":
        "after a rotation, encrypting a value takes 3 ms longer for each older key",
    LargeValuesMixed "large-values-mixed" breaks "LIN":
        "when a value larger than 64 KiB is encrypted, everything after its first 64 KiB is replaced with bytes from \
         the previous such value, if that value was at least as long",
    WritesWaitForSlowest "writes-wait-for-slowest" breaks "AVAIL":
        "the leader blocks writes while any member, even one that is down, lags by more than 500 entries",
    VotesRarely "votes-rarely" breaks "AVAIL":
        "after every election except the cluster's first, nodes neither request nor grant votes for ten seconds",
    BackOffGrows "back-off-grows" breaks "AVAIL":
        "a node that cannot reach a member quadruples its backoff before each retry",
    ForwardsToOldLeader "forwards-to-old-leader" breaks "AVAIL":
        "a follower keeps forwarding commands to a former leader until that node rejects them",
    SnapshotStopsWrites "snapshot-stops-writes" breaks "AVAIL":
        "the leader blocks writes for a second whenever it starts writing a snapshot",
    LaterLeadersSlow "later-leaders-slow" breaks "AVAIL":
        "every leader except the cluster's first delays each response by 150 ms",
    ReconnectedNodeLate "reconnected-node-late" breaks "AVAIL":
        "after a node's connection to a leader has failed once, the node delays every forwarded command by 40 ms",
    SlowCommandInLog "slow-command-in-log" breaks "ENC-PLAIN":
        "once values are encrypted, a node logs commands that take more than a second, including their values",
    ConnectionsNeverFreed "connections-never-freed" breaks "AVAIL":
        "a node leaks each connection that a client closes during a command, and stops accepting connections after \
         200 leaks",
    RemovedMemberCounts "removed-member-counts" breaks "AVAIL":
        "a node keeps counting a removed member toward quorums until it restarts",
    SnapshotSentAgain "snapshot-sent-again" breaks "CONV":
        "when a member needs a second snapshot, for example after a disk replacement, the leader sends the first \
         snapshot's file again",
    OldSidecarAccepted "old-sidecar-accepted" breaks "ROL-REFUSE":
        "a node whose sidecar predates a key rotation starts anyway if the rotation entry is still in its log, and \
         never adds the new key to the sidecar",
    LeaseByWallClock "lease-by-wall-clock" breaks "LIN":
        "the leader serves reads under a 400 ms lease that it measures with its wall clock",
    ReadsByWallClock "reads-by-wall-clock" breaks "LIN":
        "when the leader reads a string key, it ignores writes whose timestamps are ahead of its wall clock",
    LateAnswerTaken "late-answer-taken" breaks "LIN":
        "a node reuses the request numbers of forwarded commands after a leader change, so a late response from \
         the old leader is matched to a newer command",
    LostAnswerRepeated "lost-answer-repeated" breaks "SSER":
        "a node resends a forwarded command if the connection is reset and the leader is unchanged, so the command \
         runs twice if only its response was lost",
    SlowSnapshotForgotten "slow-snapshot-forgotten" breaks "CONV":
        "the leader abandons a snapshot transfer that takes more than 300 ms and stops replicating to that member",
    LostCommitAborted "lost-commit-aborted" breaks "GROUP-ATOMIC":
        "if one Raft group does not respond to a commit, the transaction coordinator aborts the transaction in the \
         other groups, although the commit may have succeeded",
    LockNeverCleared "lock-never-cleared" breaks "AVAIL":
        "a command waits forever for a transaction's lock, even if the coordinator is gone",
    ReadsPassLocks "reads-pass-locks" breaks "GROUP-ATOMIC":
        "reads ignore transaction locks, so they can see a transaction's writes in one Raft group before the other \
         groups have applied the transaction",
    GroupsReadInTurn "groups-read-in-turn" breaks "GROUP-ORDER":
        "a read-only transaction takes no locks and reads the groups one after another",
    SplitMovesKeys "split-moves-keys" breaks "LIN":
        "the node that splits a range routes the upper half to the next group, while all other nodes keep routing \
         it to the original group",
    GroupStaysClear "group-stays-clear" breaks "ENC-PLAIN":
        "storage encryption takes effect only in the first Raft group",
    TimestampWithoutGroup "timestamp-without-group" breaks "SSER":
        "all groups generate the same sequence of timestamps, so a transaction is mistaken for an already \
         committed one from another group",
    WaitsForOldLeader "waits-for-old-leader" breaks "AVAIL":
        "nodes vote only for the last leader that they knew, so the cluster never fails over",
    SlowFailover "slow-failover" breaks "AVAIL":
        "nodes do not take part in elections for the first 6.5 seconds after they lose the leader",
    RotationBlocksCommands "rotation-blocks-commands" breaks "AVAIL":
        "the leader rejects all commands for 7 seconds while it handles a key rotation",
    CutoverBlocksCommands "cutover-blocks-commands" breaks "AVAIL":
        "the leader rejects all commands for 7 seconds while it enables storage encryption",
    ClockJumpStopsService "clock-jump-stops-service" breaks "AVAIL":
        "the leader rejects all commands while its wall clock is wrong by more than a second",
    WrongReplyType "wrong-reply-type" breaks "ERR":
        "every 500th command gets an empty array as its reply",
    SidecarWorldReadable "sidecar-world-readable" breaks "ENC-KEYS-SECRET":
        "the sidecar is written with mode 0644",
    RewrapStaleKeys "rewrap-stale-keys" breaks "RWR-SAME":
        "a rewrap replaces the whole key set with the one that the leader read 500 ms earlier, so a concurrent \
         rotation is lost",
    RewrapLiftsIndex "rewrap-lifts-index" breaks "RWR-SAME":
        "a node that cannot reach the KMS skips a rotation entry if a rewrap entry follows it in the log, so the \
         node's sidecar later has the latest applied index but lacks the new key",
    RewrapActiveOnly "rewrap-active-only" breaks "RWR-NEW":
        "a rewrap with a new KEK version omits the inactive keys",
    StaleKekCheck "stale-kek-check" breaks "RWR-REPLAY":
        "a node checks its KEK at startup by unwrapping a saved copy of a wrapped key, but a rewrap does not update \
         that copy",
    RetireCountsLiveRows "retire-counts-live-rows" breaks "RET-GONE":
        "the rewrite job re-encrypts only the current version of each row, so a key can be retired while snapshots, \
         journals and the Raft log still hold data encrypted with it",
    RetireSkipsOffline "retire-skips-offline" breaks "RET-GONE":
        "a key is retired without checking unreachable members, whose data is still encrypted with it",
    RetireAcceptsActiveKey "retire-accepts-active-key" breaks "RET-REFUSE":
        "the leader accepts a request to retire the active key",
    RetiredKeyReturns "retired-key-returns" breaks "RET-ID":
        "a delayed duplicate of a rotation request reactivates a retired key",
    CursorBeforeRows "cursor-before-rows" breaks "RET-READ":
        "the rewrite job marks rows as done 100 ms before it writes them, so after a crash the old key can be retired \
         while those rows are still encrypted with it",
    RewriteDropsExpiry "rewrite-drops-expiry" breaks "RWT-SAME":
        "the rewrite job removes the expiry of each row that it rewrites",
    RewriteRevivesRows "rewrite-revives-rows" breaks "RWT-SAME":
        "the rewrite job writes rows back 100 ms after reading them, even if they were replaced in the meantime",
    RewriteSecondCounter "rewrite-second-counter" breaks "ENC-NONCE":
        "the rewrite job uses its own copy of the nonce counter, so it reuses the nonces of regular writes",
    KmsTimeoutHalts "kms-timeout-halts" breaks "KMS-RUN":
        "a node that cannot reach the KMS while applying an entry halts as if it had the wrong KEK",
    KmsOutageIsMismatch "kms-outage-is-mismatch" breaks "KMS-START":
        "a node that cannot reach the KMS at startup reports a wrong KEK",
    EngineMarkerRenamed "engine-marker-renamed" breaks "ROL-RESTART":
        "release 6f and later use a new name for the Raft engine in the data directory, so a node refuses to start \
         after an upgrade from a build that wrote the old name",
    CompressedNotEncrypted "compressed-not-encrypted" breaks "ENC-PLAIN":
        "a compressed value gets an envelope header, but is not encrypted",
    CompressesTooEarly "compresses-too-early" breaks "ROL-RESTART":
        "release 9 writes V2 envelopes while a member on 6d can't read them, so that member halts after it receives a \
         snapshot",
    OldKeysEvicted "old-keys-evicted" breaks "DUR":
        "a node decrypts list items with only its two newest storage keys, so two rotations make old lists unreadable",
}

/// The bugs that are enabled in this process.
static ON: OnceLock<Vec<Bug>> = OnceLock::new();

/// Returns all seeded bugs.
pub fn catalogue() -> &'static [BugInfo] {
    CATALOGUE
}

/// Enables bugs for the lifetime of this process, which runs exactly one node. Only the first call has an effect.
pub fn switch_on(bugs: &[Bug], release: Release) {
    let mut bugs = bugs.to_vec();
    if bugs.contains(&Bug::DropsWritesFrom6d) && release >= Release::Stage6D {
        bugs.push(Bug::FollowerDropsWrites);
    }
    // A second node in the same process would inherit the first node's bugs, but a process never runs more than one
    // node.
    let _ = ON.set(bugs);
}

/// Returns true if the bug is enabled.
pub fn on(bug: Bug) -> bool {
    ON.get().is_some_and(|bugs| bugs.contains(&bug))
}

/// Like [`on`], but also logs that the bug took effect. Call it at the point where the bug changes behavior.
pub fn acts(bug: Bug) -> bool {
    let acts = on(bug);
    if acts {
        took_effect(bug);
    }
    acts
}

/// The bugs that have taken effect in this process.
static TOOK_EFFECT: Mutex<Vec<Bug>> = Mutex::new(Vec::new());

/// Logs that a bug took effect, once per bug and process.
pub fn took_effect(bug: Bug) {
    let mut known = TOOK_EFFECT.lock().unwrap_or_else(PoisonError::into_inner);
    if !known.contains(&bug) {
        known.push(bug);
        tracing::info!("seeded bug {} took effect", bug.name());
    }
}

impl Bug {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        CATALOGUE[self as usize].name
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        CATALOGUE
            .iter()
            .find(|info| info.name == text)
            .map(|info| info.bug)
            .ok_or_else(|| {
                let names: Vec<_> = CATALOGUE.iter().map(|info| info.name).collect();
                format!("unknown bug '{text}'; known: {}", names.join(", "))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bug_names_round_trip() {
        for (index, info) in catalogue().iter().enumerate() {
            assert_eq!(info.bug as usize, index);
            assert_eq!(info.name.parse(), Ok(info.bug));
            assert_eq!(info.bug.name(), info.name);
            assert!(!on(info.bug));
        }
    }
}
