//! Checks the history of a run, and produces one verdict per invariant.
//!
//! [`check`] takes a complete run and returns a [`Judgement`], which has a verdict, a reason and the violations for
//! each invariant. The verdicts of the consistency checkers are [`Certified`]. Each invariant has its own module,
//! which checks a `run::Run` independently of the others.
//!
//! A history that does not fit into memory is read several times, and each pass keeps only the operations on some of
//! the keys.
//!
//! An invariant that does not apply to the run is omitted, for example if its workload did not run or no operation
//! failed. An invariant with too little data is inconclusive, never valid. Each verdict counts the events that could
//! have violated its invariant.

#![allow(
    missing_docs,
    reason = "an internal crate: items are only documented where the name is not enough"
)]

mod availability;
pub mod by_model;
mod certified;
mod commands;
mod consequences;
mod context;
mod definite_errors;
mod deletions;
mod duplicate_writes;
mod duplicates;
mod durability;
mod every_node;
mod expectations;
mod expiry;
mod failed_starts;
mod former_leader;
mod groups;
mod half_transactions;
mod hidden_anomalies;
mod invalid_values;
mod isolation;
mod judgement;
mod last_attempts;
mod late_reads;
mod lifetime;
mod linearizability;
mod lost_elements;
mod lost_transfers;
mod lost_values;
mod lost_writes;
mod malformed_responses;
mod nonempty;
mod objects;
mod operations;
mod phantoms;
mod pipeline;
mod queues;
mod recorded;
mod reduced_load;
mod register_steps;
mod register_views;
mod restart;
mod revisions;
mod rollout;
mod run;
mod severity;
mod stale_read;
mod stats;
mod step_subjects;
mod survey;
mod transcript;
mod unreadable;
mod wellformed;

pub use availability::{FAILURES_MIN, ReconnectBackoff, RecoveryStarts, majority_class};
pub use certified::{Certified, Judged};
pub use duplicates::duplicate_element;
pub use expectations::{
    Expectations, FaultEffect, KeyGroups, MemberChange, Promises, TerminatingFaults, WrongClock,
};
pub use judgement::{
    Consequence, EncryptionStats, FaultStats, FindingName, Judgement, RootCause, Stats,
    WorkloadStats,
};
pub use keyquake_record::{
    InvariantVerdict, Location, OutageLength, Place, Verdict, Violation, WrittenTwice,
};
pub use objects::{ObjectHistory, ObjectVerdicts};
pub use pipeline::{DiskResults, check, check_events, check_file, check_objects, recovery_starts};
pub use reduced_load::min_writes;
pub use rollout::{intended_outcome, step_subject};
pub use severity::Severity;
pub use stale_read::REPLICA_LAG;
