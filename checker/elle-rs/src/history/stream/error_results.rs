//! Recognizes errors that are really results, such as a read that fails because its key does not exist.
//!
//! Errors are compared by their words, because text logs print strings without quotes and JSON has no keywords.
//!
//! - A read, or a transaction of one read, returns `nil` if it fails with `:key-does-not-exist`, `:no-such-key` or
//!   `:not-found`.
//! - A dequeue or drain found the queue empty if it fails with `:empty` or `:exhausted`.
//! - Such a code among other text, as in `[:not-found "lease"]`, is ambiguous. So is a compare-and-set that fails with
//!   a missing key, `:precondition-failed` or `:mismatch`. The history is then inconclusive unless it is also valid
//!   with that result.
//!
//! Other errors, such as `:leader-not-found`, mean only that the operation had no effect. So do all errors of locks,
//! `bank`, `sequential` and `kafka`.

use rustc_hash::FxHashMap;

use super::entry::{Fields, Kind};
use super::token::{Symbols, Token, Value, known};

/// What an error says about the object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Meaning {
    Missing,
    Empty,
    /// A compare-and-set found another value.
    Mismatch,
}

/// Phrases that keep their meaning regardless of the message that follows them.
const CODES: [(&str, Meaning); 10] = [
    ("key does not exist", Meaning::Missing),
    ("key doesn exist", Meaning::Missing),
    ("key not exist", Meaning::Missing),
    ("key not found", Meaning::Missing),
    ("key missing", Meaning::Missing),
    ("missing key", Meaning::Missing),
    ("no such key", Meaning::Missing),
    ("queue empty", Meaning::Empty),
    ("empty queue", Meaning::Empty),
    ("precondition failed", Meaning::Mismatch),
];

/// Phrases that could be about something else if other words accompany them, as in "connection pool exhausted".
const PHRASES: [(&str, Meaning); 17] = [
    ("not found", Meaning::Missing),
    ("notfound", Meaning::Missing),
    ("does not exist", Meaning::Missing),
    ("nonexistent", Meaning::Missing),
    ("missing", Meaning::Missing),
    ("absent", Meaning::Missing),
    ("no key", Meaning::Missing),
    ("empty", Meaning::Empty),
    ("exhausted", Meaning::Empty),
    ("queue exhausted", Meaning::Empty),
    ("no message", Meaning::Empty),
    ("no messages", Meaning::Empty),
    ("mismatch", Meaning::Mismatch),
    ("cas mismatch", Meaning::Mismatch),
    ("value mismatch", Meaning::Mismatch),
    ("compare failed", Meaning::Mismatch),
    ("does not match", Meaning::Mismatch),
];

const FILLERS: [&str; 10] = [
    "code",
    "err",
    "error",
    "exception",
    "is",
    "reason",
    "text",
    "the",
    "type",
    "was",
];

/// The meaning of an error, and whether it is certain.
type Reading = Option<(Meaning, bool)>;

/// The kind of operations that a model has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Objects,
    Transactions,
}

impl Access {
    /// Returns `None` for a model whose reads span several keys, because an error does not show which one is missing.
    pub fn of(model: &str) -> Option<Access> {
        match model {
            "bank" | "sequential" | "kafka" => None,
            "list-append" | "rw-register" | "rmw" | "long-fork" | "monotonic"
            | "multi-register" => Some(Access::Transactions),
            _ => Some(Access::Objects),
        }
    }
}

/// Turns failed operations whose errors are results into successful ones.
#[derive(Default)]
pub(super) struct ErrorResults {
    /// The operations to convert. If `None`, all entries stay as recorded.
    pub access: Option<Access>,
    /// Whether to also convert errors that are only possibly results.
    pub includes_uncertain: bool,
    readings: FxHashMap<Vec<Token>, Reading>,
}

