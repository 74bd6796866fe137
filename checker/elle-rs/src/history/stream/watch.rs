//! Tracks, while a history is being read, whether its entries are in order.

use super::entry::{Fields, client};
use super::numbers::Timestamp;
use super::token::{Symbols, Token};
use crate::history::Kind;

/// A summary of whether indexes and times have been monotonic so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Watch {
    first_index: Option<i64>,
    index: Option<i64>,
    /// The number of entries, once all have been read.
    pub entries: i64,
    time: Option<Timestamp>,
    /// The line of the first entry with a lower index than the one before it.
    pub index_back: Option<u64>,
    /// The line of the first entry with an earlier time than the one before it.
    pub time_back: Option<u64>,
    /// Whether some entry has no index.
    pub unindexed: bool,
    /// Whether any client has invoked an operation, and whether any has completed one.
    invoked: bool,
    completed: bool,
}

impl Watch {
    #[inline(always)]
    pub fn note(&mut self, fields: &Fields, symbols: &Symbols) {
        // `None` compares as less than any number.
        if fields.index.is_some() {
            self.first_index = self.first_index.or(fields.index);
            if fields.index < self.index && self.index_back.is_none() {
                self.index_back = Some(fields.line);
            }
            self.index = fields.index;
        } else {
            self.unindexed = true;
        }
        let time = fields.moment();
        if time.is_some() {
            if time < self.time && self.time_back.is_none() {
                self.time_back = Some(fields.line);
            }
            self.time = time;
        }
        if !self.invoked {
            self.note_kind(fields, symbols);
        }
    }

    /// Records whether a client entry is an invocation or a completion. This is called only until the first invocation,
    /// which is the first entry of nearly every history.
    fn note_kind(&mut self, fields: &Fields, symbols: &Symbols) {
        if client(fields.process.unwrap_or(Token::Int(0)), symbols).is_some() {
            self.invoked = fields.kind == Some(Kind::Invoke);
            self.completed |= !self.invoked;
        }
    }

    /// Returns the index of the first entry if that index implies that earlier entries are missing. This applies only
    /// if all entries are numbered consecutively.
    pub fn cut_at(&self) -> Option<i64> {
        let first = self.first_index.filter(|&first| first > 1)?;
        let is_contiguous = !self.unindexed && self.index_back.is_none();
        (is_contiguous && self.index? - first == self.entries - 1).then_some(first)
    }

    pub fn has_only_completions(&self) -> bool {
        self.completed && !self.invoked
    }
}
