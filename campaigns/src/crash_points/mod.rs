//! Crashes of a node at each step that an operation takes on its disk.
//!
//! [`operation`] makes the plans. [`recorded`] lists the steps of a run without a crash, [`sweep`] runs a trial for
//! each of them, and [`page`] prints the results.

pub mod kinds;
pub mod operation;
pub mod page;
mod point;
mod prepared;
pub mod recorded;
mod steps;
pub mod sweep;
