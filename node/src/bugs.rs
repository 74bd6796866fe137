//! Seeded bugs: each breaks one named invariant, is off by default, and exists
//! so that the suite can prove it would find it.

use std::str::FromStr;
use std::sync::{Mutex, OnceLock, PoisonError};

use crate::release::Release;

/// The description of a [`Bug`].
#[derive(Clone, Copy, Debug)]
pub struct BugInfo {
    /// The bug itself.
    pub bug: Bug,
    /// The name used on the command line.
    pub name: &'static str,
    /// What the store does wrong.
    pub does: &'static str,
    /// The invariant a checker must report as violated.
    pub breaks: &'static str,
}

macro_rules! bugs {
    ($($variant:ident $name:literal breaks $breaks:literal: $does:literal,)*) => {
        /// A defect that can be switched on with `--bug NAME`.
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
        "serves reads from the local state of whatever node is asked, without a read index and without forwarding",
    LostWrite "lost-write" breaks "LIN":
        "a leader acknowledges a write once it is in its own log and ships it to the others up to 100 ms later, so that writes are lost when leadership changes",
    DoubleApply "double-apply" breaks "SSER":
        "a freshly elected leader, which learns of commits only from heartbeats, proposes again the RPUSH-carrying entries of its log's tail that it did not know to be committed",
    SnapshotDropsRows "snapshot-drops-rows" breaks "DUR":
        "a snapshot file leaves out every 16th row, unless it is one of the keys",
    FollowerDropsWrites "follower-drops-writes" breaks "CONV":
        "a follower skips every 50th command that it applies",
    DropsWritesFrom6d "drops-writes-from-6d" breaks "CONV":
        "as follower-drops-writes, and only in release 6d and later ones",
    LeaderHesitates "leader-hesitates" breaks "AVAIL":
        "a leader elected in any but the first term takes no writes for 60 seconds",
    LateLocalRead "late-local-read" breaks "LIN":
        "a node that finds no leader for 1.5 seconds answers a read from its own state",
    ForwardsNothing "forwards-nothing" breaks "AVAIL":
        "a node that has led forwards no command once another leads",
    TypeAtLeaderOnly "type-at-leader-only" breaks "AVAIL":
        "a follower refuses the command TYPE, and answers all others",
    SlowsDown "slows-down" breaks "AVAIL":
        "each thousand entries that were applied make the next ones take 10 ms longer, up to 50 ms",
    GrpcFallsSilent "grpc-falls-silent" breaks "AVAIL":
        "a node that has applied 500 entries gives clients no answer over gRPC any more",
    FollowerStandsStill "follower-stands-still" breaks "CONV":
        "a follower that has applied 500 entries applies nothing more",
    LostIncrements "lost-increments" breaks "OBJ":
        "INCR, HINCRBY and ZINCRBY read the number first and then write the next one, whatever came between",
    SizeNotReloaded "size-not-reloaded" breaks "OBJ":
        "a node keeps the sizes for HLEN, SCARD and ZCARD in memory, and installing a snapshot leaves them as they were",
    ExpiryForgotten "expiry-forgotten" breaks "OBJ":
        "to the reads of a new leader, keys that were set before its election and run out after it live on",
    IdleLeaderAlone "idle-leader-alone" breaks "LIN":
        "a leader without a command for a second answers the reads of the next second without asking a majority, also if another leads by then",
    ExecInSteps "exec-in-steps" breaks "OBJ":
        "the commands of an EXEC that writes go into the log one by one",
    ReadsInSteps "reads-in-steps" breaks "OBJ":
        "the reads of an EXEC that only reads see the state one after another",
    TransferUnchecked "transfer-unchecked" breaks "OBJ":
        "the transfer script reads both balances first and then writes them, whatever came between",
    RefusedYetApplied "refused-yet-applied" breaks "ERR":
        "one write in 100 is proposed and yet answered with `invalid request`",
    CleartextValues "cleartext-values" breaks "ENC-PLAIN":
        "after phase 1, one value in 20 is stored in the clear",
    ValueInTemporary "value-in-temporary" breaks "ENC-PLAIN":
        "the last written value is kept in a temporary file beside the state",
    ValueInLog "value-in-log" breaks "ENC-PLAIN":
        "a node logs one write in 50 with its value",
    NonceCounterRestarts "nonce-counter-restarts" breaks "ENC-NONCE":
        "the write counter of storage nonces starts again at 1 after 500 values",
    EpochRestarts "epoch-restarts" breaks "ENC-NONCE":
        "a restart seals under the epoch of the process before it",
    NonceRandom "nonce-random" breaks "ENC-NONCE-FORM":
        "storage nonces are random bytes",
    NonceOfLeader "nonce-of-another" breaks "ENC-NONCE-FORM":
        "storage nonces carry a node id that no member has",
    AadWithoutKey "aad-without-key" breaks "ENC-OPEN":
        "a storage envelope's AAD leaves out the row's key",
    WrongKeyId "wrong-key-id" breaks "ENC-OPEN":
        "after a rotation, values are sealed under the old key and say that it is the new one",
    CleartextAboveCutover "cleartext-above-cutover" breaks "ENC-BOUNDARY":
        "a leader puts one entry in 20 above the cutover into the log in the clear, and all replicas accept it",
    SnapshotLosesCutover "snapshot-loses-cutover" breaks "ENC-BOUNDARY":
        "snapshot files have no cutover in their header",
    CutoverEntrySealed "cutover-entry-sealed" breaks "ENC-BOUNDARY":
        "the cutover index that replicas keep is one too low, so that the cutover entry itself is above it",
    BootstrapReplacesKeys "bootstrap-replaces-keys" breaks "ENC-ORDER":
        "a second bootstrap replaces the keys of the first",
    FollowerKeepsOldKey "follower-keeps-old-key" breaks "ENC-AGREE":
        "nodes whose full id is even go on naming, and using, the old storage key after a rotation",
    SidecarNotSynced "sidecar-not-synced" breaks "ENC-SIDECAR-DURABLE":
        "a sidecar is renamed into place without having been fsynced",
    SidecarDirNotSynced "sidecar-dir-not-synced" breaks "ENC-SIDECAR-DURABLE":
        "the folder of a sidecar is not fsynced after the rename",
    SidecarLate "sidecar-late" breaks "ENC-SIDECAR-DURABLE":
        "a rotation is acknowledged at once and its sidecar written two seconds later",
    SidecarIndexGoesBack "sidecar-index-goes-back" breaks "ENC-SIDECAR-MONO":
        "a start writes its sidecar with a raft_applied_index one lower than it was",
    EpochNotSynced "epoch-not-synced" breaks "ENC-EPOCH":
        "the epoch of a start is used at once and written to the sidecar ten seconds later, and used again when the process ends before",
    SealsUnregistered "seals-unregistered" breaks "ENC-EPOCH":
        "a process seals under its new epoch without registering it",
    LearnerWithoutRows "learner-without-rows" breaks "ENC-REGISTRY":
        "a learner is added without registry rows and never registers",
    RegistryTakesLower "registry-takes-lower" breaks "ENC-REGISTRY":
        "a registration with a lower epoch is accepted and puts last_seen back",
    KekInLog "kek-in-log" breaks "ENC-KEYS-SECRET":
        "a start logs the KEK in hex",
    DekInTemporary "dek-in-temporary" breaks "ENC-KEYS-SECRET":
        "an unwrapped DEK is left in a temporary file beside the state",
    DekInAnswer "dek-in-answer" breaks "ENC-KEYS-SECRET":
        "GetSidecarState answers with unwrapped DEKs",
    RotationDropsOldKey "rotation-drops-old-key" breaks "ENC-RETIRE":
        "a rotation takes the old storage key out of the sidecar at once, while values are still sealed under it",
    PhaseOneTurnsOff "phase-one-turns-off" breaks "ENC-ONEWAY":
        "a restart forgets that phase 1 is on: the sidecar says so, and values lie in the clear until the next rotation",
    GateTwoOfThree "gate-two-of-three" breaks "ROL-GATE":
        "mutators do not look whether --encryption-enabled is set",
    InertProposes "6a-proposes" breaks "ROL-6A-INERT":
        "a 6A takes RegisterEncryptionWriter and proposes it",
    HaltSkips "6a-skips" breaks "ROL-HALT":
        "a member that cannot apply an encryption entry skips it",
    HaltAdvances "halt-advances" breaks "ROL-HALT":
        "a member that halts has moved its applied index past the entry first",
    HaltedServes "halted-serves" breaks "ROL-HALT":
        "a halted member stays up and answers reads from its own state",
    RefusesAfterSnapshot "refuses-after-snapshot" breaks "ROL-RESTART":
        "a start is refused when the log no longer holds the last encryption entry",
    ReplayHalts "replay-halts" breaks "ROL-RESTART":
        "a restart whose log still has the bootstrap entry is refused: the cluster is bootstrapped already",
    StateBeforeSidecar "state-before-sidecar" breaks "ROL-RESTART":
        "a rotation is in the state 50 ms before it is in the sidecar, so that a node killed in between refuses to start",
    HaltLeavesMark "halt-leaves-mark" breaks "ROL-RECOVER":
        "a halt leaves a mark on disk that no later start gets past",
    CapabilityForgetsLearners "capability-forgets-learners" breaks "ROL-CAPABLE":
        "a cutover asks only voters whether they are capable",
    CapabilityTrustsSilence "capability-trusts-silence" breaks "ROL-CAPABLE":
        "a member that cannot be asked counts as capable",
    CapableWithoutFlag "capable-without-flag" breaks "ROL-CAPABLE":
        "a member says that it is capable as soon as it has a sidecar path, whatever its flag and KEK",
    GuardRepairs "guard-repairs" breaks "ROL-REFUSE":
        "a start whose sidecar is behind the log writes a new one instead of refusing",
    GuardConsumesEpoch "guard-consumes-epoch" breaks "ROL-REFUSE":
        "a refused start has raised the sidecar's epoch first",
    GuardSkipsKek "guard-skips-kek" breaks "ROL-REFUSE":
        "a start does not look whether the sidecar's keys open under its KEK",
    StartsWithoutKek "starts-without-kek" breaks "ROL-REFUSE":
        "a start with --encryption-enabled and without --kekFile is not refused",
    StartsWithoutSync "starts-without-sync" breaks "ROL-REFUSE":
        "a start whose sidecar's folder cannot be synced is not refused",
    StartsExhausted "starts-exhausted" breaks "ROL-REFUSE":
        "a start under a key whose epochs are used up is not refused, and seals under the last one again",
    StartsWithOldEpoch "starts-with-old-epoch" breaks "ROL-REFUSE":
        "a start whose sidecar has an epoch that is behind the registry is not refused",
    StartsWithTwin "starts-with-twin" breaks "ROL-REFUSE":
        "a start in a cluster of which two members share the 16 bits of their ids is not refused",
    StartsOnOtherCutover "starts-on-other-cutover" breaks "ROL-REFUSE":
        "a start whose sidecar has another cutover index than its snapshot is not refused",
    EpochTruncated "epoch-truncated" breaks "ROL-REFUSE":
        "a local_epoch of more than 16 bits on the wire is cut to its lowest 16",
    CutsOverWithoutKeys "cuts-over-without-keys" breaks "ROL-REFUSE":
        "enable-raft-envelope before the bootstrap is accepted, and does nothing",
    BarrierLosesWrite "barrier-loses-write" breaks "ROL-BARRIER":
        "a write that waits behind the phase-2 barrier is acknowledged and dropped",
    BarrierDoublesWrite "barrier-doubles-write" breaks "ROL-BARRIER":
        "a write that waits behind the phase-2 barrier is proposed twice",
    BarrierStaysShut "barrier-stays-shut" breaks "ROL-BARRIER":
        "the phase-2 barrier is not lifted after the cutover",
    CutoverMoves "cutover-moves" breaks "ROL-IDEMPOTENT":
        "a repeated enable-raft-envelope is proposed again and moves the cutover index",
    RotatesOnFollower "rotates-on-follower" breaks "ROL-STARTUP-ROTATE":
        "with rotate-on-startup, a follower asks the leader to rotate",
    RotatesTwice "rotates-twice" breaks "ROL-STARTUP-ROTATE":
        "with rotate-on-startup, a leader rotates twice",
    AddsIncapable "adds-incapable" breaks "ROL-MEMBER":
        "after phase 1, a member is added without being asked whether it is capable",
    StartsWithoutFlag "starts-without-flag" breaks "ROL-DOWNGRADE":
        "a start without --encryption-enabled is not refused though there is a sidecar",
    ProposesUnopened "proposes-unopened-keys" breaks "ROL-GATE":
        "a leader proposes a new key without looking whether it opens under the KEK",
    TrustsEpochs "trusts-epochs" breaks "ROL-GATE":
        "a leader proposes with any epoch that a request names, if it is not lower than the registered one",
    OldKeyReturns "old-key-returns" breaks "ROL-IDEMPOTENT":
        "a rotation that arrives again after a later one makes its key the active one",
    SidecarByRelease "sidecar-by-release" breaks "ROL-RESTART":
        "a release that is started again after another one goes on with the sidecar that it had then",
    LogDirNotSynced "log-dir-not-synced" breaks "DUR":
        "the log goes on in a new folder without an fsync of the one above it",
    TornEntryAccepted "torn-entry-accepted" breaks "CONV":
        "an entry is fsynced before its data is, and a start takes one without data for an empty one",
    SnapshotNotSynced "snapshot-not-synced" breaks "ROL-RESTART":
        "the log is cut at a snapshot while neither its file nor the state was fsynced",
    FailedSyncIgnored "failed-sync-ignored" breaks "DUR":
        "a node goes on with entries in memory when the fsync of its log has failed",
    OldLogRemovedEarly "old-log-removed-early" breaks "ROL-RESTART":
        "the old folder of the log is removed before the new one is durable",
    SnapshotRevivesStrings "snapshot-revives-strings" breaks "OBJ":
        "a snapshot file still has the strings that the last hundred entries before it deleted",
    LastMemberReturns "last-member-returns" breaks "OBJ":
        "the last member that is taken out of a set is back as soon as another one is added",
    ListReturnsInExec "list-returns-in-exec" breaks "OBJ":
        "an RPUSH behind the DEL of its list, both in one EXEC, appends to the deleted items",
    HashFieldReturns "hash-field-returns" breaks "OBJ":
        "a new leader still finds the fields of hashes that the last hundred entries before its election deleted",
    ConditionsOnOldState "conditions-on-old-state" breaks "LIN":
        "for two seconds after its election, but the cluster's first, a leader decides SET NX, SET XX and compare-and-set by the state that it had then",
    SnapshotValueInLog "snapshot-value-in-log" breaks "ENC-PLAIN":
        "a node that has installed a snapshot opens its longest value to try the keys, and logs it",
    ListsKeepKey "lists-keep-key" breaks "ENC-ROTATE":
        "a node goes on sealing the items of a list under the key of the list's first one, also after a rotation",
    LargeValuesKeepKey "large-values-keep-key" breaks "ENC-ROTATE":
        "values of 4 KiB and more go on being sealed under the key of the process' first such value, also after a rotation",
    SnapshotHidesRotation "snapshot-hides-rotation" breaks "ENC-ROTATE":
        "a node that learns of a rotation from a snapshot registers under the key, and goes on sealing values under the one before",
    LeaderKeepsRaftKey "leader-keeps-raft-key" breaks "ENC-ROTATE":
        "a leader goes on sealing commands in the log under the key of its first one, also after a rotation",
    RotationSlowsSealing "rotation-slows-sealing" breaks "AVAIL":
        "after a rotation each value takes 3 ms longer to seal for every older key",
    LargeValuesMixed "large-values-mixed" breaks "LIN":
        "a sealed value of more than 64 KiB has, behind these, the bytes of the one before it, if that was as long",
    WritesWaitForSlowest "writes-wait-for-slowest" breaks "AVAIL":
        "a leader takes no changes while any member, also one that is down, lacks more than 500 entries of its log",
    VotesRarely "votes-rarely" breaks "AVAIL":
        "after any election but the cluster's first, nodes neither ask for votes nor give any for ten seconds",
    BackOffGrows "back-off-grows" breaks "AVAIL":
        "a node that can't reach a member waits four times as long before each further attempt",
    ForwardsToOldLeader "forwards-to-old-leader" breaks "AVAIL":
        "a follower goes on passing commands to the leader that it knew first, until that one refuses them",
    SnapshotStopsWrites "snapshot-stops-writes" breaks "AVAIL":
        "a leader takes no changes for a second whenever it begins to write a snapshot",
    LaterLeadersSlow "later-leaders-slow" breaks "AVAIL":
        "every leader but the cluster's first delays each response by 150 ms",
    ReconnectedNodeLate "reconnected-node-late" breaks "AVAIL":
        "a node whose connection to a leader has broken passes each command on 40 ms late from then on",
    SlowCommandInLog "slow-command-in-log" breaks "ENC-PLAIN":
        "once values are sealed, a node logs commands that took over a second, with their values",
    ConnectionsNeverFreed "connections-never-freed" breaks "AVAIL":
        "a node never frees connections that clients closed while a command ran, and with 200 of them takes no new ones",
    RemovedMemberCounts "removed-member-counts" breaks "AVAIL":
        "a node goes on counting a removed member for majorities until it restarts",
    SnapshotSentAgain "snapshot-sent-again" breaks "CONV":
        "a leader that sends a member a second snapshot, maybe after its disk was replaced, sends the file of the first",
    OldSidecarAccepted "old-sidecar-accepted" breaks "ROL-REFUSE":
        "a start takes an older sidecar as long as its log still has the rotation since then, and never applies that again",
    LeaseByWallClock "lease-by-wall-clock" breaks "LIN":
        "a leader answers reads alone for 400 ms after a majority has confirmed it, by its wall clock",
    ReadsByWallClock "reads-by-wall-clock" breaks "LIN":
        "a leader reads strings as of the time that its wall clock shows, also when some were written later than that",
    LateAnswerTaken "late-answer-taken" breaks "LIN":
        "a node numbers the commands that it has passed on and frees all numbers when another node leads, so that a late answer of the leader before is taken for that to a later command",
    LostAnswerRepeated "lost-answer-repeated" breaks "SSER":
        "a node passes a command on again if its connection to the leader is reset and the same leader leads, though only the answer may be lost",
    SlowSnapshotForgotten "slow-snapshot-forgotten" breaks "CONV":
        "a leader gives up a snapshot that takes over 300 ms to send, and sends that member nothing more",
    LostCommitAborted "lost-commit-aborted" breaks "GROUP-ATOMIC":
        "a coordinator that gets no answer to a transaction's commit aborts the parts in the other groups, though the commit may have taken effect",
    LockNeverCleared "lock-never-cleared" breaks "AVAIL":
        "a command waits for a transaction's lock for ever, also when the coordinator is gone",
    ReadsPassLocks "reads-pass-locks" breaks "GROUP-ATOMIC":
        "reads don't wait for locks, and so see a committed transaction in its last group before the others have it",
    GroupsReadInTurn "groups-read-in-turn" breaks "GROUP-ORDER":
        "a transaction that only reads takes no locks, and reads one group after the other",
    SplitMovesKeys "split-moves-keys" breaks "LIN":
        "the node that splits a range sends the keys of the upper half to the next group, and all other nodes keep them in their group",
    GroupStaysClear "group-stays-clear" breaks "ENC-PLAIN":
        "the storage cutover takes effect in the first Raft group only",
    TimestampWithoutGroup "timestamp-without-group" breaks "SSER":
        "each group counts its timestamps alike, so that a transaction is taken for another group's that is committed already",
    WaitsForOldLeader "waits-for-old-leader" breaks "AVAIL":
        "nodes vote only for the last leader that they knew, so the cluster never fails over",
    SlowFailover "slow-failover" breaks "AVAIL":
        "nodes take part in no election for the first 6.5 seconds after they lose the leader",
    RotationBlocksCommands "rotation-blocks-commands" breaks "AVAIL":
        "the leader rejects all commands for 7 seconds while it handles a key rotation",
    CutoverBlocksCommands "cutover-blocks-commands" breaks "AVAIL":
        "the leader rejects all commands for 7 seconds while it handles the storage cutover",
    ClockJumpStopsService "clock-jump-stops-service" breaks "AVAIL":
        "the leader rejects all commands while its wall clock is wrong by more than a second",
    WrongReplyType "wrong-reply-type" breaks "ERR":
        "every 500th command gets an empty array as its reply",
    SidecarWorldReadable "sidecar-world-readable" breaks "ENC-KEYS-SECRET":
        "the sidecar is written with mode 0644",
}

/// The bugs of this process.
static ON: OnceLock<Vec<Bug>> = OnceLock::new();

/// Every seeded bug there is.
pub fn catalogue() -> &'static [BugInfo] {
    CATALOGUE
}

