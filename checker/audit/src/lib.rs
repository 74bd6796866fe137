//! Audits the disks of a cluster by decrypting every envelope with the keys from the sidecars, and by scanning every
//! byte for canaries and unwrapped keys.
//!
//! [`audit`] takes a [`Subject`], which lists the data directories, the sidecars, the KEK and the values that a run
//! wrote. It returns an [`Audit`] with statistics and one verdict per invariant. The audit shares no code with the
//! stores and never modifies their files. Only [`punch_holes`] and [`pack`] do, at the end of a run.
//!
//! - `disk` parses the file formats.
//! - `inspect` decrypts the parsed files into disk snapshots. A disk snapshot is the view of one node's files at one
//!   time, and is unrelated to Raft snapshots.
//! - `listing` is the format in which a store file's command lists the ciphertexts of any other store.
//! - `scan` searches the raw bytes, and whatever `keyquake_decompress` finds in them.
//! - `checks` contains the invariant checkers, one per file.
//! - `nonces` tracks nonces across audits.

#![allow(
    missing_docs,
    reason = "internal crate: items whose names are self-explanatory have no doc comment"
)]

mod canaries;
mod checks;
mod contents;
mod disk;
mod envelope;
mod evidence;
mod inspect;
mod keyring;
mod listing;
pub mod nonces;
mod report;
mod scan;
mod secrets;
mod snappy;
mod subject;
mod violation;
mod wording;

pub use canaries::{Canaries, Carrier, ClearAllowed};
pub use checks::{audit, audit_with_nonces, audited_invariants};
pub use contents::Contents;
pub use disk::pack::pack;
pub use disk::sparse::{SparseFile, copy as copy_sparse, punch_holes};
pub use disk::vault::vault_envelopes;
pub use disk::{DiskError, files as files_below};
pub use evidence::{
    CallKind, CatchUp, Collection, ConfirmedRotation, CpuLoad, EVIDENCE_FORMAT, EvidenceIndex,
    KeyCall, LeaderChange, MemberService, NodeCopy, NodeProcess, NodeResponse, OtherFiles,
    ReplicaProgress, RunEvidence, SidecarCopy,
};
pub use keyquake_formats::canary::Canary;
pub use keyquake_record::{Location, Place, Verdict, Violation};
pub use listing::ListedEnvelope;
pub use report::{
    Audit, CanaryCounts, EnvelopeCounts, EvidenceCounts, NeverStored, NodeAudit, Scanned,
};
pub use scan::{Hit, Needles, Spelling};
pub use secrets::{Secret, spellings};
pub use subject::{AuditError, NodePaths, ReportedCutovers, Subject};
