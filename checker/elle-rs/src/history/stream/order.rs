//! The order in which a history is judged: by `:index`, if each entry of a client has a unique one, else by
//! lines. Findings, certificates and pictures name operations by their places in this order.
//!
//! The reader notes if an index or time goes back, so an ordered history is judged once, as a stream. Other
//! histories are read again, into memory. Without a usable index the lines decide, as times go back in good
//! histories too; but if the order by time (or by an incomplete index) gives another verdict, the history
//! is undecided.
//!
//! A part of a longer history may begin with completions of earlier invocations. The initial values are
//! unknown then, so no anomaly may rest on them.

use std::sync::Arc;

use super::error::ReadError;
use super::loaded::{Loaded, Replay};
use super::origin::Origin;
use super::reader::Reader;
use super::watch::Watch;

/// A verdict that may depend on the order of the entries.
pub(crate) trait Verdict: Sized {
    fn is_violated(&self) -> bool;

    /// This verdict if `other` is the same, else undecided for this reason.
    fn undecided_unless(self, other: &Self, reason: &str) -> Self;

    /// Whether an anomaly is a value that no known operation wrote.
    fn has_unwritten_read(&self) -> bool {
        false
    }

    /// This verdict without the anomalies that assume empty initial values: those become undecided for this reason.
    fn without_beginning(self, _reason: &str) -> Self {
        self
    }
}

/// A history with lines that may be in the wrong order.
struct Suspect {
    watch: Watch,
    loaded: Arc<Loaded>,
    /// The order of the verdict.
    order: Vec<usize>,
    has_index: bool,
    /// Completions of operations invoked before the history begins.
    begun_before: Vec<usize>,
}

pub(crate) fn judge<T: Verdict, E: From<ReadError>>(
    reader: Reader,
    judge: impl Fn(Reader) -> Result<T, E>,
) -> Result<T, E> {
    let origin = reader.origin();
    let (verdict, suspect) = judge_by_index(reader, &judge);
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
        begun_before,
        ..
    }) = cut
    {
        let line = loaded.line(begun_before[0]);
        let reason = format!(
            "the history begins in the middle: line {line} completes what was invoked before it"
        );
        if !verdict.is_violated() {
            // The operations may have begun at any earlier moment.
            let replay = Replay::beside_invocations(loaded, begun_before, order);
            if let Ok(other) = judge(Reader::replay(replay)) {
                let reason = format!("{reason}, and the verdict depends on when that was");
                verdict = verdict.undecided_unless(&other, &reason);
            }
        }
        verdict = verdict.without_beginning(&reason);
    } else if verdict.is_violated()
        && let Some(index) = watch_to_end(&origin)?.cut_at()
        && !origin.is_own
    {
        verdict = verdict.without_beginning(&format!(
            "the history begins in the middle, with the index {index}"
        ));
    }
    if verdict.has_unwritten_read()
        && !origin.compares_as_text
        && let Ok(other) = judge_by_index(Reader::reopen(&origin.as_text())?, &judge).0
        && !other.is_violated()
    {
        verdict = verdict.undecided_unless(&other, OTHER_FORM);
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
        // An order that makes the history malformed can't be the real one, so it contradicts no verdict.
        let replay = Replay::new(&suspect.loaded, &order);
        if let Ok(other) = judge(Reader::replay(replay)) {
            verdict = verdict.undecided_unless(&other, &reason);
        }
    }
    if suspect.watch.has_only_completions() && verdict.is_violated() {
        let replay = Replay::with_invocations(&suspect.loaded, &suspect.order);
        if let Ok(other) = judge(Reader::replay(replay)) {
            verdict = verdict.undecided_unless(&other, NO_INVOCATIONS);
        }
    }
    Ok(verdict)
}

pub(crate) const OTHER_FORM: &str = "what was read was there in another form, such as 7 and \"7\", :red and \"red\", or nil and \
     :not-found; if these are one value, say --compare-as-text, or record both in one form; if it is what was there \
     before everything, say --initial";

const NO_INVOCATIONS: &str = "the history has no invocations, and whether something is wrong depends \
     on when the operations began; record invocations too, or ask of transactions for a level \
     without real time, such as serializable";

/// Reads a history in its order, for checks that don't depend on time.
pub(crate) fn by_index<T, E: From<ReadError>>(
    reader: Reader,
    read: impl Fn(Reader) -> Result<T, E>,
) -> Result<T, E> {
    judge_by_index(reader, &read).0
}

/// Judges the lines in their order, or by index if that differs.
fn judge_by_index<T, E: From<ReadError>>(
    reader: Reader,
    judge: &impl Fn(Reader) -> Result<T, E>,
) -> (Result<T, E>, Option<Suspect>) {
    let origin = reader.origin();
    let verdict = judge(reader);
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
            let verdict = match suspect.has_index && suspect.watch.index_back.is_some() {
                true => {
                    suspect.order = suspect.loaded.by_index();
                    let replay = Replay::new(&suspect.loaded, &suspect.order);
                    judge(Reader::replay(replay))
                }
                false => verdict,
            };
            let begun_before = suspect.loaded.begun_before(&suspect.order);
            let Some(begun_before) = begun_before.filter(|_| verdict.is_err()) else {
                return (verdict, Some(suspect));
            };
            let replay = Replay::behind_invocations(&suspect.loaded, &begun_before, &suspect.order);
            suspect.begun_before = begun_before;
            (judge(Reader::replay(replay)), Some(suspect))
        }
        // The first error is reported.
        Err(error) => (verdict.and(Err(error.into())), None),
    }
}

/// The notes on the order of all entries. If the first reader stopped early, this reads the rest.
fn watch_to_end(origin: &Origin) -> Result<Watch, ReadError> {
    if let Some(watch) = origin.watch.get() {
        return Ok(*watch);
    }
    let mut reader = Reader::reopen(origin)?;
    while reader.advance()? {}
    Ok(reader.watch())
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

    /// Other possible orders, each with the reason to report if its verdict differs.
    fn other_orders(&self) -> Vec<(Vec<usize>, String)> {
        let mut orders = Vec::new();
        if self.has_index {
            return orders;
        }
        if let Some(line) = self.watch.index_back {
            let reason = format!(
                "the index goes back on line {line}, some operations lack one or share it, and in \
                 its order the verdict is another; number all entries in the order in which they \
                 happened, and check again"
            );
            orders.push((self.loaded.by_index(), reason));
        }
        if let Some(line) = self.watch.time_back {
            let reason = format!(
                "the time goes back on line {line}, and in the order of the times the verdict is \
                 another than in that of the lines; sort the lines as the operations happened, or \
                 number them so by :index, and check again"
            );
            orders.push((self.loaded.by_time(), reason));
        }
        orders
    }
}
