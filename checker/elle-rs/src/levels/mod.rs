//! Isolation levels, with their names, the anomalies that they forbid, and the levels that an anomaly rules out.

mod lattice;
mod spelling;

use std::fmt;
use std::str::FromStr;

pub use lattice::Ruled;
pub(crate) use spelling::nearest;

use crate::graph::{CycleKind, Kinds};

/// An isolation level that can be checked. If a level implies another level, it forbids everything that the other
/// forbids. [`Ruled`] covers the full lattice, including levels that cannot be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Level {
    /// Writes are totally ordered. Forbids `G0`.
    ReadUncommitted,
    /// Transactions read only committed, final values. Forbids `G1`.
    ReadCommitted,
    /// Forbids dependency cycles over individual keys. Without predicate reads, this is the same as serializability,
    /// except that it allows inconsistencies within a transaction.
    RepeatableRead,
    /// Each transaction reads from a single snapshot, and if two concurrent transactions write the same key, one
    /// aborts.
    SnapshotIsolation,
    /// The transactions are equivalent to some serial order.
    Serializable,
    /// Forbids `G0`, and requires writes to respect process order.
    StrongSessionReadUncommitted,
    /// Forbids `G1`, and forbids a process from reading its own future writes.
    StrongSessionReadCommitted,
    /// Snapshot isolation in which each process sees its own earlier transactions.
    StrongSessionSnapshotIsolation,
    /// Serializability with a serial order that respects process order.
    StrongSessionSerializable,
    /// Forbids `G0`, and requires writes to respect real-time order.
    StrongReadUncommitted,
    /// Forbids `G1`, and forbids reading a value from the future.
    StrongReadCommitted,
    /// Snapshot isolation in which each transaction sees all transactions that completed before it started.
    StrongSnapshotIsolation,
    /// Serializability with a serial order that respects real-time order.
    StrictSerializable,
}

use Level::{
    ReadCommitted, ReadUncommitted, RepeatableRead, Serializable, SnapshotIsolation,
    StrictSerializable, StrongReadCommitted, StrongReadUncommitted, StrongSessionReadCommitted,
    StrongSessionReadUncommitted, StrongSessionSerializable, StrongSessionSnapshotIsolation,
    StrongSnapshotIsolation,
};

/// The name and aliases of each level, including Adya's names.
const NAMES: [(Level, &str, &[&str]); 13] = [
    (
        StrictSerializable,
        "strict-serializable",
        &[
            "strong-serializable",
            "strict-serializability",
            "strict",
            "SSER",
            "PL-SS",
        ],
    ),
    (
        StrongSessionSerializable,
        "strong-session-serializable",
        &[],
    ),
    (
        Serializable,
        "serializable",
        &[
            "serializability",
            "conflict-serializable",
            "SER",
            "SR",
            "PL-3",
        ],
    ),
    (StrongSnapshotIsolation, "strong-snapshot-isolation", &[]),
    (
        StrongSessionSnapshotIsolation,
        "strong-session-snapshot-isolation",
        &[],
    ),
    (
        SnapshotIsolation,
        "snapshot-isolation",
        &["snapshot", "SI", "PL-SI"],
    ),
    (RepeatableRead, "repeatable-read", &["RR", "PL-2.99"]),
    (
        StrongReadCommitted,
        "strong-read-committed",
        &["strong-PL-2"],
    ),
    (
        StrongSessionReadCommitted,
        "strong-session-read-committed",
        &["strong-session-PL-2"],
    ),
    (ReadCommitted, "read-committed", &["RC", "PL-2"]),
    (
        StrongReadUncommitted,
        "strong-read-uncommitted",
        &["strong-PL-1"],
    ),
    (
        StrongSessionReadUncommitted,
        "strong-session-read-uncommitted",
        &["strong-session-PL-1"],
    ),
    (ReadUncommitted, "read-uncommitted", &["RU", "PL-1"]),
];

/// The error returned when parsing a name that is not a checkable [`Level`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownLevel {
    /// No level has this name.
    #[error("unknown isolation level \"{name}\"; did you mean {nearest}? Supported levels: {all}", all = all_names())]
    Misspelt {
        /// The unknown name.
        name: String,
        /// The level with the most similar name.
        nearest: &'static str,
    },
    /// The level is known but cannot be checked directly.
    #[error(
        "the level {name} cannot be checked directly; check {stronger}, which implies it. Supported levels: {all}",
        all = all_names()
    )]
    Undecided {
        /// The name of the level.
        name: String,
        /// The weakest checkable level that implies the requested one.
        stronger: &'static str,
    },
}

