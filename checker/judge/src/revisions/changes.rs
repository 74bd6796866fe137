//! Checks that each revision belongs to one write, and that all nodes report the same revision for a write.

use std::collections::BTreeMap;

use keyquake_invariants::Anomaly;
use keyquake_record::KeyChange;
use rustc_hash::FxHashMap;

use super::violations::{Origin, Violations, describe, revision_name};

/// What nodes have reported about one revision.
#[derive(Default)]
struct Revision {
    changes: Vec<(KeyChange, Origin)>,
    /// The response to the write. Once it has arrived, all of the revision's changes are known.
    acknowledged: Option<Origin>,
}

/// The requests that attempted the same change. Some workloads, such as counters, write the same value repeatedly.
#[derive(Default)]
struct Attempts {
    /// The number of these requests for which no revision has been reported yet.
    unused: u64,
    last: Option<(u64, Origin)>,
}

/// The changes in each revision, to the extent that responses have revealed them.
#[derive(Default)]
pub(super) struct Changes {
    streams: FxHashMap<String, BTreeMap<u64, Revision>>,
    attempts: FxHashMap<KeyChange, Attempts>,
}

impl Changes {
    pub fn attempt(&mut self, change: KeyChange) {
        self.attempts.entry(change).or_default().unused += 1;
    }

    pub fn was_attempted(&self, change: &KeyChange) -> bool {
        self.attempts.contains_key(change)
    }

    /// Returns the changes from revision `first` on, in order, for a store with a single sequence of revisions.
    pub fn since(&self, first: u64) -> impl Iterator<Item = (u64, &KeyChange, Origin)> {
        let stream = self.streams.get("").into_iter();
        let revisions = stream.flat_map(move |revisions| revisions.range(first..));
        revisions.flat_map(|(&revision, known)| {
            let changes = known.changes.iter();
            changes.map(move |(change, origin)| (revision, change, *origin))
        })
    }

    fn revision(&mut self, stream: &str, revision: u64) -> &mut Revision {
        let revisions = self.streams.entry(stream.to_owned()).or_default();
        revisions.entry(revision).or_default()
    }

    /// Adds an acknowledged write with all of its changes.
    pub fn acknowledge(
        &mut self,
        (stream, revision): (&str, u64),
        written: &[KeyChange],
        origin: Origin,
        found: &mut Violations,
    ) {
        let name = || revision_name(stream, revision);
        let known = self.revision(stream, revision);
        if let Some(earlier) = known.acknowledged {
            let text = format!(
                "{earlier} and {origin} acknowledged different writes with {}",
                name()
            );
            found.add(Anomaly::RevisionReused, origin, text);
            return;
        }
        let other = (known.changes.iter()).find(|(change, _)| !written.contains(change));
        if let Some((change, earlier)) = other {
            let text = format!(
                "{earlier} reported {} for {}, but {origin} acknowledged a different write with the same number",
                name(),
                describe(change)
            );
            found.add(Anomaly::RevisionsDiffer, origin, text);
            return;
        }
        for change in written {
            self.observe((stream, revision), change, origin, found);
        }
        self.revision(stream, revision).acknowledged = Some(origin);
    }

    /// Records that a node reported this change as part of this revision, and checks it against earlier reports.
    pub fn observe(
        &mut self,
        (stream, revision): (&str, u64),
        change: &KeyChange,
        origin: Origin,
        found: &mut Violations,
    ) {
        let mut report = |contradiction: String| {
            let (name, change) = (revision_name(stream, revision), describe(change));
            let text = format!("{origin} reported {name} for {change}, but {contradiction}");
            found.add(Anomaly::RevisionsDiffer, origin, text);
        };
        let known = self.revision(stream, revision);
        let of_key = (known.changes.iter()).find(|(other, _)| other.key == change.key);
        if let Some((other, earlier)) = of_key {
            if other != change {
                report(format!(
                    "{earlier} reported the same number for {}",
                    describe(other)
                ));
            }
            return;
        }
        if let Some(earlier) = known.acknowledged {
            report(format!(
                "{earlier} acknowledged a different write with the same number"
            ));
            return;
        }
        known.changes.push((change.clone(), origin));
        // The workload checkers are responsible for reporting values that no client wrote.
        let Some(attempts) = self.attempts.get_mut(change) else {
            return;
        };
        if let (0, Some((other, earlier))) = (attempts.unused, attempts.last) {
            let other = revision_name(stream, other);
            report(format!("{earlier} reported {other} for the same write"));
        } else {
            attempts.unused = attempts.unused.saturating_sub(1);
            attempts.last = Some((revision, origin));
        }
    }
}
