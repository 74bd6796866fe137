//! A compact representation of transactions, and the code that the transaction checkers share.

mod builder;
mod events;
mod explain;
pub(crate) mod findings;
mod graph_check;
mod later_reads;
mod malformed;
mod missed_writes;
mod names;
pub(crate) mod numbers;
mod read;
mod report;
pub(crate) mod rows;
pub(crate) mod schedule;
pub(crate) mod store;
pub(crate) mod table;

pub use builder::{Builder, Head, Seen};
pub use events::{FromEvents, from_events};
pub(crate) use explain::{Evidence, Explain};
pub(crate) use graph_check::{ambiguous, check_graph, conclude, orders, proof};
pub use malformed::Malformed;
pub(crate) use missed_writes::missed_writes;
pub use read::{Transactions, TransactionsError, read, read_from};
pub(crate) use read::{read_counters, with_fields};
pub use report::{Because, Counts, Decision, Outcome, Proof};
pub use store::Store;
