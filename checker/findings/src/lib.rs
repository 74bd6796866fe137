//! Groups the findings of a run by cause, and gives each cause an ID that is the same in every run.
//!
//! An ID is the hash of a [`Signature`]. Signatures are stable identifiers built from invariants, anomalies and facts,
//! never from explanations. Users store IDs in files, so the strings that `defects` and `anomalies` put into
//! signatures must never change, even those that read like prose.
//!
//! - Crashes and halts are grouped by error message, ignoring variable parts such as numbers. For stores written in Go,
//!   Rust or Java, the first stack frame in the store's code must match too.
//! - Plaintext values are grouped by the kind of file. In a text log, the first words of the message must match too.
//! - All differences between replicas form one finding.
//! - Wrong responses are grouped by symptom and protocol. Each object workload has its own findings, and stale reads
//!   are grouped by the role of the node. Deleted values that reappear are grouped by data type.
//! - Lost writes are attributed to a power loss or disk error if they are the last writes to their key before that
//!   fault.

mod anomalies;
mod append_flood;
mod background;
mod causes;
mod context;
mod crash_frames;
mod defects;
mod earlier_ids;
mod faults;
mod involvement;
mod log_template;
mod occurrence;
mod process_logs;
mod roles;
mod signature;
mod start_errors;
mod text;
mod upgrade;
mod violation;

pub use background::Background;
pub use causes::{group_violations, startup_exit};
pub use context::FindingContext;
pub use crash_frames::{add_crash_frames, is_crash};
pub use defects::add_store_errors;
pub use earlier_ids::EarlierIds;
pub use involvement::Involvement;
pub use keyquake_judge::Severity;
pub use keyquake_record::stable_hash;
pub use log_template::log_template;
pub use occurrence::{FindingOccurrence, has, is_timing_related};
pub use signature::{ID_VERSION, Signature};
pub use text::shortened;
pub use violation::{Circumstance, Circumstances, ViolationGroup};
