//! Checks that revisions never decrease in real-time order, both for the store and for each key.

use keyquake_invariants::Anomaly;
use keyquake_record::{RequestKind, RevisionResponse};
use rustc_hash::FxHashMap;

use super::violations::{Origin, Violations, revision_name};

/// The running maximum of the reported revisions, with one entry for each increase, oldest first.
#[derive(Default)]
struct Maxima(Vec<(u64, Origin)>);

impl Maxima {
    /// Returns the highest revision that a client had received before this time.
    fn before(&self, time_ns: u64) -> Option<(u64, Origin)> {
        let count = self.0.partition_point(|(_, at)| at.time_ns < time_ns);
        self.0[..count].last().copied()
    }

    fn raise(&mut self, revision: u64, origin: Origin) {
        if self.0.last().is_none_or(|(last, _)| *last < revision) {
            self.0.push((revision, origin));
        }
    }
}

#[derive(Default)]
pub(super) struct Order {
    streams: FxHashMap<String, Maxima>,
    keys: FxHashMap<String, Maxima>,
}

impl Order {
    /// Checks that a response's revisions are not older than any that a client had received before the request was
    /// sent.
    pub fn check(&self, response: &RevisionResponse, origin: Origin, found: &mut Violations) {
        let name = |revision| revision_name(&response.stream, revision);
        let before =
            |all: &FxHashMap<String, Maxima>, of: &str| all.get(of)?.before(response.sent_ns);
        let is_write = response.kind == RequestKind::Write;
        // A write must return a revision above the highest one so far. Reject an equal revision here too, because the
        // uniqueness check misses the duplicate if the highest revision belongs to an unacknowledged write.
        if let Some(revision) = response.revision
            && let Some((highest, earlier)) = before(&self.streams, &response.stream)
            && (revision < highest || is_write && revision == highest)
        {
            let request = if is_write { "write" } else { "read" };
            let text = format!(
                "{origin} reported {} for a {request} that was sent after {earlier} had reported {}",
                name(revision),
                name(highest)
            );
            found.add(Anomaly::RevisionRegressed, origin, text);
            return;
        }
        for read in &response.read {
            let key = &read.change.key;
            if let Some((highest, earlier)) = before(&self.keys, key)
                && read.revision < highest
            {
                let text = format!(
                    "{origin} returned {key} with {} for a request that was sent after {earlier} had reported {} \
                     for that key",
                    name(read.revision),
                    name(highest)
                );
                found.add(Anomaly::RevisionRegressed, origin, text);
                return;
            }
        }
    }

    /// Adds the revisions of a response. This includes stale reads, because they too return only committed revisions.
    pub fn add(&mut self, response: &RevisionResponse, origin: Origin) {
        let stream = self.streams.entry(response.stream.clone()).or_default();
        if let Some(revision) = response.revision {
            stream.raise(revision, origin);
            for change in &response.written {
                let key = self.keys.entry(change.key.clone()).or_default();
                key.raise(revision, origin);
            }
        }
        for read in &response.read {
            stream.raise(read.revision, origin);
            let key = self.keys.entry(read.change.key.clone()).or_default();
            key.raise(read.revision, origin);
        }
    }
}
