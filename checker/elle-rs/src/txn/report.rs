//! The outcome of a transaction check.

use super::store::Store;
use crate::Finding;
use crate::history::pairs::Outcome as Ended;
use crate::levels::{Level, Ruled};

/// The verdict for an isolation level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The history has no anomaly that the level forbids.
    Valid,
    /// The history has anomalies that the level forbids.
    Violated {
        /// The anomalies, worst first. Anomalies in the values themselves come first, followed by cycles of data
        /// dependencies, cycles with process order, and cycles with real-time order. There is at most one finding per
        /// anomaly and key, and one cycle of each kind.
        findings: Vec<Finding>,
    },
    /// The check was inconclusive.
    Undecided {
        /// Why no verdict was reached.
        reason: String,
    },
}

/// Statistics about a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of acknowledged transactions.
    pub committed: u64,
    /// The number of transactions with an unknown outcome.
    pub indeterminate: u64,
    /// The number of indeterminate transactions that are known to have taken effect, because their writes were read.
    pub seen: u64,
    /// The number of failed transactions.
    pub aborted: u64,
    /// The number of keys accessed.
    pub keys: u64,
    /// The number of reads by acknowledged transactions, counting one per key and transaction.
    pub reads: u64,
    /// The number of appends or writes that took effect.
    pub appends: u64,
    /// The number of appends or writes that took effect but were never read.
    pub unread: u64,
    /// The number of edges in the dependency graph.
    pub edges: u64,
}

impl Counts {
    /// Counts the keys and transactions of a store.
    pub(crate) fn of(store: &Store, took_effect: &[bool]) -> Counts {
        let mut counts = Counts {
            keys: store.keys.len() as u64,
            ..Counts::default()
        };
        for (outcome, &took_effect) in store.outcome.iter().zip(took_effect) {
            match outcome {
                Ended::Ok => counts.committed += 1,
                Ended::Fail => counts.aborted += 1,
                Ended::Pending => {
                    counts.indeterminate += 1;
                    counts.seen += u64::from(took_effect);
                }
            }
        }
        counts
    }
}

/// Why one transaction of a cycle must come before the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Because {
    /// The index of the first transaction's invocation.
    pub before: u64,
    /// The index of the second transaction's invocation.
    pub after: u64,
    /// `ww`, `wr`, `rw`, `process` or `realtime`.
    pub kind: &'static str,
    /// The key, if the edge is a data dependency.
    pub key: Option<i64>,
    /// The value that the first transaction wrote (`ww`, `wr`) or last read (`rw`). `None` if the transaction read the
    /// initial state.
    pub value: Option<i64>,
    /// The value that the second transaction wrote (`ww`, `rw`).
    pub next: Option<i64>,
    /// The rule that orders the two values: `read`, `list`, `unread` (for lists), `initial`, `writes-follow-reads`,
    /// `atomic-visibility`, `growing`, `process` or `realtime`.
    pub rule: Option<&'static str>,
}

/// The evidence for a verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Proof {
    /// There is no evidence.
    #[default]
    None,
    /// An order that explains every read. It lists the invocation indexes of all transactions that took effect.
    Order(Vec<u64>),
    /// An order of starts (`false`) and commits (`true`) that explains every read.
    StartsAndCommits(Vec<(u64, bool)>),
    /// A cycle, with the name of its anomaly.
    Cycle(String, Vec<Because>),
}

/// A verdict together with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The level that was checked.
    pub level: Level,
    /// The verdict.
    pub decision: Decision,
    /// Statistics about the history.
    pub counts: Counts,
    /// The levels that the anomalies rule out.
    pub ruled: Ruled,
    /// The evidence for the verdict.
    pub proof: Proof,
}
