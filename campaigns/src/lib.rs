//! The commands that execute many runs, without their command-line parsing.
//!
//! [`campaign`], [`gate`], [`repeat`], [`matrix`] and [`crash_points`] each provide a queue of trials for
//! `keyquake-trials`. [`findings`] tracks findings across trials, and [`share`] distributes a job over several hosts.
//! [`regressions`] compares a campaign's build with the last one. It shares the statistics in [`compare`] with the gate.

#[macro_use]
extern crate keyquake_terminal;

pub mod campaign;
pub mod compare;
pub mod crash_points;
pub mod findings;
pub mod gate;
pub mod matrix;
pub mod regressions;
pub mod repeat;
pub mod share;
mod upgrade;
