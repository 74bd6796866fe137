//! Pairs the invocations and completions of a stream.

use rustc_hash::FxHashMap;

use super::entry::{Entry, Kind};
use super::error::ReadError;
use super::reader::Reader;
use super::token::{Symbol, Symbols, Token, Value};
use crate::history::pairs::Outcome;
use crate::sort::sort_by_number;

/// An operation from its invocation to its completion.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The position among all calls in invocation order, starting at 0. Calls are yielded in completion order, and
    /// calls that never completed come last.
    pub number: u64,
    /// The number of the client.
    pub process: i64,
    /// The position of the invocation ([`Entry::place`]). It serves as the start time, and identifies the call in
    /// findings.
    pub invoked: u64,
    /// The position of the completion, or `None` if the call is indeterminate.
    pub completed: Option<u64>,
    /// The outcome of the operation.
    pub outcome: Outcome,
    /// The line of the invocation.
    pub line: u64,
    /// The name of the operation (`:f`).
    pub function: Option<Symbol>,
    /// The `:key` field.
    pub key: Value<'a>,
    /// The value of the invocation.
    pub input: Value<'a>,
    /// The value of the completion, or `nil` if there is none.
    pub output: Value<'a>,
    /// Whether a compare-and-set found the expected value, if the history records this.
    pub swapped: Option<bool>,
    /// The `:error` field of the completion.
    pub error: Value<'a>,
    /// The symbol table of the history.
    pub symbols: &'a Symbols,
}

#[derive(Default)]
struct Open {
    number: u64,
    process: i64,
    invoked: u64,
    line: u64,
    time_ns: Option<i64>,
    function: Option<Symbol>,
    /// The tokens of the invocation's key, followed by the tokens of its value.
    tape: Vec<Token>,
    key_length: usize,
}

impl Open {
    fn call<'a>(&'a self, symbols: &'a Symbols) -> Call<'a> {
        Call {
            number: self.number,
            process: self.process,
            invoked: self.invoked,
            completed: None,
            outcome: Outcome::Pending,
            line: self.line,
            function: self.function,
            key: Value(&self.tape[..self.key_length]),
            input: Value(&self.tape[self.key_length..]),
            output: Value::NIL,
            swapped: None,
            error: Value::NIL,
            symbols,
        }
    }
}

/// A stream of the calls in a history, in completion order and excluding nemesis calls. If a history contains only
/// completions, each call starts and completes on a single line.
pub struct Calls {
    reader: Reader,
    /// Invocations are boxed, because each one moves three times.
    open: FxHashMap<i64, Box<Open>>,
    /// The invocation of the current call.
    now: Box<Open>,
    /// The invocations of earlier calls, whose allocations are reused.
    #[expect(clippy::vec_box)]
    spare: Vec<Box<Open>>,
    /// The calls that never completed, latest first. Set at the end of the history.
    left: Option<Vec<Open>>,
    invoked: u64,
    entries: u64,
    /// See [`Calls::times_ns`].
    times_ns: [Option<i64>; 2],
    /// The line and process of the first completion without an invocation.
    alone: Option<(u64, i64)>,
}

impl Calls {
    /// Pairs the entries of `reader`.
    pub fn new(reader: Reader) -> Self {
        Calls {
            reader,
            open: FxHashMap::default(),
            now: Box::default(),
            spare: Vec::new(),
            left: None,
            invoked: 0,
            entries: 0,
            times_ns: [None, None],
            alone: None,
        }
    }

    /// Returns the underlying reader, which has the symbol table and reports truncation.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Returns the underlying reader, for use after the last call.
    pub fn into_reader(self) -> Reader {
        self.reader
    }

    /// Returns the number of client entries read so far.
    pub fn entries(&self) -> u64 {
        self.entries
    }

    /// Returns the `:time` fields of the last call's invocation and completion, in nanoseconds, as recorded.
    pub fn times_ns(&self) -> [Option<i64>; 2] {
        self.times_ns
    }

