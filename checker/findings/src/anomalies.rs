//! The signature, title and severity of each anomaly. Unlike signatures, titles can be reworded freely.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Severity::{self, Availability, Conformance, Consistency, DataLoss, Exposure};

/// The name of an anomaly, before the evidence of a violation adds details.
pub struct AnomalyName {
    pub signature: String,
    pub title: String,
    pub severity: Severity,
}

/// Returns the name of an anomaly. Two anomalies have the same title only if they share a signature.
pub fn name(invariant: &str, anomaly: &str) -> AnomalyName {
    use Anomaly as A;
    let new = |prefix: &str, stem: &str, severity, title: &str| AnomalyName {
        signature: format!("{prefix}: {stem}"),
        title: title.to_owned(),
        severity,
    };
    // Released IDs have this prefix even for some anomalies that are not found on a disk.
    let disks_as = |stem: &str, severity, title: &str| new("disks", stem, severity, title);
    let disks = |severity, title: &str| disks_as(anomaly, severity, title);
    let response = |prefix, title| new(prefix, anomaly, Consistency, title);
    let generic = |severity| {
        disks(
            severity,
            &format!("{} ({anomaly})", title_of_invariant(invariant)),
        )
    };
    let Some(known) = Anomaly::parse(anomaly) else {
        // The anomalies that only `elle-rs` defines start with the name of their family, as in `lost-update`.
        return generic(if anomaly.starts_with("lost-") {
            DataLoss
        } else {
            severity_of_invariant(invariant)
        });
    };
    match known {
        A::CanaryInTheClear | A::ClearValue => disks_as(
            "values in the clear",
            Exposure,
            "Plaintext values on disk after encryption was enabled",
        ),
        A::KeyInTheClear => disks(Exposure, "Unwrapped key on disk"),
        A::KeyFileAccessible => disks(Exposure, "Other users have access to the key file"),
        A::ClearAboveCutover => disks(
            Exposure,
            "Plaintext Raft entries after log encryption was enabled",
        ),
        A::NonceReused => disks(Exposure, "A nonce is reused with the same key"),
        A::NodeIdUnknown => disks(Conformance, "A nonce has a node ID that no member has"),
        A::EpochNotPersisted => disks(
            Conformance,
            "A node encrypts with an epoch that it has not persisted",
        ),
        A::EpochUsedAgain => disks(Conformance, "A restarted node reuses its epoch"),
        A::SealedUnregistered => disks(
            Conformance,
            "A node encrypts with an epoch that it has not registered",
        ),
        A::WriterWithoutRow => disks(
            Conformance,
            "A node that encrypts is missing from the writer registry",
        ),
        A::RetiredKeyOnDisk | A::RowUnderRetiredKey => disks_as(
            "a retired key is in use",
            DataLoss,
            "Data is still encrypted with a retired key",
        ),
        A::RetiredKeyReturned => disks(Conformance, "A retired key reappears in a sidecar"),
        A::KeyNotRewrapped => disks(Conformance, "A rewrap omits a key"),
        A::RewrapLostKey => disks(DataLoss, "A rewrap loses a key"),
        A::RewrapChangedKey => disks(DataLoss, "A rewrap changes a key"),
        A::RewriteChangedRow => disks(Consistency, "The rewrite job changes a value or its expiry"),
        A::RewriteRestoredRow => disks(Consistency, "The rewrite job restores a deleted version"),
        A::OldKeyUsed => disks(
            Conformance,
            "A node encrypts with the old key after a rotation",
        ),
        A::KeyVersionRegressed => disks(Conformance, "The active key version decreases"),
        A::KeyMissingHere => disks(DataLoss, "A node is missing a key that its data needs"),
        A::KeyDoesNotUnwrap => disks(DataLoss, "A stored key can't be unwrapped with the KEK"),
        A::DoesNotDecompress => disks(DataLoss, "A stored value can't be decompressed"),
        A::KeysReplaced => disks(DataLoss, "A second bootstrap replaces the keys"),
        A::KeyMissing => disks(DataLoss, "A key disappears from a sidecar"),
        A::DroppedKeyInUse => disks(DataLoss, "Data is encrypted with a key that was dropped"),
        A::KeyUnknown => disks(DataLoss, "Data is encrypted with a key that no node has"),
        A::SidecarMissing | A::SidecarIncomplete | A::LostWithThePower => disks_as(
            "a sidecar is lost",
            DataLoss,
            "A sidecar is lost, in whole or in part",
        ),
        A::Phase1Off => disks(Exposure, "A node turns storage encryption off"),
        A::CutoverOff => disks(Exposure, "A node turns Raft log encryption off"),
        A::CutoverRegressed => disks(Conformance, "The cutover index in a sidecar decreases"),
        A::CutoverMoved => disks(
            Conformance,
            "The index at which Raft log encryption starts changes",
        ),
        A::CutoversDiffer => disks(
            Conformance,
            "Nodes disagree on where Raft log encryption starts",
        ),
        A::AppliedIndexRegressed => disks(Conformance, "The applied index in a sidecar decreases"),
        A::EpochRegressed => disks(Conformance, "The epoch in a sidecar decreases"),
        A::CommittedThoughRefused => disks(Conformance, "A rejected key change is committed"),
        A::AcknowledgedBeforeWritten => disks(
            Conformance,
            "A key change is acknowledged before it is in a sidecar",
        ),
        A::KeysDiffer => disks(Conformance, "Nodes have different keys under the same ID"),
        A::SidecarsDiffer => disks(Conformance, "Sidecars differ between nodes"),
        A::SnapshotLosesCutover => disks(
            Conformance,
            "A snapshot does not record that Raft log encryption is enabled",
        ),
        A::ProposedTwice => disks(Consistency, "A write is in the Raft log twice"),
        A::RowDiffers | A::RowMissing => {
            disks_as("replicas differ", Consistency, "Replicas diverge")
        }
        A::ReplicaBehind => disks(Availability, "A replica does not catch up"),
        A::MemberUnserved => disks_as(
            "a node serves no client",
            Availability,
            "A running node does not serve clients",
        ),
        A::RevisionRegressed => response("revisions", "Revisions go back"),
        A::RevisionReused => response("revisions", "Two writes get the same revision"),
        A::RevisionsDiffer => {
            response("revisions", "Responses disagree on the revision of a write")
        }
        A::WatchStopped => response("watches", "A watch stops delivering events"),
        A::MissedEvent => response("watches", "A watch skips an event"),
        A::RepeatedEvent => response("watches", "A watch delivers an event twice"),
        A::EventOutOfOrder => response("watches", "A watch delivers events out of order"),
        A::UnwrittenEvent => response(
            "watches",
            "A watch delivers a change that no client requested",
        ),
        A::EarlyProgress => response(
            "watches",
            "A watch reports progress past undelivered events",
        ),
        A::StaleProgress => response("watches", "A watch reports progress behind its position"),
        A::FalseCompaction => response(
            "watches",
            "A watch is canceled although its revision is not compacted",
        ),
        A::Stalls => disks(Availability, "The cluster stalls repeatedly"),
        A::Slower => disks(Availability, "The cluster becomes persistently slower"),
        // The rules in `defects` name these anomalies from their evidence, and replace the signature and the title.
        A::Unreadable
        | A::Lost
        | A::LostAppend
        | A::LostElement
        | A::LostMessage
        | A::LostWrite => generic(DataLoss),
        A::CorruptValue
        | A::DeletedValue
        | A::DeliveredAfterDelete
        | A::DeliveredWhileHidden
        | A::DirtyRead
        | A::DuplicateElements
        | A::DuplicateMessage
        | A::DuplicateWrite
        | A::G1a
        | A::GNonadjacent
        | A::HalfTransaction
        | A::LongFork
        | A::MalformedResponse
        | A::Nonlinearizable
        | A::OutOfOrder
        | A::StaleRead
        | A::ThinAir
        | A::UnsentMessage
        | A::WrongSize
        | A::WrongTotal => generic(Consistency),
        A::LeadersApart
        | A::MajorityUnserved
        | A::Rejected
        | A::Unavailable
        | A::Exit
        | A::FailedRestart
        | A::MemberDown => generic(Availability),
        // The invariant determines what these anomalies mean for users.
        A::UnexpectedOutcome
        | A::BindingIncomplete
        | A::CiphertextChanged
        | A::CountZero
        | A::CutoverBeforeKeys
        | A::CutoverResponseMismatch
        | A::DoesNotOpen
        | A::EntryPastClosedGates
        | A::EntryInAnInertCluster
        | A::EnvelopeBelowCutover
        | A::FollowerRotated
        | A::HeaderChanged
        | A::KeyIdChanged
        | A::LastSeenRegressed
        | A::LogDamaged
        | A::LogRegressed
        | A::ManifestRegressed
        | A::Moved
        | A::NonceChanged
        | A::RaftEnvelopeInStorage
        | A::RotatedAgain
        | A::RowResurrected
        | A::RowDisappeared
        | A::RowKeyChanged
        | A::RowMalformed
        | A::RowNotAsLogged
        | A::RowNotRight
        | A::RowRegressed
        | A::SealedUnderAnotherKey
        | A::SnapshotDamaged
        | A::StateRegressed
        | A::StorageEnvelopeInLog
        | A::TableDamaged
        | A::TableLogDamaged
        | A::TableNotAsListed
        | A::TableReplaced
        | A::TagChanged
        | A::TooShort
        | A::TwoWriters
        | A::Undiagnosed
        | A::ValueHeaderChanged
        | A::IndexOrder
        | A::Malformed
        | A::PhaseOrder
        | A::ProcessAfterInfo
        | A::TimeOrder
        | A::TwoOpen
        | A::UnmatchedCompletion => generic(severity_of_invariant(invariant)),
    }
}

