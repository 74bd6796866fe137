//! Stores runs on disk, and generates their reports.
//!
//! Each run is a directory. [`Runs`] creates, finds and lists runs, and [`RunDir`] reads and writes the files of
//! one run. [`Report`] turns a history and its verdict into an HTML page, a JUnit file and a terminal summary.

#![allow(
    missing_docs,
    reason = "this crate is internal, and items whose names are self-explanatory have no doc comment"
)]

mod backoff;
pub mod escape;
mod exact_run;
mod report;
mod run_info;
mod store;

pub use backoff::{BackoffPeriod, describe_backoff};
pub use exact_run::{ExactRun, ExactSeed};
pub use keyquake_invariants::{label as invariant_label, meaning, name as invariant_name};
pub use report::{
    Collected, Completion, Counts, InvariantLine, PlannedEffect, Report, ReportSources, STYLE,
    Summary, TimeChart, chart, counted, counterexample, describe_targets, document, fault_status,
    fault_targets, invariant_cells, junit_of_checks, node_name, on_disk_by, seconds, verdict_badge,
    worst_first,
};
pub use run_info::{
    BinaryInfo, EncryptionInfo, HostInfo, ImageInfo, KeyStep, NetworkInfo, NodeInfo, PhaseTiming,
    RUN_FORMAT, RunInfo, RunProgress,
};
pub use store::{
    DATA, DISK_STEPS_FORMAT, DiskSteps, ListedRun, RecordedStep, RunDir, RunInUse, Runs, SCRATCH,
    StoreError, StoredCertificate, VERDICT_FORMAT, cache_digest, digest, digest_file, disk_bytes,
    repeat_command, shell_quote, size, write_atomically,
};
