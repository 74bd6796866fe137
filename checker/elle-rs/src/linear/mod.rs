//! Linearizability of histories of any tool: does an order of the operations, each between its invocation
//! and its completion, explain all answers?
//!
//! [`check`] reads a history, splits it into independent parts (keys, elements), and decides each: by an
//! exact polynomial algorithm where the object and the values allow one, else by a [`search`](self::search)
//! with a budget in steps. Parts are decided in parallel; the verdict is the same on every machine and with
//! any number of threads.

mod answers;
mod by_values;
mod check;
mod connected;
mod dequeues;
mod describe;
mod drains;
mod exact;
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

/// The former name of [`Op`].
#[deprecated(note = "renamed to `Op`")]
pub type Act = Op;
/// The former name of [`Ops`].
#[deprecated(note = "renamed to `Ops`")]
pub type Acts = Ops;
/// The former name of [`OpKind`].
#[deprecated(note = "renamed to `OpKind`")]
pub type Verb = OpKind;
/// The former name of [`ValueId`].
#[deprecated(note = "renamed to `ValueId`")]
pub type Atom = ValueId;
