//! Checkers of Jepsen's workloads that are neither about one order of operations nor about the isolation
//! of transactions: nothing is lost, nothing comes twice, and a read that is late enough sees everything.
//!
//! ```no_run
//! use elle_rs::history::stream::Reader;
//! use elle_rs::workloads::{Model, Options, check};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let reader = Reader::open("history.edn".as_ref(), None)?;
//! let report = check(reader, &Options::new(Model::SetFull))?;
//! println!("{:?}", report.decision);
//! # Ok(())
//! # }
//! ```
//!
//! # Certificates
//!
//! Their kind is [`KIND`]. `valid` has no parts: the verifier decides the whole history on its own, by the
//! definition, and must come to the same. `violated` has one part with the key, the anomaly as its `pattern`,
//! and the operations that show it:
//!
//! | model | pattern | operations |
//! |---|---|---|
//! | `set-full` | `lost` | the add, or a read that saw the element; a later read without it |
//! | | `duplicated` | a read with an element twice |
//! | `set-full`, `comments` | `unexpected` | a read of what was never added before |
//! | `eventual-set` | `lost`, `unexpected` | for each last read, or for one with `:final?`: an add that it lacks, or `null` if it has what was never added; the read |
//! | `eventual-counter` | `out-of-bounds` | all last reads, one with `:final?`, or one that no choice of additions explains |
//! | `counter-bounds` | `out-of-bounds` | a read |
//! | `total-queue` | `lost` | enqueues, one more than open dequeues could have taken; what found the queue empty |
//! | | `unexpected` | a dequeue or drain of what was never enqueued before |
//! | `unique-ids` | `duplicated` | two that got the same |
//! | `sequential` | `out-of-order` | a read that saw a later row without an earlier one |
//! | | `unexpected` | a read of rows before any write of them began |
//! | `comments` | `causal-reverse` | a write; one that began after it was complete; a read of the second alone |
//! | `adya-g2` | `G2` | two inserts under one key |
//! | `kafka` | `inconsistent-offsets` | two that say what is at one offset |
//! | | `duplicate` | some that say where a message is, more places than it was sent times |
//! | | `G1a` | the failed send, the poll |
//! | | `unexpected`, `precommitted-read` | the poll, the transaction |
//! | | `lost-write` | the send; the poll that went past it; the one before, if there is one |
//! | | `int-poll-skip`, `poll-skip` | two polls, and one that says what is between |
//! | | `int-nonmonotonic-poll`, `nonmonotonic-poll`, `int-nonmonotonic-send`, `nonmonotonic-send` | two polls or sends |
//! | `causal` | `ThinAirRead`, `WriteCOInitRead`, `WriteCORead`, `CyclicCO` | a read; a write and a read; two writes and a read; a circle |

mod adya_g2;
mod causal;
mod comments;
mod counters;
mod error;
mod eventual_set;
mod history;
mod kafka;
mod model;
mod object_verdict;
mod report;
mod sequential;
mod set_full;
mod sets;
mod sums;
mod total_queue;
mod unique_ids;

use crate::history::stream::{Reader, order};

pub use error::WorkloadError;
pub use model::{Model, UnknownModel};
pub use object_verdict::Tally;
pub use report::Report;

/// The kind of their certificates.
pub const KIND: &str = "workload";

/// Model and initial value of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The kind of workload.
    pub model: Model,
    /// The initial value of a counter, or of each register of `causal`.
    pub initial: i64,
}

impl Options {
    /// The options with the default initial value.
    pub fn new(model: Model) -> Options {
        Options { model, initial: 0 }
    }

    /// The options with this initial value.
    pub fn starting_at(self, initial: i64) -> Options {
        Options { initial, ..self }
    }
}

/// Checks a history.
pub fn check(reader: Reader, options: &Options) -> Result<Report, WorkloadError> {
    order::judge(reader, |reader| report::check_as_given(reader, options))
}