    /// Returns the next call, or `None` at the end of the history.
    pub fn next_call(&mut self) -> Result<Option<Call<'_>>, ReadError> {
        let mut has_response = false;
        while self.left.is_none() && !has_response {
            if !self.reader.advance()? {
                let mut left: Vec<Open> = self.open.drain().map(|(_, open)| *open).collect();
                // Sort the latest call first.
                sort_by_number(&mut left, |open| !open.number);
                self.left = Some(left);
                break;
            }
            has_response = self.take()?;
        }
        if !has_response {
            let Some(open) = self.left.as_mut().and_then(Vec::pop) else {
                return Ok(None);
            };
            *self.now = open;
            self.times_ns = [self.now.time_ns, None];
            return Ok(Some(self.now.call(self.reader.symbols())));
        }
        let entry = self.reader.entry()?;
        self.times_ns = [self.now.time_ns, entry.time_ns];
        let outcome = match entry.kind {
            Kind::Ok => Outcome::Ok,
            Kind::Fail => Outcome::Fail,
            Kind::Info | Kind::Invoke => Outcome::Pending,
        };
        let call = self.now.call(self.reader.symbols());
        Ok(Some(Call {
            completed: (outcome != Outcome::Pending).then_some(entry.place),
            outcome,
            output: entry.value,
            swapped: entry.swapped,
            error: entry.error,
            ..call
        }))
    }

    /// Processes the current entry. Returns `true` if it completes a call, in which case `self.now` holds the
    /// invocation of that call.
    fn take(&mut self) -> Result<bool, ReadError> {
        let entry = self.reader.entry()?;
        let Some(process) = entry.client() else {
            return Ok(false);
        };
        self.entries += 1;
        if entry.kind == Kind::Invoke {
            if let Some((line, process)) = self.alone {
                return Err(self.reader.error_at(line, not_invoked(process)));
            }
            let mut open = self.spare.pop().unwrap_or_default();
            fill(&mut open, &entry, process, self.invoked);
            self.invoked += 1;
            if let Some(before) = self.open.insert(process, open) {
                let reason = self.reader.without_processes().unwrap_or_else(|| {
                    format!(
                        "process {process} invokes an operation while its operation on line {} is still open; a \
                         process runs one operation at a time, so the history was recorded incorrectly",
                        before.line
                    )
                });
                return Err(self.reader.error_here(reason));
            }
            return Ok(false);
        }
        let function = entry.function;
        let Some(open) = self.open.remove(&process) else {
            if self.invoked > 0 && self.alone.is_none() {
                let reason = self
                    .reader
                    .without_processes()
                    .unwrap_or_else(|| not_invoked(process));
                return Err(self.reader.error_here(reason));
            }
            self.alone.get_or_insert((entry.line, process));
            fill(&mut self.now, &entry, process, self.invoked);
            self.invoked += 1;
            return Ok(true);
        };
        if function.is_some() && open.function.is_some() && function != open.function {
            let reason = format!(
                "the completion by process {process} does not match its invocation on line {}; the history was \
                 recorded incorrectly",
                open.line
            );
            return Err(self.reader.error_here(reason));
        }
        let previous = std::mem::replace(&mut self.now, open);
        self.spare.push(previous);
        self.now.function = self.now.function.or(function);
        Ok(true)
    }
}

fn not_invoked(process: i64) -> String {
    format!(
        "process {process} completes an operation that it never invoked; the history is incomplete or was recorded \
         incorrectly"
    )
}

#[inline(always)]
fn fill(open: &mut Open, entry: &Entry<'_>, process: i64, number: u64) {
    open.number = number;
    open.process = process;
    open.invoked = entry.place;
    open.line = entry.line;
    open.time_ns = entry.time_ns;
    open.function = entry.function;
    open.tape.clear();
    open.key_length = entry.key.tokens().len();
    for value in [entry.key, entry.value] {
        match value.tokens() {
            // This avoids a call to `memcpy`.
            &[token] => open.tape.push(token),
            tokens => open.tape.extend_from_slice(tokens),
        }
    }
}
