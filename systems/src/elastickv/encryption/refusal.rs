//! Classifies the error responses of admin calls by status code and message.
//!
//! A rejection is definite: either nothing was proposed or the proposal had no effect. If a response matches no known
//! error, the change may have been committed.

use thiserror::Error;
use tonic::{Code, Status};

macro_rules! refusals {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The reason why the store rejected a call.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Refusal { $($(#[$doc])* $variant,)* }

        impl Refusal {
            /// Returns the stable name that scripts may rely on.
            pub fn name(self) -> &'static str {
                match self { $(Refusal::$variant => $name,)* }
            }
        }
    };
}

refusals! {
    /// The node has no `--encryption-enabled` flag, KEK or sidecar path, or its release cannot propose encryption
    /// changes.
    ProposerNotConfigured = "proposer-not-configured",
    NotLeader = "not-leader",
    /// The node is the leader, but a majority did not confirm its leadership.
    LeaderNotVerified = "leader-not-verified",
    NotBootstrapped = "not-bootstrapped",
    /// The node has no sidecar file yet.
    SidecarMissing = "sidecar-missing",
    /// The node was started without `--encryptionSidecarPath`.
    SidecarPathNotConfigured = "sidecar-path-not-configured",
    SidecarUnreadable = "sidecar-unreadable",
    /// A member did not respond to the capability check.
    MemberUnreachable = "member-unreachable",
    MemberNotCapable = "member-not-capable",
    /// The capability check could not be run.
    CapabilityNotChecked = "capability-not-checked",
    /// The request to enable encryption raced with a key rotation. It had no effect and is safe to retry.
    RacedRotation = "raced-rotation",
    SeveralGroups = "several-groups",
    /// An earlier change did not finish in time.
    AnotherChangePending = "another-change-pending",
    /// In-flight writes did not finish in time, so the store gave up and unblocked writes.
    WritesNotDrained = "writes-not-drained",
    /// An earlier attempt to enable encryption had an unknown outcome, so the node must be restarted.
    CutoverUnsafe = "cutover-unsafe",
    /// This build of the store does not support the request to enable encryption.
    CutoverNotWired = "cutover-not-wired",
    /// The cluster already has keys, and a bootstrap never replaces them.
    AlreadyBootstrapped = "already-bootstrapped",
    /// The cluster's KEK cannot unwrap the key.
    KekMismatch = "kek-mismatch",
    /// The key ID is already used for different key material.
    KeyIdUsed = "key-id-used",
    KeyUnknown = "key-unknown",
/// The key to retire is the active key.
KeyActive = "key-active",
/// A member still has data that is encrypted with the key to retire.
KeyInUse = "key-in-use",
/// Some members have not finished re-encrypting their data with the active key.
RewriteRunning = "rewrite-running",
/// The leader cannot use the KMS.
KmsUnavailable = "kms-unavailable",
    /// The writer has already registered a higher epoch.
    EpochBehindRegistry = "epoch-behind-registry",
    /// The request's epoch differs from the one that the proposing node has registered.
    EpochNotRegistered = "epoch-not-registered",
    /// The proposer has not registered for the key yet.
    WriterNotRegistered = "writer-not-registered",
    /// A member has not registered for the key yet.
    MemberNotRegistered = "member-not-registered",
    NotAMember = "not-a-member",
    /// Two writers have the same 16-bit node ID, which is part of their nonces.
    NodeIdCollision = "node-id-collision",
    /// The bootstrap request does not register every member as a writer with epoch 0.
    WriterBatch = "writer-batch",
    /// The key rotation that the node performs at startup has not completed.
    RotationPending = "rotation-pending",
    /// The membership has changed since the caller read it.
    ConfigurationChanged = "configuration-changed",
    /// A learner has not caught up enough to become a voter.
    NotCaughtUp = "not-caught-up",
    /// The node is already a voter or is not a member.
    NotALearner = "not-a-learner",
    CallUnknown = "call-unknown",
}

/// The classification of an error response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Refused(Refusal),
    InvalidArgument,
    /// The entry was committed, and every replica that applies it halts.
    Halts,
    /// The entry may have been committed.
    Indeterminate,
}

/// An entry of [`ROWS`]. It matches a response that has one of these codes and contains this text.
pub struct RefusalRow {
    pub codes: &'static [Code],
    pub text: &'static str,
    pub class: Class,
}

