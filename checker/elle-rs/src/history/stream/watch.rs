//! Tracks, while a history is being read, whether its entries are in order, and what else could affect its verdict.

use super::entry::{Fields, client};
use super::numbers::Timestamp;
use super::token::{Symbols, Token, known};
use crate::history::Kind;

/// How the lines of a text history, such as `history.txt` or `jepsen.log`, were used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct LineCounts {
    /// The number of client operations.
    pub operations: u64,
    /// The number of lines with an invocation or a completion, including those of the nemesis.
    pub read: u64,
    /// The number of all other lines.
    pub skipped: u64,
}

/// What a text history contains besides its entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TextSummary {
    pub counts: LineCounts,
    /// The last line that says "Waiting for recovery", which precedes the final reads.
    pub recovery: Option<u64>,
}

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
    /// Whether an operation failed with an error that may be a result.
    pub has_uncertain_error: bool,
    /// Whether the values include a keyword, a string or appended text. If not, comparing them as text changes nothing.
    pub has_text_values: bool,
    /// Set at the end of a text history.
    pub text: Option<TextSummary>,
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
        if !self.has_text_values {
            let mut tokens = fields.part(fields.value).tokens().iter();
            self.has_text_values = (tokens.any(|token| token.name().is_some())
                || fields.function == Some(known::APPEND))
                && client(fields.process.unwrap_or(Token::Int(0)), symbols).is_some();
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
    /// if all entries are numbered consecutively, or if omitted invocations cannot explain the index.
    pub fn cut_at(&self) -> Option<i64> {
        const CLIENTS_MAX: i64 = 1_000;
        let first = self.first_index.filter(|&first| first > 1)?;
        if self.has_only_completions() && self.index_back.is_none() && first > CLIENTS_MAX {
            return Some(first);
        }
        let is_contiguous = !self.unindexed && self.index_back.is_none();
        (is_contiguous && self.index? - first == self.entries - 1).then_some(first)
    }

    pub fn has_only_completions(&self) -> bool {
        self.completed && !self.invoked
    }
}
