//! Streams the transactions of a history file.

use std::path::Path;

use super::builder::{Builder, Head, Seen};
use super::malformed::Malformed;
use super::names::{self, Names};
use super::store::{Store, TimeUnit};
use crate::history::Kind;
use crate::history::stream::independent;
use crate::history::stream::{
    Entry, Format, Plain, ReadError, Reader, Shape, SkippedOperations, Symbols, Token, Torn, Value,
    known,
};

/// An error from reading a history as transactions.
#[derive(Debug, thiserror::Error)]
pub enum TransactionsError {
    /// The file cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An event is not a valid transaction for the model.
    #[error("line {line}: {}", Plain(reason))]
    Step {
        /// The line on which the event starts.
        line: u64,
        /// What is wrong with the event.
        reason: String,
    },
    /// The events cannot be paired into transactions.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// The transactions of a file.
pub struct Transactions {
    /// The transactions.
    pub store: Store,
    /// The total number of entries in the history.
    pub entries: u64,
    /// Set if the history is truncated.
    pub torn: Option<Torn>,
    /// The number of skipped single-key operations, which belong to another workload.
    pub others: u64,
}

/// Reads the transactions of a file. They operate on lists if `lists` is set, and otherwise on registers.
///
/// A client event is a transaction if its value is a list of steps, regardless of its `:f`. The steps may apply to
/// one of several objects, given in a `:key` field or as `[object steps]`. Nemesis events are skipped, and so are
/// single-key operations, which have a `:key` but no steps. Any other client event is an error.
pub fn read(
    path: &Path,
    format: Option<Format>,
    lists: bool,
) -> Result<Transactions, TransactionsError> {
    read_from(Reader::open(path, format)?, lists)
}

/// Like [`read`], but reads from an open reader.
pub fn read_from(reader: Reader, lists: bool) -> Result<Transactions, TransactionsError> {
    feed(reader, lists, false)
}

/// Reads transactions on counters. Each transaction is either a list of register steps or a map of the values read.
pub(crate) fn read_counters(reader: Reader) -> Result<Transactions, TransactionsError> {
    feed(reader, false, true)
}

fn feed(mut reader: Reader, lists: bool, maps: bool) -> Result<Transactions, TransactionsError> {
    let mut feeder = Feeder {
        builder: Builder::new(lists),
        lists,
        maps,
        seen_only: None,
        names: Names::default(),
        others: [0; 2],
        skipped: SkippedOperations::new(&reader),
        first_line: None,
        lines: None,
        latest_lines: [0; 2],
        is_line_shared: false,
        latest_time: 0,
        pair: Vec::new(),
        is_out_of_turn: false,
    };
    let mut entries = 0;
    while let Some(entry) = reader.next_entry()? {
        entries += 1;
        let (line, taken) = (entry.line, feeder.entry(&entry));
        if let Err(error) = taken {
            let reason = reader.without_processes();
            return Err(match reason.filter(|_| feeder.is_out_of_turn) {
                Some(reason) => TransactionsError::Step { line, reason },
                None => with_fields(error, &reader),
            });
        }
    }
    let timestamps = feeder.moments();
    let mut store = feeder.builder.finish()?;
    store.names = feeder.names;
    store.skipped = feeder.skipped.finish(reader.symbols());
    store.time_unit = timestamps;
    store.seen_only = feeder.seen_only == Some(true);
    let clients = store.processes.iter();
    store.clients = clients
        .filter_map(|&client| Some((client, reader.symbols().client(client)?.to_owned())))
        .collect();
    Ok(Transactions {
        entries,
        store,
        torn: reader.torn().cloned(),
        // A skipped operation may lack either its invocation or its completion, so use the larger count.
        others: feeder.others[0].max(feeder.others[1]),
    })
}

struct Feeder {
    builder: Builder,
    lists: bool,
    /// Whether responses are allowed to be maps of values (`maps`), and whether they actually are (`seen_only`).
    maps: bool,
    seen_only: Option<bool>,
    names: Names,
    /// The numbers of completions and of invocations that were skipped as single-key operations.
    others: [u64; 2],
    skipped: SkippedOperations,
    first_line: Option<u64>,
    /// Whether findings refer to line numbers. They do if the first event has no time.
    lines: Option<bool>,
    /// The lines of the latest completion and of the latest invocation.
    latest_lines: [u64; 2],
    /// Whether two invocations or two completions share a line. If they do, line numbers cannot identify transactions.
    is_line_shared: bool,
    latest_time: u64,
    /// A buffer for the `[object key]` pair of a step.
    pair: Vec<Token>,
    /// Whether a process invoked a transaction while another was open, or completed one that it never invoked.
    is_out_of_turn: bool,
}

impl Feeder {
    fn moments(&self) -> TimeUnit {
        // A real test runs for longer than one millisecond, so if all times are below this limit, they must be in a
        // unit other than nanoseconds.
        const SHORT_NS: u64 = 1_000_000;
        match self.lines {
            Some(true) if self.is_line_shared => TimeUnit::Entries,
            Some(true) => TimeUnit::Lines,
            _ if self.latest_time < SHORT_NS => TimeUnit::Steps,
            _ => TimeUnit::Nanoseconds,
        }
    }