fn severity_of_invariant(id: &str) -> Severity {
    use Invariant as I;
    // A verdict of a later version may have an invariant that this one does not define.
    Invariant::parse(id).map_or(Conformance, |invariant| match invariant {
        I::Avail | I::RolRestart | I::RolRecover | I::RwrReplay | I::KmsRun => Availability,
        I::Lin
        | I::Sser
        | I::Dur
        | I::Err
        | I::Obj
        | I::Rev
        | I::Watch
        | I::GroupAtomic
        | I::GroupOrder
        | I::Conv
        | I::RwtSame => Consistency,
        I::RolGate
        | I::RolInert
        | I::RolHalt
        | I::RolCapable
        | I::RolRefuse
        | I::RolBarrier
        | I::RolIdempotent
        | I::RolStartupRotate
        | I::RolMember
        | I::RolDowngrade
        | I::EncPlain
        | I::EncNonce
        | I::EncNonceForm
        | I::EncOpen
        | I::EncBoundary
        | I::EncAgree
        | I::EncSidecarDurable
        | I::EncKeysSecret
        | I::EncOrder
        | I::EncSidecarMono
        | I::EncEpoch
        | I::EncRegistry
        | I::EncRotate
        | I::EncRetire
        | I::EncOneWay
        | I::RetGone
        | I::RetRead
        | I::RetRefuse
        | I::RetId
        | I::RwrNew
        | I::RwrSame
        | I::KmsStart
        | I::SelfHistory
        | I::SelfNonempty => Conformance,
    })
}

fn title_of_invariant(id: &str) -> &str {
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
