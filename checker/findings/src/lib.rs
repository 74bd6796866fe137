//! Groups the findings of a run by cause, and gives each cause an ID that is the same in every run.
//!
//! An ID is the hash of a [`Signature`]. Signatures are stable identifiers built from invariants, anomalies and facts,
//! never from explanations. Users store IDs in files, so the strings that `defects` and `anomalies` put into
//! signatures must never change, even those that read like prose.

mod anomalies;
mod background;
mod causes;
mod context;
mod crash_frames;
mod defects;
mod faults;
mod involvement;
mod log_template;
mod occurrence;
mod roles;
mod scope;
mod signature;
mod stable_hash;
mod start_errors;
mod text;
mod violation;

pub use background::Background;
pub use causes::root_causes;
pub use context::FindingContext;
pub use crash_frames::{add_crash_frames, is_crash};
pub use defects::{add_store_errors, defects, startup_exit};
pub use involvement::Involvement;
pub use keyquake_judge::Severity;
pub use log_template::log_template;
pub use occurrence::{FindingOccurrence, has, is_timing_related};
pub use scope::{KeyFailure, OccurrenceScope};
pub use signature::{ID_VERSION, Signature};
pub use stable_hash::stable_hash;
pub use text::shortened;
pub use violation::{Circumstance, Circumstances, ViolationGroup};