    fn entry(&mut self, entry: &Entry<'_>) -> Result<(), TransactionsError> {
        let Some(process) = entry.client() else {
            return Ok(());
        };
        let is_unsaid = || entry.function == Some(known::TXN) && entry.value.is_nil();
        if !entry.key.is_nil() && !has_steps(entry.value) && !is_unsaid() {
            self.others[usize::from(entry.kind == Kind::Invoke)] += 1;
            self.skipped.add_entry(process, entry);
            return Ok(());
        }
        self.steps(entry)
            .map_err(|reason| TransactionsError::Step {
                line: entry.line,
                reason,
            })?;
        let lines = *self.lines.get_or_insert(entry.time_ns.is_none());
        let time = entry.time_ns.map_or(0, |time| time.max(0) as u64);
        self.latest_time = time.max(self.latest_time);
        let latest = &mut self.latest_lines[usize::from(entry.kind == Kind::Invoke)];
        self.is_line_shared |= entry.line == *latest;
        *latest = entry.line;
        let event = self.builder.event(Head {
            index: entry.place,
            time_ns: if lines { entry.line } else { time },
            process,
            kind: entry.kind,
            node: None,
        });
        self.is_out_of_turn = matches!(
            event,
            Err(Malformed::TwoOpen { .. } | Malformed::NotInvoked { .. })
        );
        let first_line = *self.first_line.get_or_insert(entry.line);
        event.map_err(|error| at_line(error, entry, first_line))
    }

    fn steps(&mut self, entry: &Entry<'_>) -> Result<(), String> {
        if self.maps && entry.kind != Kind::Ok && lists_keys(entry.value) {
            return Ok(());
        }
        if self.maps && entry.kind == Kind::Ok {
            let is_map = matches!(entry.value.token(), Token::Open(Shape::Map, _));
            if *self.seen_only.get_or_insert(is_map) != is_map {
                return Err("some responses are maps, but others are lists of steps".to_owned());
            }
            if is_map {
                return self.seen(entry);
            }
        }
        let [object, steps] = independent::split(entry.key, entry.value);
        match steps.token() {
            Token::Open(Shape::Sequence, _) => {
                for step in steps.parts().into_iter().flatten() {
                    self.step(object, step, entry)?;
                }
                Ok(())
            }
            Token::Nil if entry.kind != Kind::Ok => {
                if entry.function != Some(known::READ) {
                    self.builder.unsaid();
                }
                Ok(())
            }
            _ => {
                let function = entry.function.map_or("", |f| entry.symbols.spelling(f));
                let found = entry.value.display(entry.symbols);
                let expected = self.expected();
                Err(format!(
                    "the value of this {function:?} is {found}, but it must be the steps of a transaction, such as \
                     [{expected}]"
                ))
            }
        }
    }

    /// Records each entry of a map of counter values as a read of that counter.
    fn seen(&mut self, entry: &Entry<'_>) -> Result<(), String> {
        let mut parts = entry.value.parts().into_iter().flatten();
        while let (Some(key), Some(value)) = (parts.next(), parts.next()) {
            let seen = match names::number(value.token()) {
                Some(value) => Seen::Value(value),
                None if value.is_nil() => Seen::Nil,
                None => {
                    let found = value.display(entry.symbols);
                    return Err(format!("a counter must be an integer, found {found}"));
                }
            };
            self.builder.read(self.names.of(key, entry.symbols), seen);
        }
        Ok(())
    }

    fn expected(&self) -> &'static str {
        if self.lists {
            "[:append key value] or [:r key list]"
        } else {
            "[:w key value] or [:r key value]"
        }
    }

