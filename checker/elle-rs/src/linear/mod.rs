//! Checks linearizability of histories recorded by any tool. A history is linearizable if its operations can be
//! ordered, each taking effect between its invocation and its completion, in a way that explains all results.
//!
//! [`check`] reads a history, splits it into independent parts (keys or elements) and checks each part. It uses an
//! exact polynomial algorithm if the object and the values allow one, and otherwise a [`search`](self::search) with a
//! step budget. Parts are checked in parallel. The verdict is the same on every host and with any number of threads.

mod by_values;
mod check;
mod connected;
mod dequeues;
mod describe;
mod drains;
mod exact;
mod initial;
mod keys;
mod lines;
mod minimal;
mod model;
pub mod models;
mod names;
mod operations;
mod ops;
mod part;
mod report;
mod responses;
mod run;
mod search;
mod sorter;
mod vacuous;
mod values;
mod versions;

pub use check::{Counterexample, Options, check, check_holding, check_with};
pub use model::{Model, NEVER, Operation, Question, Time};
pub use names::{ModelName, UnknownModel};
pub use operations::CheckError;
pub use ops::{Micro, Op, OpKind, Ops};
pub use report::{Method, Outcome, PartReport, Report, certificate};
pub use run::{RegisterReport, check_run};
pub(crate) use search::search_with_states;
pub use search::{Found, search};
pub use values::{NIL, ValueId, Values};
