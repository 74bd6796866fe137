//! Crashes a node at each disk step of a cluster operation, such as a key rotation. A disk step is a file operation,
//! such as a rename or a sync.
//!
//! [`operation`] builds the plans. [`recorded`] lists the steps of a run without a crash, [`sweep`] runs a trial for
//! each step, and [`page`] prints the results.

pub mod kinds;
pub mod operation;
pub mod page;
mod point;
mod prepared;
pub mod recorded;
mod steps;
pub mod sweep;
