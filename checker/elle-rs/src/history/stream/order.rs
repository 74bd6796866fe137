//! Determines the order in which the entries of a history are checked. This is `:index` order if every client entry
//! has a unique index, and line order otherwise. Findings, certificates and diagrams identify operations by their
//! positions in this order.
//!
//! The reader records whether an index or a time ever decreases, so a sorted history is checked in a single streaming
//! pass. An unsorted history is read a second time and loaded into memory. Without a usable index, line order takes
//! precedence over time, because time can go backward even in a correct history. However, if sorting by time (or by an
//! incomplete index) changes the verdict, the result is inconclusive.
//!
//! An excerpt of a longer history may start with completions of operations that were invoked before the excerpt. The
//! initial values are then unknown, so an anomaly that depends on them must not be reported.

use std::sync::Arc;

use super::error::ReadError;
use super::loaded::{Loaded, Replay};
use super::origin::Origin;
use super::reader::Reader;
use super::watch::Watch;

/// A verdict that may depend on the order of the entries.
pub(crate) trait Verdict: Sized {
    fn is_violated(&self) -> bool;

    /// Returns this verdict if `other` agrees with it, and otherwise an inconclusive verdict with the given reason.
    fn undecided_unless(self, other: &Self, reason: &str) -> Self;

    /// Returns the explanation of the first finding.
    fn explanation(&self) -> Option<&str> {
        None
    }

    /// Returns whether one of the anomalies is a read of a value that no known operation wrote.
    fn has_unwritten_read(&self) -> bool {
        false
    }

    /// Downgrades anomalies to inconclusive, with the given reason, if they assume that objects were initially empty.
    fn without_beginning(self, _reason: &str) -> Self {
        self
    }
}

/// A history whose lines may be out of order.
struct Suspect {
    watch: Watch,
    loaded: Arc<Loaded>,
    /// The order on which the verdict is based.
    order: Vec<usize>,
    has_index: bool,
    /// The completions of operations that were invoked before the history starts.
    begun_before: Vec<usize>,
}

pub(crate) fn check_in_order<T: Verdict, E: From<ReadError>>(
    reader: Reader,
    check: impl Fn(Reader) -> Result<T, E>,
) -> Result<T, E> {
    let origin = reader.origin();
    let (verdict, suspect) = check_by_index(reader, &check);
    let mut verdict = verdict?;
    let Some(origin) = origin else {
        return Ok(verdict);
    };
    let cut = suspect
        .as_ref()
        .filter(|suspect| !suspect.begun_before.is_empty());
    if let Some(Suspect {
        loaded,
        order,
        begun_before: started_before,
        ..
    }) = cut
    {
        let line = loaded.line(started_before[0]);
        let reason = format!(
            "the history is missing its beginning: line {line} completes an operation that was invoked earlier"
        );
        if !verdict.is_violated() {
            // The first check assumed that these operations started before the first entry. They may have started
            // later, so also check the history with the latest possible start times.
            let replay = Replay::with_late_invocations(loaded, started_before, order);
            if let Ok(other) = check(Reader::replay(replay)) {
                let reason =
                    format!("{reason}, and the verdict depends on when that operation was invoked");
                verdict = verdict.undecided_unless(&other, &reason);
            }
        }
        verdict = verdict.without_beginning(&reason);
    } else if verdict.is_violated()
        && let Some(index) = watch_to_end(&origin)?.cut_at()
        && !origin.is_own
    {
        verdict = verdict.without_beginning(&format!(
            "the history is missing its beginning: it starts at index {index}"
        ));
    }
    if verdict.has_unwritten_read()
        && !origin.compares_as_text
        && watch_to_end(&origin)?.has_text_values
        && let Ok(other) = check_by_index(Reader::reopen(&origin.as_text())?, &check).0
        && !other.is_violated()
    {
        verdict = verdict.undecided_unless(&other, OTHER_FORM);
    }
    if !verdict.is_violated() && watch_to_end(&origin)?.has_uncertain_error {
        let strictly = |reader: Reader| check(reader.with_uncertain_errors());
        if let Ok(other) = check_by_index(Reader::reopen(&origin)?, &strictly).0 {
            let reason = match other.explanation() {
                Some(finding) => format!("{UNCERTAIN_ERROR} has a violation: {finding}"),
                None if other.is_violated() => format!("{UNCERTAIN_ERROR} has a violation"),
                None => format!("{UNCERTAIN_ERROR} may have a violation"),
            };
            verdict = verdict.undecided_unless(&other, &reason);
        }
    }
    let suspect = match suspect {
        Some(suspect) => suspect,
        None => {
            let watch = watch_to_end(&origin)?;
            let is_by_time = watch.time_back.is_none() || !watch.unindexed;
            if is_by_time && !(watch.has_only_completions() && verdict.is_violated()) {
                return Ok(verdict);
            }
            Suspect::new(watch, &origin)?
        }
    };
    for (order, reason) in suspect.other_orders() {
        // An order that makes the history malformed can't be the real order, so it doesn't cast doubt on the verdict.
        let replay = Replay::new(&suspect.loaded, &order);
        if let Ok(other) = check(Reader::replay(replay)) {
            verdict = verdict.undecided_unless(&other, &reason);
        }
    }
    if suspect.watch.has_only_completions() && verdict.is_violated() {
        let replay = Replay::with_invocations(&suspect.loaded, &suspect.order);
        if let Ok(other) = check(Reader::replay(replay)) {
            verdict = verdict.undecided_unless(&other, NO_INVOCATIONS);
        }
    }
    Ok(verdict)
}

