//! Streaming readers for histories recorded by any tool.
//!
//! [`Reader`] opens a file (optionally compressed with gzip or zstd), detects its [`Format`] and yields one [`Entry`]
//! at a time. [`Calls`] pairs invocations with completions. The text of the file is not kept in memory. An entry's
//! values are flat [`Token`]s on a tape that the next entry overwrites, and keywords and strings are interned in
//! [`Symbols`].
//!
//! ```no_run
//! # use elle_rs::history::stream::{Reader, known};
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut reader = Reader::open("history.edn.gz".as_ref(), None)?;
//! while let Some(entry) = reader.next_entry()? {
//!     for step in entry.value.parts().into_iter().flatten() {
//!         let mut parts = step.parts().into_iter().flatten();
//!         if parts.next().and_then(|f| f.name()) == Some(known::APPEND) {
//!             println!("{:?} gets {:?}", parts.next(), parts.next());
//!         }
//!     }
//! }
//! if let Some(torn) = reader.torn() {
//!     println!("{torn}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Interpretation
//!
//! The models apply these rules to the entries:
//!
//! - If a history has no invocations, each completion is treated as an instantaneous operation.
//! - `1.0` and `5e2` are parsed as integers. Indexes, offsets, fencing tokens, versions and counts may also be strings,
//!   such as `"7"`.
//! - Transaction models skip operations that have a `:key` but no micro-operations, and linearizability models skip
//!   transactions among such operations. The result is inconclusive if a skipped operation on a checked key could
//!   change it.
//! - A lock operation, queue operation or `insert` that returns `false` has failed. A write or counter update that
//!   returns `false` is indeterminate.
//! - A keyword such as `:timeout` in a failed operation's `:value` is treated as its `:error`.
//! - If a write is invoked with `nil` and returns a value, the store is assumed to have chosen that value.
//! - A dequeue that returns a list counts as several dequeues, unless lists were enqueued.
//! - A set's `size` returns its number of elements.
//! - A counter read of `nil` means 0. `add-and-get` returns the new count, and the results of `add`, `inc` and `dec`
//!   are ignored.
//! - A failed compare-and-set is assumed to have had no effect. In Porcupine logs, whose lines start with
//!   `INFO  jepsen.util -`, a failure without an error also implies that the register did not hold the expected value.

mod calls;
mod case;
mod completions;
pub(crate) mod conventions;
mod edn;
mod edn_events;
mod entry;
mod error;
pub(crate) mod error_results;
mod escape;
mod failures;
pub(crate) mod final_reads;
mod format;
pub(crate) mod independent;
mod json;
mod json_events;
mod keyed;
mod lines;
mod loaded;
mod names;
mod numbers;
pub(crate) mod order;
mod origin;
pub(crate) mod packed;
mod preloaded;
mod reader;
mod run_events;
mod set_reads;
mod skipped;
mod spelling;
mod steps;
mod token;
mod unordered;
mod value;
mod valueless;
mod watch;
mod window;
mod write;

pub use crate::history::pairs::Outcome;
pub use calls::{Call, Calls};
pub use completions::Completions;
pub use entry::{Entry, Kind};
pub use error::{ReadError, Torn};
pub use escape::Plain;
pub use failures::{FailedOperation, FailureLookup};
pub use format::{Format, UnknownFormat};
pub(crate) use keyed::KeyedCalls;
pub(crate) use names::is_status;
pub use origin::LineCounter;
pub use reader::Reader;
pub(crate) use set_reads::SetReads;
pub(crate) use skipped::{SkippedKeys, SkippedOperations};
pub use token::{Display, Parts, Shape, Symbol, Symbols, Token, Value, known};
pub(crate) use value::value_in;
pub(crate) use valueless::Valueless;
pub use watch::LineCounts;
pub(crate) use watch::TextSummary;
pub use write::{write_edn, write_json};