/// Switches bugs on, once, for as long as this process runs: a process is one node.
pub fn switch_on(bugs: &[Bug], release: Release) {
    let mut bugs = bugs.to_vec();
    if bugs.contains(&Bug::DropsWritesFrom6d) && release >= Release::Stage6D {
        bugs.push(Bug::FollowerDropsWrites);
    }
    // A second node in one process would keep the first one's bugs; there is none.
    let _ = ON.set(bugs);
}

/// Whether a bug is on.
pub fn on(bug: Bug) -> bool {
    ON.get().is_some_and(|bugs| bugs.contains(&bug))
}

/// As [`on`], asked at the very place where the bug does something wrong: its node's log says so.
pub fn acts(bug: Bug) -> bool {
    let acts = on(bug);
    if acts {
        took_effect(bug);
    }
    acts
}

/// The bugs that have done something wrong in this process.
static TOOK_EFFECT: Mutex<Vec<Bug>> = Mutex::new(Vec::new());

/// Says in the node's log that a bug does something wrong, the first time that it does.
pub fn took_effect(bug: Bug) {
    let mut known = TOOK_EFFECT.lock().unwrap_or_else(PoisonError::into_inner);
    if !known.contains(&bug) {
        known.push(bug);
        tracing::info!("seeded bug {} took effect", bug.name());
    }
}

impl Bug {
    /// The name used on the command line.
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
    fn every_bug_is_found_by_its_name() {
        for (place, info) in catalogue().iter().enumerate() {
            assert_eq!(info.bug as usize, place);
            assert_eq!(info.name.parse(), Ok(info.bug));
            assert_eq!(info.bug.name(), info.name);
            assert!(!on(info.bug));
        }
    }
}