impl ErrorResults {
    /// Converts a `:fail` entry. Returns whether its error is possibly, but not certainly, a result.
    pub fn apply(&mut self, fields: &mut Fields, symbols: &Symbols) -> bool {
        let value = fields.part(fields.value);
        // Some clients put the error in `:value`, unless it repeats a request like `[key nil]` or the key of a get.
        let repeats_request = value.tokens().last() == Some(&Token::Nil);
        let is_argument = match fields.function {
            Some(known::CAS) => value.parts().is_some(),
            Some(known::GET) => matches!(value.token(), Token::Text(_)),
            Some(known::READ | known::SIZE | known::DEQUEUE | known::DRAIN) => false,
            _ => true,
        };
        let mut reading = self.reading(fields.part(fields.error), symbols);
        if !repeats_request && !is_argument {
            reading = reading
                .or_else(|| self.reading(value, symbols))
                .or_else(|| self.reading(value.pair()?[1], symbols));
        }
        let Some((meaning, is_certain)) = reading else {
            return false;
        };
        let (access, is_certain) = match (fields.function, meaning) {
            (_, Meaning::Missing) if is_single_read(value) => (Access::Transactions, is_certain),
            (Some(known::READ | known::GET | known::SIZE), Meaning::Missing)
            | (Some(known::DEQUEUE | known::DRAIN), Meaning::Empty) => {
                (Access::Objects, is_certain)
            }
            // A client may implement a compare-and-set with a version or an ETag, so it can fail although the value
            // matches. Likewise, the response to a read may be empty although the object is not.
            (Some(known::CAS), Meaning::Missing | Meaning::Mismatch)
            | (Some(known::READ | known::GET), Meaning::Empty)
            | (Some(known::DEQUEUE | known::DRAIN), Meaning::Missing) => (Access::Objects, false),
            _ => return false,
        };
        if self.access == Some(access) && (is_certain || self.includes_uncertain) {
            fields.kind = Some(Kind::Ok);
            if fields.function == Some(known::CAS) {
                fields.swapped = Some(false);
            }
            if !repeats_request {
                fields.value = (0, 0);
            }
        }
        !is_certain
    }

    fn reading(&mut self, error: Value<'_>, symbols: &Symbols) -> Reading {
        if let Some(&reading) = self.readings.get(error.tokens()) {
            return reading;
        }
        let reading = reading(error, symbols);
        self.readings.insert(error.tokens().to_vec(), reading);
        reading
    }
}

/// Returns whether an error says that the key does not exist.
pub(crate) fn indicates_missing(error: Value<'_>, symbols: &Symbols) -> bool {
    !error.is_nil() && matches!(reading(error, symbols), Some((Meaning::Missing, _)))
}

/// Returns whether a value is `[[:r key nil]]`. With more steps, an error does not show which key is missing.
fn is_single_read(value: Value<'_>) -> bool {
    matches!(
        value.tokens(),
        [Token::Open(..), Token::Open(_, 3), name, _, Token::Nil] if matches!(name.name(), Some(known::R | known::READ))
    )
}

fn reading(error: Value<'_>, symbols: &Symbols) -> Reading {
    let text = error.display(symbols).to_string();
    let all = words(&text);
    // Maelstrom reports an error code that it does not know as `:unknown`.
    let message = all.strip_prefix("unknown ").unwrap_or(&all);
    if let Some(meaning) = meaning(message) {
        return Some((meaning, message == all));
    }
    // Look for a code among other data, as in `{:node "n1", :type :no-such-key}` or `[:not-found "row 7"]`.
    let mut names = text.split(|ch: char| !ch.is_alphanumeric() && !"-_:".contains(ch));
    names.find_map(|name| {
        let phrase = words(name);
        let is_code = name.starts_with(':') || phrase.contains(' ');
        Some((meaning(&phrase).filter(|_| is_code)?, false))
    })
}

/// Returns the meaning of a message that consists of [`PHRASES`], optionally followed by one of the [`CODES`].
fn meaning(mut message: &str) -> Option<Meaning> {
    fn strip<'a>(message: &'a str, phrases: &[(&str, Meaning)]) -> Option<(Meaning, &'a str)> {
        phrases.iter().find_map(|&(phrase, meaning)| {
            let rest = message.strip_prefix(phrase)?;
            (rest.is_empty() || rest.starts_with(' ')).then(|| (meaning, rest.trim_start()))
        })
    }
    loop {
        if let Some((meaning, _)) = strip(message, &CODES) {
            return Some(meaning);
        }
        let (meaning, rest) = strip(message, &PHRASES)?;
        if rest.is_empty() {
            return Some(meaning);
        }
        message = rest;
    }
}

/// Returns the significant words of a text in lowercase, so that `:key-not-found`, `ErrKeyNotFound` and
/// "key 7 was not found" are equal.
fn words(text: &str) -> String {
    let mut spaced = String::new();
    let mut follows_lowercase = false;
    for ch in text.chars() {
        if follows_lowercase && ch.is_uppercase() {
            spaced.push(' ');
        }
        follows_lowercase = ch.is_lowercase();
        spaced.push(ch.to_ascii_lowercase());
    }
    let words = spaced.split(|ch: char| !ch.is_alphabetic());
    Vec::from_iter(words.filter(|word| word.len() > 1 && !FILLERS.contains(word))).join(" ")
}
