//! Consistency checkers that take a history and return a verdict with an explanation.
//!
//! [`history`] defines the events of a run, [`linear`] checks linearizability, and [`list_append`] checks the
//! isolation of list-append transactions. A violation is reported as a [`Finding`], which contains the name of the
//! anomaly, the few operations that demonstrate it, and an explanation.

#![warn(missing_docs)]

pub mod bank;
pub mod certificate;
pub mod coordination;
mod entry_order;
mod finding;
pub(crate) mod graph;
pub mod history;
pub mod levels;
pub mod linear;
pub mod list_append;
pub mod long_fork;
pub mod monotonic;
mod number_set;
pub mod picture;
mod proof;
pub mod rmw;
pub mod rw_register;
mod sort;
pub mod transactions;
pub mod txn;
pub mod verify;
pub mod workloads;

pub use finding::Finding;
