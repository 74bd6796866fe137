//! Determines which reads of a text history may be final, because Jepsen's text formats omit `:final?`.
//!
//! In the logs of Maelstrom's `broadcast`, `g-counter` and `pn-counter`, the reads after "Waiting for recovery..." are
//! final.

use rustc_hash::FxHashSet;

/// The reason for an inconclusive verdict that depends on the missing marks.
pub(crate) const UNMARKED: &str = "the verdict depends on which reads are final, but text logs omit :final?; check \
     the run's history.edn instead";

/// A read that was invoked after all updates of its object.
pub(crate) struct TrailingRead {
    pub process: i64,
    pub line: u64,
    pub invoked: u64,
    /// The position of the completion, if the read succeeded.
    pub acknowledged: Option<u64>,
}

/// Returns whether each read may be final, or `None` if it is possible that no final read succeeded. `reads` starts
/// with the latest invocation. `recovery` is the line that announces the final phase, if the log has one.
pub(crate) fn candidates(reads: &[TrailingRead], recovery: Option<u64>) -> Option<Vec<bool>> {
    if let Some(recovery) = recovery {
        let is_late = |read: &TrailingRead| read.line > recovery;
        let has_result = reads
            .iter()
            .any(|read| is_late(read) && read.acknowledged.is_some());
        return has_result.then(|| reads.iter().map(is_late).collect());
    }
    // The phases of a test don't overlap, so the final phase includes every read that overlaps the last one.
    let last = reads.first().map(|read| read.invoked);
    let has_result = reads.is_empty() || reads.iter().any(|read| read.acknowledged >= last);
    // A process has at most one successful final read, which is its last operation.
    let mut processes = FxHashSet::default();
    has_result.then(|| {
        reads
            .iter()
            .map(|read| processes.insert(read.process))
            .collect()
    })
}
