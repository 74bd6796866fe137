//! From the history of a run to one verdict per invariant.
//!
//! [`check`] takes a whole run and gives a [`Judgement`]: for each invariant a verdict,
//! what it rests on, and the findings that break it. Verdicts of the consistency checkers come
//! [`Certified`]. One file per invariant; each takes the `run::Run` and answers for itself. A history
//! that is longer than memory allows is read several times, and each time only the operations on some
//! keys are held. An invariant about something the run did not do (a workload that was not in it, errors that no
//! operation met) is left out; one that had too little to look at is inconclusive, never valid.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

mod availability;
pub mod by_model;
mod calm;
mod cause;
mod certified;
mod consequences;
mod context;
mod definite_errors;
mod deletions;
mod due;
mod duplicate_writes;
mod duplicates;
mod durability;
mod expectations;
mod expiry;
mod finding;
mod former_leader;
mod groups;
mod half_transactions;
mod halted;
mod isolation;
mod judgement;
mod last_tries;
mod late_reads;
mod leaders_apart;
mod lifetime;
mod linearizability;
mod lost_elements;
mod lost_writes;
mod majority;
mod malformed_responses;
mod no_value;
mod nonempty;
mod objects;
mod operations;
mod outages;
mod pace;
mod pipeline;
mod place;
mod probed_service;
mod queues;
mod recorded;
mod register_steps;
mod restart;
mod rollout;
mod run;
mod service;
mod service_stop;
mod stale_read;
mod stalls;
mod stats;
mod survey;
mod unserved;
mod unserved_majority;
mod wellformed;

pub use certified::{Certified, Judged};
pub use duplicate_writes::WrittenTwice;
pub use expectations::{
    EndingFaults, Expectations, FaultEffect, KeyGroups, MemberChange, WrongClock,
};
pub use finding::{Finding, Location};
pub use judgement::{
    Consequence, FaultStats, InvariantVerdict, Judgement, RootCause, Stats, Verdict, WorkloadStats,
};
pub use objects::{JudgedObjects, ObjectHistory};
pub use outages::NodeOutages;
pub use pipeline::{DiskResults, check, judge, judge_file, judge_objects};
pub use place::Place;
pub use stale_read::REPLICA_LAG;
