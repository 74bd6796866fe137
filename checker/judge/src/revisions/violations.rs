//! Collects the violations in the revision log.

use std::fmt;

use elle_rs::history::words;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, KeyChange, REVISION_LOG, Violation, counted};

use crate::run::{inconclusive, valid, violated};

/// The number of violations kept per anomaly and node. The limit is needed because a node that has diverged violates a
/// rule in every response.
const KEPT: usize = 3;

/// The line of the revision log that an observation came from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The line number, starting at 1.
    pub line: u64,
    pub node: u16,
    pub time_ns: u64,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (node, seconds) = (words::node(self.node), self.time_ns as f64 / 1e9);
        write!(f, "{node} at {seconds:.6} s (line {})", self.line)
    }
}

/// Describes a change, as in "a write of kq-r-1 (digest 17)".
pub(super) fn describe(change: &KeyChange) -> String {
    match change.value {
        Some(digest) => format!("a write of {} (digest {digest})", change.key),
        None => format!("a deletion of {}", change.key),
    }
}

/// Names a revision, as in "revision 7" or "sequence number 7 of kq".
pub(super) fn revision_name(stream: &str, revision: u64) -> String {
    if stream.is_empty() {
        format!("revision {revision}")
    } else {
        format!("sequence number {revision} of {stream}")
    }
}

#[derive(Default)]
pub(super) struct Violations {
    kept: Vec<(Anomaly, Origin, String)>,
    count: u64,
}

impl Violations {
    pub fn add(&mut self, anomaly: Anomaly, origin: Origin, explanation: String) {
        self.count += 1;
        let same =
            (self.kept.iter()).filter(|kept| kept.0 == anomaly && kept.1.node == origin.node);
        if same.count() < KEPT {
            self.kept.push((anomaly, origin, explanation));
        }
    }

    /// Returns the verdict. If there are no violations, `checked` supplies the reason: `Ok` for a valid verdict, or `Err`
    /// for an inconclusive one.
    pub fn verdict(self, id: Invariant, checked: Result<String, String>) -> InvariantVerdict {
        if self.kept.is_empty() {
            return match checked {
                Ok(reason) => valid(id, reason),
                Err(reason) => inconclusive(id, reason),
            };
        }
        let violation = |(anomaly, origin, text): (Anomaly, Origin, String)| Violation {
            time_ns: Some(origin.time_ns),
            ..Violation::of_node(
                anomaly,
                Some(origin.node),
                format!("{text}; see {REVISION_LOG}"),
            )
        };
        let findings: Vec<Violation> = self.kept.into_iter().map(violation).collect();
        violated(id, counted(self.count, "violation"), findings)
    }
}
