//! The kinds of operations, and the statistics kept for each kind.

use elle_rs::history::{Action, Step};
use hdrhistogram::{Counter, Histogram};

use super::Counts;

/// A workload, as inferred from its operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    /// Reads, writes, swaps and compare-and-sets of single registers.
    Register,
    Append,
    /// A workload on objects other than registers and lists, such as counters or queues, identified by its name.
    Objects(&'static str),
}

impl Workload {
    /// Returns the name used in plans and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Workload::Register => "register",
            Workload::Append => "append",
            Workload::Objects(name) => name,
        }
    }
}

/// A kind of operation. Each kind has a row in the report's table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    Read,
    Write,
    /// A write that returns the old value.
    Swap,
    Cas,
    TxnRead,
    TxnAppend,
    TxnMixed,
    /// An operation of a [`Workload::Objects`] workload, as the workload's name and the operation's function name.
    OfObjects(&'static str, String),
}

impl OpKind {
    pub fn of(action: &Action) -> Self {
        match action {
            Action::Read { .. } => OpKind::Read,
            Action::Write { .. } => OpKind::Write,
            Action::Swap { .. } => OpKind::Swap,
            Action::Cas { .. } => OpKind::Cas,
            Action::Txn { steps } => {
                let reads = steps.iter().any(|step| matches!(step, Step::Read { .. }));
                let appends = steps.iter().any(|step| matches!(step, Step::Append { .. }));
                match (reads, appends) {
                    (_, false) => OpKind::TxnRead,
                    (false, true) => OpKind::TxnAppend,
                    (true, true) => OpKind::TxnMixed,
                }
            }
        }
    }

    pub fn workload(&self) -> Workload {
        match self {
            OpKind::Read | OpKind::Write | OpKind::Swap | OpKind::Cas => Workload::Register,
            OpKind::TxnRead | OpKind::TxnAppend | OpKind::TxnMixed => Workload::Append,
            OpKind::OfObjects(workload, _) => Workload::Objects(workload),
        }
    }

    pub fn name(&self) -> &str {
        match self {
            OpKind::Read => "read",
            OpKind::Write => "write",
            OpKind::Swap => "swap",
            OpKind::Cas => "compare-and-set",
            OpKind::TxnRead => "transaction, reads only",
            OpKind::TxnAppend => "transaction, appends only",
            OpKind::TxnMixed => "transaction, reads and appends",
            OpKind::OfObjects(_, function) => match function.as_str() {
                "txn" => "transaction",
                "add-and-get" => "add and get",
                other => other,
            },
        }
    }
}

/// The statistics of one kind of operation.
#[derive(Debug)]
pub struct KindStats {
    pub invoked: u64,
    pub counts: Counts,
    /// The latency of the successful operations, in microseconds.
    pub latency_us: Histogram<u64>,
}

impl Default for KindStats {
    fn default() -> Self {
        KindStats {
            invoked: 0,
            counts: Counts::default(),
            latency_us: latency_histogram(3),
        }
    }
}

/// Returns a histogram of microseconds up to one hour. Longer latencies are recorded as one hour.
pub(super) fn latency_histogram<C: Counter>(digits: u8) -> Histogram<C> {
    const HOUR_US: u64 = 3_600_000_000;
    Histogram::new_with_bounds(1, HOUR_US, digits).expect("the constant histogram bounds are valid")
}
