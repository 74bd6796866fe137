//! Faults, schedules and their evidence: armed, effective, healed.
//!
//! A schedule ([`PlannedFault`]) is explicit: written by hand, or drawn from a seed ([`draw`]).
//! [`run`] carries it out on a cluster. Each fault must show that it took effect, and that it was
//! undone; one that can't is recorded as [`FaultStep::Ineffective`] or [`FaultStep::HealFailed`],
//! never passed over.
//!
//! A fault is a file in `faults/`: its [`FaultKind`] describes it, and its [`Fault`] carries it
//! out. Nothing here knows a store: an operator's steps are faults like the others, which a
//! [`Supervisor`] makes.

mod active;
mod catalogue;
mod dice;
pub mod draw;
mod fault;
mod faults;
mod group;
mod in_flight;
mod kind;
mod planned;
mod record;
mod runner;
mod schedule;
mod target;
mod trigger;
mod until;

pub use active::{ActiveFault, ActiveFaults};
pub use catalogue::{CallKind, Catalogue, UnknownFault};
pub use dice::Dice;
pub use fault::{
    Context, Fault, HEAL_WITHIN, Health, LeaderFinder, NO_LOG_LINE, NoOperator, Supervisor,
    exit_log_line,
};
pub use faults::*;
pub use group::may_be_hit;
pub use in_flight::InFlight;
pub use keyquake_record::FaultStep;
pub use kind::{FaultKind, Field, Isolation};
pub use planned::PlannedFault;
pub use record::{FaultOutcome, FaultRecord, FaultSink, OutcomeRecord, ScheduleReport};
pub use runner::{Probes, run};
pub use schedule::{ScheduleError, Seconds, validate};
pub use target::{Target, Targets, position};
pub use trigger::{Progress, Trigger, Watcher, When};
pub use until::Until;
