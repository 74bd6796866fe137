//! The handle through which a client logs the revision numbers (as in etcd) that its node reports.

use std::cmp::Reverse;
use std::sync::Arc;

use keyquake_record::{KeyChange, RevisionEntry, RevisionResponse, WatchMessage};

/// The maximum number of values recorded per response. The limit is needed because a response can contain an entire
/// collection.
const READ_MAX: usize = 4;

/// The destination of the revision log.
pub(crate) trait RevisionSink: Send + Sync {
    /// Returns the nanoseconds since the start of the run.
    fn now_ns(&self) -> u64;

    fn append(&self, node: u16, entry: RevisionEntry);
}

/// Records the revisions of one node. A default-constructed log discards them.
#[derive(Clone, Default)]
pub struct RevisionLog {
    sink: Option<Arc<dyn RevisionSink>>,
    node: u16,
}

impl RevisionLog {
    pub(crate) fn new(sink: Arc<dyn RevisionSink>) -> RevisionLog {
        let sink = Some(sink);
        RevisionLog { sink, node: 0 }
    }

    /// Returns a handle to the same log for the clients of this node.
    pub fn of_node(&self, node: u16) -> RevisionLog {
        let sink = self.sink.clone();
        RevisionLog { sink, node }
    }

    /// Records the key changes that a request attempts, if any. Returns the current time in nanoseconds since the start
    /// of the run. Call this before sending the request.
    pub fn sending(&self, changes: &[KeyChange]) -> u64 {
        if !changes.is_empty() {
            self.record(RevisionEntry::Attempt(changes.to_vec()));
        }
        self.sink.as_ref().map_or(0, |sink| sink.now_ns())
    }

    /// Records a response. Of the values that it returned, only the few with the highest revisions are kept.
    pub fn received(&self, mut response: RevisionResponse) {
        response.read.sort_by_key(|read| Reverse(read.revision));
        response.read.truncate(READ_MAX);
        self.record(RevisionEntry::Response(response));
    }

    /// Records a message for the watch with this ID. The ID must be unique within the run.
    pub fn watched(&self, id: u64, message: WatchMessage) {
        self.record(RevisionEntry::Watch { id, message });
    }

    fn record(&self, entry: RevisionEntry) {
        if let Some(sink) = &self.sink {
            sink.append(self.node, entry);
        }
    }
}