const PRECONDITION: &[Code] = &[Code::FailedPrecondition];
const CUT_SHORT: &[Code] = &[Code::Cancelled, Code::DeadlineExceeded];
const REFUSED_OR_CUT: &[Code] = &[
    Code::FailedPrecondition,
    Code::Cancelled,
    Code::DeadlineExceeded,
];
const NOT_IN_TIME: &[Code] = &[Code::Cancelled, Code::DeadlineExceeded, Code::Unavailable];
const ANY: &[Code] = &[
    Code::FailedPrecondition,
    Code::Cancelled,
    Code::DeadlineExceeded,
    Code::Unavailable,
    Code::Internal,
    Code::Unknown,
];

const fn row(codes: &'static [Code], text: &'static str, class: Class) -> RefusalRow {
    RefusalRow { codes, text, class }
}

const fn refused(codes: &'static [Code], text: &'static str, refusal: Refusal) -> RefusalRow {
    row(codes, text, Class::Refused(refusal))
}

/// The store's error responses. The first matching row wins. The store wraps its errors, so a message can match several
/// rows. Rows for entries that may have been committed must therefore come before rows for definite rejections.
#[rustfmt::skip]
pub const ROWS: &[RefusalRow] = &[
    row(ANY, "FSM-requested apply halt", Class::Halts),
    refused(&[Code::InvalidArgument], "16-bit node_id collision", Refusal::NodeIdCollision),
    refused(&[Code::InvalidArgument], "on the uint16 narrowing", Refusal::NodeIdCollision),
    row(&[Code::InvalidArgument], "", Class::InvalidArgument),
    refused(PRECONDITION, "VerifyLeader failed", Refusal::LeaderNotVerified),
    refused(CUT_SHORT, "VerifyLeader canceled", Refusal::LeaderNotVerified),
    refused(CUT_SHORT, "VerifyLeader deadline exceeded", Refusal::LeaderNotVerified),
    refused(REFUSED_OR_CUT, "encryption: LinearizableRead", Refusal::LeaderNotVerified),
    // A leader that lost or is transferring its leadership may already have committed the entry.
    row(PRECONDITION, "leadership lost", Class::Indeterminate),
    row(PRECONDITION, "leadership transfer", Class::Indeterminate),
    // A leader that steps down fails its pending proposals with "not leader", although they may still commit.
    row(PRECONDITION, "rejected by raft engine", Class::Indeterminate),
    row(NOT_IN_TIME, "encryption: propose 0x", Class::Indeterminate),
    refused(PRECONDITION, "proposer is not configured on this node", Refusal::ProposerNotConfigured),
    refused(PRECONDITION, "encryption: not leader", Refusal::NotLeader),
    refused(PRECONDITION, "etcd raft engine is not leader", Refusal::NotLeader),
    refused(PRECONDITION, "(unreachable member", Refusal::MemberUnreachable),
    refused(PRECONDITION, "ErrPeerNotEncryptionCapable", Refusal::MemberNotCapable),
    refused(REFUSED_OR_CUT, "V2 capability confirmation: member ", Refusal::MemberNotCapable),
    refused(REFUSED_OR_CUT, "refuse member before V2 capability confirmation", Refusal::MemberUnreachable),
    refused(PRECONDITION, "writer registry uint16 collision", Refusal::NodeIdCollision),
    refused(PRECONDITION, "configuration index does not match", Refusal::ConfigurationChanged),
    refused(PRECONDITION, "blocked by pending config change", Refusal::AnotherChangePending),
    refused(PRECONDITION, "has not caught up to min_applied_index", Refusal::NotCaughtUp),
    refused(PRECONDITION, "target is not a learner", Refusal::NotALearner),
    refused(PRECONDITION, "remove-server target is not a member", Refusal::NotAMember),
    refused(PRECONDITION, "cluster not bootstrapped", Refusal::NotBootstrapped),
    refused(PRECONDITION, "cluster is not bootstrapped", Refusal::NotBootstrapped),
    refused(PRECONDITION, "sidecar file is missing", Refusal::SidecarMissing),
    refused(PRECONDITION, "sidecar path is not configured", Refusal::SidecarPathNotConfigured),
    refused(PRECONDITION, "unsupported sidecar version", Refusal::SidecarUnreadable),
    refused(PRECONDITION, "(not-capable member", Refusal::MemberNotCapable),
    refused(REFUSED_OR_CUT, "encryption: capability fan-out", Refusal::CapabilityNotChecked),
    refused(PRECONDITION, "cutover proposal raced a RotateDEK", Refusal::RacedRotation),
    refused(PRECONDITION, "cutover marker applied as stale-DEK no-op", Refusal::RacedRotation),
    refused(PRECONDITION, "exactly one shard group", Refusal::SeveralGroups),
    refused(CUT_SHORT, "encryption: cutover mutator wait", Refusal::AnotherChangePending),
    refused(NOT_IN_TIME, "step-2 drain wait", Refusal::WritesNotDrained),
    refused(PRECONDITION, "cutover outcome is unsafe on this process", Refusal::CutoverUnsafe),
    refused(PRECONDITION, "is administratively gated", Refusal::CutoverNotWired),
    refused(PRECONDITION, "cutover barrier controller is not wired", Refusal::CutoverNotWired),
    refused(PRECONDITION, "latest-applied-index callback is not wired", Refusal::CutoverNotWired),
    refused(PRECONDITION, "cutover semaphore is not configured", Refusal::CutoverNotWired),
    // The reference store detects these errors before it proposes the entry, but elastickv detects them only when it
    // applies it.
    refused(PRECONDITION, "cluster already bootstrapped", Refusal::AlreadyBootstrapped),
    refused(PRECONDITION, "ErrKEKMismatch", Refusal::KekMismatch),
    refused(PRECONDITION, "already loaded with different key material", Refusal::KeyIdUsed),
    refused(PRECONDITION, "is not known", Refusal::KeyUnknown),
    refused(PRECONDITION, "writer-registry local_epoch rollback", Refusal::EpochBehindRegistry),
    refused(PRECONDITION, "is not the proposer's: it is registered with", Refusal::EpochNotRegistered),
    refused(PRECONDITION, "is not registered yet under", Refusal::WriterNotRegistered),
    refused(PRECONDITION, "capability check refused cutover (not-registered member", Refusal::MemberNotRegistered),
    refused(PRECONDITION, "is not a member's", Refusal::NotAMember),
    refused(PRECONDITION, "ErrNodeIDCollision", Refusal::NodeIdCollision),
    refused(PRECONDITION, "writer_batch must have", Refusal::WriterBatch),
    refused(PRECONDITION, "ErrKMSUnavailable", Refusal::KmsUnavailable),
    refused(PRECONDITION, "ErrDEKActive", Refusal::KeyActive),
    refused(PRECONDITION, "ErrDEKStillInUse", Refusal::KeyInUse),
    refused(PRECONDITION, "ErrRaftDEKWALStillReferences", Refusal::KeyInUse),
    refused(PRECONDITION, "ErrKeyIDRetired", Refusal::KeyIdUsed),
    refused(PRECONDITION, "rewrite is still running", Refusal::RewriteRunning),
    refused(&[Code::Unavailable], "startup rotation has not completed", Refusal::RotationPending),
    refused(&[Code::Unimplemented], "", Refusal::CallUnknown),
];

