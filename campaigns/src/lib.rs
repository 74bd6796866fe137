//! The commands that execute many runs, without their command-line parsing.
//!
//! [`campaign`], [`gate`], [`repeat`], [`matrix`] and [`crash_points`] each provide a queue of trials for
//! `keyquake-trials`. [`findings`] tracks findings across trials, and [`share`] distributes a job over several hosts.
//! A campaign's [`follow_up`] shrinks its findings, and compares its build with the last one, for [`regressions`] and for
//! the [`proof`] of fixes. Those share the statistics in [`compare`] with the gate.

#[macro_use]
extern crate keyquake_terminal;

pub mod campaign;
pub mod compare;
pub mod crash_points;
pub mod findings;
pub mod follow_up;
pub mod gate;
pub mod matrix;
pub mod proof;
pub mod regressions;
pub mod repeat;
pub mod share;
mod upgrade;
