//! Tracks the lines of a file on which operations were invoked.

use rustc_hash::FxHashMap;

/// Maps positions to line numbers. Nearly always there is one entry per line, so the difference between line and
/// position is constant. Only the exceptions are stored.
#[derive(Default)]
pub(super) struct Lines {
    /// The line number minus the position, for the first operation.
    ahead: Option<u64>,
    others: FxHashMap<u64, u64>,
    /// The most recent line, and whether any two operations share a line. If they do, line numbers cannot identify
    /// operations.
    latest: u64,
    is_shared: bool,
}

impl Lines {
    /// Records the line of a position. `line` is 0 if the format has no lines.
    #[inline]
    pub fn learn(&mut self, position: u64, line: u64) {
        if line == 0 {
            return;
        }
        self.is_shared |= line == self.latest;
        self.latest = line;
        let ahead = line.checked_sub(position);
        if ahead.is_none()
            || *self.ahead.get_or_insert(ahead.unwrap_or_default()) != line - position
        {
            self.others.insert(position, line);
        }
    }

    /// Returns the line of a position, or `None` if the format has no lines or operations share lines.
    pub fn line(&self, position: u64) -> Option<u64> {
        if self.is_shared {
            return None;
        }
        let other = self.others.get(&position).copied();
        other.or_else(|| Some(position + self.ahead?))
    }
}