fn all_names() -> String {
    NAMES.map(|(_, name, _)| name).join(", ")
}

impl FromStr for Level {
    type Err = UnknownLevel;

    fn from_str(name: &str) -> Result<Self, UnknownLevel> {
        // Other tools spell the names `:snapshot-isolation`, `read_committed` or `READ COMMITTED`.
        let plain = name.trim().trim_start_matches(':').replace(['_', ' '], "-");
        let known = NAMES.iter().find(|(_, known, others)| {
            known.eq_ignore_ascii_case(&plain)
                || others
                    .iter()
                    .any(|other| other.eq_ignore_ascii_case(&plain))
        });
        if let Some(&(level, ..)) = known {
            return Ok(level);
        }
        if let Some(stronger) = lattice::weakest_that_implies(name, &NAMES.map(|(_, n, _)| n)) {
            return Err(UnknownLevel::Undecided {
                name: name.to_owned(),
                stronger,
            });
        }
        let names = NAMES.iter().map(|&(_, name, _)| name);
        Err(UnknownLevel::Misspelt {
            name: name.to_owned(),
            nearest: spelling::nearest(name, names),
        })
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Level {
    /// Returns all levels, strongest first.
    pub fn all() -> impl Iterator<Item = Level> {
        NAMES.into_iter().map(|(level, ..)| level)
    }

    /// Returns the canonical name of the level.
    pub fn name(self) -> &'static str {
        let name = NAMES.iter().find(|(level, ..)| *level == self);
        name.map_or("", |&(_, name, _)| name)
    }

    /// Returns the kinds of cycles that the level forbids, worst first.
    pub(crate) fn cycles(self) -> &'static [CycleKind] {
        use CycleKind::{G0, G1c, G2Item, GNonadjacent, GSingle};
        match self {
            ReadUncommitted | StrongSessionReadUncommitted | StrongReadUncommitted => &[G0],
            ReadCommitted | StrongSessionReadCommitted | StrongReadCommitted => &[G0, G1c],
            SnapshotIsolation | StrongSessionSnapshotIsolation | StrongSnapshotIsolation => {
                &[G0, G1c, GSingle, GNonadjacent]
            }
            RepeatableRead | Serializable | StrongSessionSerializable | StrictSerializable => {
                &[G0, G1c, GSingle, GNonadjacent, G2Item]
            }
        }
    }

    /// Returns the orderings (process or real-time) that the level respects in addition to data dependencies, weakest
    /// first.
    pub(crate) fn orders(self) -> &'static [Kinds] {
        match self {
            ReadUncommitted | ReadCommitted | RepeatableRead | SnapshotIsolation | Serializable => {
                &[Kinds::NONE]
            }
            StrongSessionReadUncommitted
            | StrongSessionReadCommitted
            | StrongSessionSnapshotIsolation
            | StrongSessionSerializable => &[Kinds::NONE, Kinds::PROCESS],
            // Real-time order includes process order.
            StrongReadUncommitted
            | StrongReadCommitted
            | StrongSnapshotIsolation
            | StrictSerializable => &[Kinds::NONE, Kinds::PROCESS, Kinds::REALTIME],
        }
    }

    /// Returns whether `other` names a checkable level that this level implies, so that checking this level covers it.
    pub(crate) fn judges(self, other: &str) -> bool {
        Level::all().any(|level| level.name() == other) && lattice::implies(self.name(), other)
    }

    pub(crate) fn without_time(self) -> Level {
        match self {
            StrictSerializable | StrongSessionSerializable => Serializable,
            StrongSnapshotIsolation | StrongSessionSnapshotIsolation => SnapshotIsolation,
            StrongReadCommitted | StrongSessionReadCommitted => ReadCommitted,
            StrongReadUncommitted | StrongSessionReadUncommitted => ReadUncommitted,
            other => other,
        }
    }

    /// Returns whether the level forbids an anomaly.
    pub fn forbids(self, anomaly: &str) -> bool {
        lattice::rules_out(anomaly, self.name())
    }

    /// Returns whether a transaction must read from a single snapshot plus its own writes.
    pub(crate) fn is_snapshot_or_more(self) -> bool {
        self.forbids("internal")
    }

    /// Returns whether the level allows a read to miss a write.
    pub(crate) fn is_weak(self) -> bool {
        self.cycles().len() <= 2
    }

    /// Returns whether this is a snapshot isolation level rather than a serializable one.
    pub(crate) fn is_snapshot(self) -> bool {
        self.cycles().last() == Some(&CycleKind::GNonadjacent)
    }
}