    /// Returns the number of a key within an object. `object` is `nil` if there is only one.
    #[inline]
    fn key(&mut self, object: Value<'_>, key: Value<'_>, symbols: &Symbols) -> i64 {
        if object.is_nil() {
            return self.names.of(key, symbols);
        }
        independent::pair(object, key, &mut self.pair);
        self.names.of(Value::over(&self.pair), symbols)
    }

    fn step(
        &mut self,
        object: Value<'_>,
        step: Value<'_>,
        entry: &Entry<'_>,
    ) -> Result<(), String> {
        let (symbols, expected) = (entry.symbols, self.expected());
        let wrong = || {
            let found = step.display(symbols);
            format!("expected a step such as {expected}, found {found}")
        };
        let mut parts = step.parts().ok_or_else(wrong)?;
        let function = parts.next().and_then(Value::name).ok_or_else(wrong)?;
        let key = self.key(object, parts.next().ok_or_else(wrong)?, symbols);
        let value = parts.next().unwrap_or(Value::NIL);
        let written = if self.lists { known::APPEND } else { known::W };
        if function == written {
            if value.is_nil() {
                return Err(wrong());
            }
            self.builder.write(key, self.names.of(value, symbols));
            return Ok(());
        }
        if function != known::R {
            return Err(wrong());
        }
        match value.token() {
            Token::Nil if entry.kind == Kind::Ok => self.builder.read(key, Seen::Nil),
            _ if entry.kind != Kind::Ok => self.builder.read(key, Seen::Unknown),
            Token::Open(Shape::Sequence, _) if self.lists => self.list(key, value, symbols),
            _ if !self.lists => {
                let value = self.names.of(value, symbols);
                self.builder.read(key, Seen::Value(value));
            }
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn list(&mut self, key: i64, list: Value<'_>, symbols: &Symbols) {
        let tokens = list.parts().map_or(&[][..], |parts| parts.rest());
        if tokens.iter().all(|&token| names::number(token).is_some()) {
            let number = |&token| names::number(token).unwrap_or_default();
            let numbers = tokens.iter().map(number);
            self.builder.read_list(key, numbers);
            return;
        }
        let elements = list.parts().into_iter().flatten();
        let names = &mut self.names;
        let numbers = elements.map(|element| names.of(element, symbols));
        self.builder.read_list(key, numbers);
    }
}

/// Adds the names of unknown fields to an error, because those fields may contain the missing value.
pub(crate) fn with_fields(error: TransactionsError, reader: &Reader) -> TransactionsError {
    match (error, reader.unlisted()) {
        (TransactionsError::Step { line, reason }, Some(fields)) => TransactionsError::Step {
            line,
            reason: format!(
                "{reason}; if one of the fields {fields} holds the operation's value, rename it to :value"
            ),
        },
        (error, _) => error,
    }
}

/// Adds the line number and the client name to an error, if the history has them. The line is `first_line` unless the
/// error refers to the current entry.
fn at_line(error: Malformed, entry: &Entry<'_>, first_line: u64) -> TransactionsError {
    let (index, process) = match error {
        Malformed::NotInvoked { index, process }
        | Malformed::TwoOpen { index, process, .. }
        | Malformed::OtherAction { index, process, .. } => (index, process),
        Malformed::TooLong { .. } => return error.into(),
    };
    if entry.line == 0 {
        return error.into();
    }
    let message = error.to_string();
    let reason = message
        .split_once(": ")
        .map_or(&message[..], |(_, reason)| reason);
    let name = entry.symbols.client(process);
    TransactionsError::Step {
        line: if index == entry.place {
            entry.line
        } else {
            first_line
        },
        reason: match name {
            Some(name) => reason.replacen(&process.to_string(), name, 1),
            None => reason.to_owned(),
        },
    }
}

/// Returns whether a value lists the keys of counters rather than steps.
fn lists_keys(value: Value<'_>) -> bool {
    !value.is_nil() && !has_steps(value)
}

/// Returns whether a value is a list of lists, as the steps of a transaction are.
fn has_steps(value: Value<'_>) -> bool {
    let is_list = |value: Value<'_>| matches!(value.token(), Token::Open(Shape::Sequence, _));
    let first = value.parts().and_then(|mut parts| parts.next());
    is_list(value) && first.is_some_and(is_list)
}
