//! The audit of a cluster's disks: every envelope is opened with the keys of the sidecars, and
//! every byte is scanned for canaries and bare keys.
//!
//! [`audit`] takes a [`Subject`] (data directories, sidecars, the KEK, the values that a run wrote)
//! and gives an [`Audit`]: counts, and one verdict per invariant with its findings. It uses none of
//! the stores' code and writes nothing to what it reads. `disk` reads the files by their formats, `look`
//! opens what they hold, `scan` searches all bytes, `judge` has a file for each invariant, and `nonces`
//! remembers nonces from audit to audit.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

mod canaries;
mod contents;
mod disk;
mod envelope;
mod evidence;
mod finding;
mod judge;
mod keyring;
mod look;
pub mod nonces;
mod report;
mod scan;
mod secrets;
mod subject;

pub use canaries::{Canaries, ClearAllowed};
pub use contents::Contents;
pub use disk::DiskError;
pub use disk::sparse::{copy as copy_sparse, dig_holes};
pub use evidence::{
    CallKind, CatchUp, Collection, EVIDENCE_FORMAT, EvidenceIndex, KeyCall, LeaderChange,
    MachineLoad, MemberService, NodeAnswer, NodeCopy, ProcessLoad, ReplicaProgress, RunEvidence,
    SidecarCopy,
};
pub use judge::{audit, audit_remembering};
pub use keyquake_formats::canary::Canary;
pub use keyquake_judge::{Finding, Location, Place, Verdict};
pub use report::{
    Audit, CanaryCounts, EnvelopeCounts, EvidenceCounts, NeverStored, NodeAudit, Scanned,
};
pub use scan::{Hit, Needles, Spelling};
pub use secrets::{Secret, spellings};
pub use subject::{Answered, AuditError, NodePaths, Subject};
