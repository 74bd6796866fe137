//! Injects faults according to a schedule, and records evidence when each fault is armed, takes effect and is healed.
//!
//! A schedule is an explicit list of [`PlannedFault`]s, written by hand or generated from a seed ([`generate`]).
//! [`run`] executes it on a cluster. Each fault must prove that it took effect and that it was healed. A fault that
//! can't is recorded as [`FaultStep::Ineffective`] or [`FaultStep::HealFailed`], and is never silently skipped.
//!
//! Each fault has a file in `faults/`, with a [`FaultKind`] that describes it and a [`Fault`] that implements it.
//! This crate knows nothing about specific stores. Operator steps implement the same trait as faults, and a
//! [`Supervisor`] creates them.

mod active;
mod catalogue;
mod fault;
mod faults;
pub mod generate;
mod group;
mod in_flight;
mod kind;
mod planned;
mod record;
mod rng;
mod runner;
mod schedule;
mod seconds;
mod slow_progress;
mod target;
mod trigger;
mod until;

pub use active::{ActiveFault, ActiveFaults};
pub use catalogue::{CallKind, Catalogue, UnknownFault};
pub use fault::{
    Context, Fault, HEAL_WITHIN, Health, LeaderFinder, NO_LOG_LINE, NoOperator, Supervisor,
    exit_log_line,
};
pub use faults::*;
pub use group::may_be_hit;
pub use in_flight::InFlight;
pub use keyquake_record::{FaultStep, StoreProgress};
pub use kind::{FaultKind, Field, Isolation};
pub use planned::PlannedFault;
pub use record::{FaultOutcome, FaultRecord, FaultSink, OutcomeRecord, ScheduleReport};
pub use rng::SeededRng;
pub use runner::{Probes, run};
pub use schedule::{ScheduleError, confine_damage, validate};
pub use seconds::Seconds;
pub use slow_progress::SlowProgress;
pub use target::{Target, Targets, position};
pub use trigger::{Progress, Trigger, Watcher, When};
pub use until::Until;
