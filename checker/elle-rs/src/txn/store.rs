//! Stores all transactions of a history as columns of numbers.
//!
//! For each key, the store keeps the longest list that was read, and represents each read as a prefix length. The few
//! reads that contradict this list are either stored as an alternative list (a *branch*) or stored in full.

use rustc_hash::FxHashMap;

use super::names::Names;
use super::numbers::Numbers;
use crate::history::pairs::Outcome;
use crate::history::stream::SkippedKeys;

/// The ID of a transaction, assigned in invocation order.
pub(crate) type Id = u32;
pub(crate) const NONE: u32 = u32::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepKind {
    /// An append or a write. The argument is the value.
    Write,
    /// The first read of a key in its transaction. For a list, the argument is the number of elements from other
    /// transactions, on the key's first branch. For a register, it is the value.
    Read,
    /// A later read with the same result, or a read of the transaction's own write.
    Repeated,
    /// A read whose result does not fit into one number. The argument is an index into `special_reads`.
    Special,
    /// A read with an unknown result.
    Indeterminate,
}

#[derive(Clone, Copy)]
pub(crate) struct Step {
    kind_and_key: u32,
    pub argument: u32,
}

pub(crate) const KEYS_MAX: usize = 1 << 29;

impl Step {
    pub fn new(kind: StepKind, key: u32, argument: u32) -> Self {
        Step {
            kind_and_key: key << 3 | kind as u32,
            argument,
        }
    }

    #[inline]
    pub fn kind(self) -> StepKind {
        match self.kind_and_key & 7 {
            0 => StepKind::Write,
            1 => StepKind::Read,
            2 => StepKind::Repeated,
            3 => StepKind::Special,
            _ => StepKind::Indeterminate,
        }
    }

    #[inline]
    pub fn key(self) -> u32 {
        self.kind_and_key >> 3
    }
}

/// A read whose result does not fit into one number.
#[derive(Clone)]
pub(crate) enum SpecialRead {
    /// A read of a list on a branch other than the first.
    Branch {
        branch: u32,
        length: u32,
        /// Whether this is the first read of the key in its transaction.
        first: bool,
    },
    /// A read that contradicts its own transaction, with its full result.
    Internal {
        transaction: Id,
        read: Vec<u32>,
        /// The result of the transaction's earlier read of the key, if any. This is (branch, length) for a list, and
        /// (value, 0) for a register.
        seen: Option<(u32, u32)>,
        /// The transaction's earlier writes to the key.
        own: Vec<u32>,
    },
}

/// The unit of a transaction's times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TimeUnit {
    /// Nanoseconds since the start of the run.
    #[default]
    Nanoseconds,
    /// Some other unit, such as the step count of a simulator.
    Steps,
    /// Line numbers, in histories without times.
    Lines,
    /// Entry positions, if entries share a line.
    Entries,
}

/// The transactions of a history.
#[derive(Clone, Default)]
pub struct Store {
    // The following fields are indexed by transaction. `invoke` and `complete` hold the indexes of a transaction's
    // events. `complete` is [`NONE`] unless the transaction was acknowledged.
    pub(crate) invoke: Vec<u32>,
    pub(crate) complete: Vec<u32>,
    /// Real time in ticks. The clock advances at each invocation that follows a completion, so `a` completed before
    /// `b` started if and only if `ended[a] < begun[b]`. `ended` is [`NONE`] unless the transaction was acknowledged.
    pub(crate) begun: Vec<u32>,
    pub(crate) ended: Vec<u32>,
    pub(crate) process: Vec<u32>,
    pub(crate) outcome: Vec<Outcome>,
    pub(crate) node: Vec<u16>,
    pub(crate) times: Vec<[u64; 2]>,
    pub(crate) steps_at: Vec<(u32, u32)>,
    // The following fields are indexed by step.
    pub(crate) steps: Vec<Step>,
    pub(crate) special_reads: Vec<SpecialRead>,
    /// For each index into `special_reads`, what a contradicting read observed from other transactions. Used only at
    /// levels that allow such reads (see `later_reads`).
    pub(crate) later_reads: FxHashMap<u32, (u32, u32)>,
    // The following fields are indexed by key.
    pub(crate) keys: Vec<i64>,
    pub(crate) lists: Vec<Vec<u32>>,
    /// For each key, the lists that were read but contradict its entry in `lists` (its first branch).
    pub(crate) branches: FxHashMap<u32, Vec<Vec<u32>>>,
    /// Whether the keys hold lists rather than registers.
    pub(crate) are_lists: bool,
    pub(crate) processes: Vec<i64>,
    /// The names of the named processes.
    pub(crate) clients: FxHashMap<i64, String>,
    pub(crate) numbers: Numbers,
    /// The original names of the numbered keys and values.
    pub(crate) names: Names,
    pub(crate) time_unit: TimeUnit,
    /// Whether the history has only completions, so that start times are unknown.
    pub(crate) completions_only: bool,
    /// Whether the transactions record only the values that they read from monotonic counters.
    pub(crate) seen_only: bool,
    /// The number of transactions with unknown steps, which may have written unknown values.
    pub(crate) unsaid: u32,
    /// The keys of the single-key operations, which are not stored.
    pub(crate) skipped: SkippedKeys,
    /// The current value of the logical clock that `begun` and `ended` are measured in.
    pub(crate) clock: u32,
}

impl Store {
    /// Returns the number of transactions.
    pub fn len(&self) -> usize {
        self.invoke.len()
    }

    /// Returns whether any transaction read a value that contradicts its own reads or writes.
    pub(crate) fn contradicts(&self) -> bool {
        let contradicts = |special: &SpecialRead| matches!(special, SpecialRead::Internal { .. });
        self.special_reads.iter().any(contradicts)
    }

    pub(crate) fn clients_unknown(&self) -> bool {
        self.completions_only && self.processes.first() == self.processes.get(1)
    }

    /// Returns whether there are no transactions.
    pub fn is_empty(&self) -> bool {
        self.invoke.is_empty()
    }

    pub(crate) fn steps_of(&self, id: Id) -> &[Step] {
        let (from, to) = self.steps_at[id as usize];
        &self.steps[from as usize..to as usize]
    }

    pub(crate) fn ids(&self) -> std::ops::Range<Id> {
        0..self.invoke.len() as Id
    }

    pub(crate) fn branch(&self, key: u32, branch: u32) -> &[u32] {
        match branch.checked_sub(1) {
            None => &self.lists[key as usize],
            Some(other) => &self.branches[&key][other as usize],
        }
    }

    pub(crate) fn is_ok(&self, id: Id) -> bool {
        self.outcome[id as usize] == Outcome::Ok
    }
}
