//! The titles of the findings that are named after their anomaly. Unlike signatures, titles can be reworded freely.

use keyquake_invariants::{Anomaly, Invariant};

/// Returns the title of an anomaly. Two anomalies have the same title only if they share a signature.
pub fn of_anomaly(invariant: &str, anomaly: &str) -> String {
    use Anomaly as A;
    let title = match Anomaly::parse(anomaly) {
        Some(A::CanaryInTheClear | A::ClearValue) => {
            "Plaintext values on disk after encryption was enabled"
        }
        Some(A::KeyInTheClear) => "Unwrapped key on disk",
        Some(A::KeyFileAccessible) => "Other users have access to the key file",
        Some(A::ClearAboveCutover) => "Plaintext Raft entries after log encryption was enabled",
        Some(A::NonceReused) => "A nonce is reused with the same key",
        Some(A::NodeIdUnknown) => "A nonce has a node ID that no member has",
        Some(A::EpochNotPersisted) => "A node encrypts with an epoch that it has not persisted",
        Some(A::EpochUsedAgain) => "A restarted node reuses its epoch",
        Some(A::SealedUnregistered) => "A node encrypts with an epoch that it has not registered",
        Some(A::WriterWithoutRow) => "A node that encrypts is missing from the writer registry",
        Some(A::RetiredKeyOnDisk | A::RowUnderRetiredKey) => {
            "Data is still encrypted with a retired key"
        }
        Some(A::RetiredKeyReturned) => "A retired key reappears in a sidecar",
        Some(A::KeyNotRewrapped) => "A rewrap omits a key",
        Some(A::RewrapLostKey) => "A rewrap loses a key",
        Some(A::RewrapChangedKey) => "A rewrap changes a key",
        Some(A::RewriteChangedRow) => "The rewrite job changes a value or its expiry",
        Some(A::RewriteRestoredRow) => "The rewrite job restores a deleted version",
        Some(A::OldKeyUsed) => "A node encrypts with the old key after a rotation",
        Some(A::KeyVersionRegressed) => "The active key version decreases",
        Some(A::KeyMissingHere) => "A node is missing a key that its data needs",
        Some(A::KeyDoesNotUnwrap) => "A stored key can't be unwrapped with the KEK",
        Some(A::DoesNotDecompress) => "A stored value can't be decompressed",
        Some(A::KeysReplaced) => "A second bootstrap replaces the keys",
        Some(A::KeyMissing) => "A key disappears from a sidecar",
        Some(A::DroppedKeyInUse) => "Data is encrypted with a key that was dropped",
        Some(A::KeyUnknown) => "Data is encrypted with a key that no node has",
        Some(A::SidecarMissing | A::SidecarIncomplete | A::LostWithThePower) => {
            "A sidecar is lost, in whole or in part"
        }
        Some(A::Phase1Off) => "A node turns storage encryption off",
        Some(A::CutoverOff) => "A node turns Raft log encryption off",
        Some(A::CutoverRegressed) => "The cutover index in a sidecar decreases",
        Some(A::CutoverMoved) => "The index at which Raft log encryption starts changes",
        Some(A::CutoversDiffer) => "Nodes disagree on where Raft log encryption starts",
        Some(A::AppliedIndexRegressed) => "The applied index in a sidecar decreases",
        Some(A::EpochRegressed) => "The epoch in a sidecar decreases",
        Some(A::CommittedThoughRefused) => "A rejected key change is committed",
        Some(A::AcknowledgedBeforeWritten) => {
            "A key change is acknowledged before it is in a sidecar"
        }
        Some(A::KeysDiffer) => "Nodes have different keys under the same ID",
        Some(A::SidecarsDiffer) => "Sidecars differ between nodes",
        Some(A::SnapshotLosesCutover) => {
            "A snapshot does not record that Raft log encryption is enabled"
        }
        Some(A::ProposedTwice) => "A write is in the Raft log twice",
        Some(A::RowDiffers | A::RowMissing) => "Replicas diverge",
        Some(A::ReplicaBehind) => "A replica does not catch up",
        Some(A::MemberUnserved) => "A running node does not serve clients",
        Some(A::RevisionRegressed) => "Revisions go back",
        Some(A::RevisionReused) => "Two writes get the same revision",
        Some(A::RevisionsDiffer) => "Responses disagree on the revision of a write",
        Some(A::WatchStopped) => "A watch stops delivering events",
        Some(A::MissedEvent) => "A watch skips an event",
        Some(A::RepeatedEvent) => "A watch delivers an event twice",
        Some(A::EventOutOfOrder) => "A watch delivers events out of order",
        Some(A::UnwrittenEvent) => "A watch delivers a change that no client requested",
        Some(A::EarlyProgress) => "A watch reports progress past undelivered events",
        Some(A::StaleProgress) => "A watch reports progress behind its position",
        Some(A::FalseCompaction) => "A watch is canceled although its revision is not compacted",
        Some(A::Stalls) => "The cluster stalls repeatedly",
        Some(A::Slower) => "The cluster becomes persistently slower",
        _ => return format!("{} ({anomaly})", of_invariant(invariant)),
    };
    title.to_owned()
}

fn of_invariant(id: &str) -> &str {
    use Invariant as I;
    match Invariant::parse(id) {
        Some(I::Conv) => "A replica's state is damaged",
        Some(I::EncNonceForm) => "A nonce is malformed",
        Some(I::EncOpen) => "Stored data can't be decrypted",
        Some(I::EncBoundary) => "The index at which Raft log encryption starts is inconsistent",
        Some(I::EncAgree) => "Sidecars disagree",
        Some(I::EncOrder) => "Key changes are committed in the wrong order",
        Some(I::EncSidecarMono) => "A sidecar reverts to an older state",
        Some(I::EncEpoch) => "A node uses an invalid epoch",
        Some(I::EncRegistry) => "The writer registry is inconsistent",
        Some(I::EncOneWay) => "A cutover is undone",
        Some(I::RolGate | I::RolInert) => "A key change is committed although it must be rejected",
        Some(I::RolStartupRotate) => "Rotate-on-startup rotates a key when it must not",
        Some(I::SelfHistory) => "The recorded history is malformed",
        other => other.map_or(id, |invariant| invariant.name()),
    }
}