pub(crate) const OTHER_FORM: &str = "a read returned a value that was written in a different form, such as 7 and \
    \"7\", :red and \"red\", or nil and :not-found; if both forms mean the same value, pass --compare-as-text or \
    record them in the same form; if the read returned the initial value, pass --initial";

const UNCERTAIN_ERROR: &str = "some operations failed with an error such as :not-found or :precondition-failed; if \
     these errors describe the stored data, the history";

const NO_INVOCATIONS: &str = "the history has no invocations, and the verdict depends on when the operations \
     started; record the invocations, or (for transactions) check an isolation level that ignores real time, such as \
     serializable";

/// Reads a history in index order if its entries are indexed. This is for checks that don't depend on time.
pub(crate) fn by_index<T, E: From<ReadError>>(
    reader: Reader,
    read: impl Fn(Reader) -> Result<T, E>,
) -> Result<T, E> {
    check_by_index(reader, &read).0
}

/// Checks a history in line order, or in index order if that differs.
fn check_by_index<T, E: From<ReadError>>(
    reader: Reader,
    check: &impl Fn(Reader) -> Result<T, E>,
) -> (Result<T, E>, Option<Suspect>) {
    let origin = reader.origin();
    let verdict = check(reader);
    let Some(origin) = origin else {
        return (verdict, None);
    };
    let suspect = match watch_to_end(&origin) {
        Ok(watch) if watch.index_back.is_some() || verdict.is_err() => Suspect::new(watch, &origin),
        Ok(_) => return (verdict, None),
        Err(error) => Err(error),
    };
    match suspect {
        Ok(mut suspect) => {
            let verdict = if suspect.has_index && suspect.watch.index_back.is_some() {
                suspect.order = suspect.loaded.by_index();
                let replay = Replay::new(&suspect.loaded, &suspect.order);
                check(Reader::replay(replay))
            } else {
                verdict
            };
            let started_before = suspect.loaded.begun_before(&suspect.order);
            let Some(started_before) = started_before.filter(|_| verdict.is_err()) else {
                return (verdict, Some(suspect));
            };
            let replay =
                Replay::with_early_invocations(&suspect.loaded, &started_before, &suspect.order);
            suspect.begun_before = started_before;
            (check(Reader::replay(replay)), Some(suspect))
        }
        // If the first pass over the history also failed, report its error rather than the error from rereading.
        Err(error) => (verdict.and(Err(error.into())), None),
    }
}

/// Returns a summary of whether all entries are in index and time order. Rereads the history if the first reader
/// stopped early.
fn watch_to_end(origin: &Origin) -> Result<Watch, ReadError> {
    if let Some(watch) = origin.watch.get() {
        return Ok(*watch);
    }
    let mut reader = Reader::reopen(origin)?;
    while reader.advance()? {}
    Ok(*origin.watch.get_or_init(|| reader.watch()))
}

impl Suspect {
    fn new(watch: Watch, origin: &Origin) -> Result<Suspect, ReadError> {
        let loaded = Arc::new(Reader::reopen(origin)?.load()?);
        Ok(Suspect {
            watch,
            order: loaded.by_line(),
            has_index: loaded.has_index(),
            loaded,
            begun_before: Vec::new(),
        })
    }

    /// Returns the other plausible orders, each with the reason to report if that order yields a different verdict.
    fn other_orders(&self) -> Vec<(Vec<usize>, String)> {
        let mut orders = Vec::new();
        if self.has_index {
            return orders;
        }
        if let Some(line) = self.watch.index_back {
            let reason = format!(
                "the index decreases on line {line}, some indexes are missing or duplicated, and sorting by index \
                 changes the verdict; number all entries in the order in which they happened, and check again"
            );
            orders.push((self.loaded.by_index(), reason));
        }
        if let Some(line) = self.watch.time_back {
            let reason = format!(
                "the time goes backward on line {line}, and sorting by time changes the verdict; sort the lines in \
                 the order in which they happened, or record that order in :index, and check again"
            );
            orders.push((self.loaded.by_time(), reason));
        }
        orders
    }
}
