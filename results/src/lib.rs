//! The run store and its reports.
//!
//! A run is a folder: [`Runs`] makes, finds and lists them, [`RunFolder`] reads and writes the
//! files inside. [`Report`] turns a history and its judgement into a page, a JUnit file, and a few
//! lines for the terminal.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

mod exact_run;
mod report;
mod run_info;
mod store;

pub use exact_run::{ExactRun, ExactSeed};
pub use keyquake_invariants::meaning;
pub use report::{
    Collected, Completion, Counts, InvariantLine, Report, STYLE, Summary, TimeChart, chart,
    counted, counterexample, document, fault_status, fault_targets, invariant_cells,
    junit_of_checks, node_name, seconds, symbol, verdict_badge,
};
pub use run_info::{
    BinaryInfo, EncryptionInfo, HostInfo, ImageInfo, KeyStep, NetworkInfo, NodeInfo, PhaseTiming,
    RUN_FORMAT, RunInfo,
};
pub use store::{
    DATA, DISK_STEPS_FORMAT, DiskSteps, ListedRun, RecordedStep, RunFolder, RunInUse, Runs,
    StoreError, StoredCertificate, VERDICT_FORMAT, digest, digest_file, know_digest,
    repeat_command, shell_word,
};