pub type AdminResult<T> = Result<T, AdminError>;

/// The reason why an admin call was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdminError {
    #[error("refused ({}): {text}", refusal.name())]
    Refused { refusal: Refusal, text: String },
    #[error("invalid argument: {text}")]
    InvalidArgument { text: String },
    /// The request was never sent, or it was read-only.
    #[error("failed (nothing was changed): {text}")]
    Failed { text: String },
    #[error("the change was committed, but every replica that applies it halts: {text}")]
    Halts { text: String },
    #[error("indeterminate (the change may have been committed): {text}")]
    Indeterminate { text: String },
}

impl AdminError {
    pub fn outcome(&self) -> &'static str {
        match self {
            AdminError::Refused { .. } => "refused",
            AdminError::InvalidArgument { .. } => "invalid-argument",
            AdminError::Failed { .. } => "failed",
            AdminError::Halts { .. } => "halts",
            AdminError::Indeterminate { .. } => "indeterminate",
        }
    }

    pub fn refusal(&self) -> Option<Refusal> {
        match self {
            AdminError::Refused { refusal, .. } => Some(*refusal),
            _ => None,
        }
    }
}

/// Classifies a gRPC status. `changes` is true if the call is mutating.
pub(super) fn of_status(status: &Status, changes: bool) -> AdminError {
    let text = format!("{:?}: {}", status.code(), crate::errors::chain(status));
    match class_of(status.code(), status.message()) {
        Class::Refused(refusal) => AdminError::Refused { refusal, text },
        Class::InvalidArgument => AdminError::InvalidArgument { text },
        Class::Halts => AdminError::Halts { text },
        Class::Indeterminate if changes => AdminError::Indeterminate { text },
        Class::Indeterminate => AdminError::Failed { text },
    }
}

fn class_of(code: Code, text: &str) -> Class {
    ROWS.iter()
        .find(|row| row.codes.contains(&code) && text.contains(row.text))
        .map_or(Class::Indeterminate, |row| row.class)
}

#[cfg(test)]
mod tests;
