//! Reads Jepsen's `history.txt` and the logs of Jepsen runs, such as those in Porcupine's tests:
//!
//! ```text
//! 4    :fail    :txn    [[:append 1 6]]    :conflict
//! INFO  jepsen.util - 4    :info    :cas    :timed-out
//! 2026-01-02 03:04:05,678{GMT}    INFO    [jepsen worker 0] jepsen.print: 4    :ok    :read    7
//! ```
//!
//! Every line is read as an entry, counted as skipped, or rejected. A line that resembles an operation is never
//! skipped, because a missing completion turns a wrong result into a harmless indeterminate operation.

mod columns;
mod layout;

use std::io::Read;

use rustc_hash::FxHashSet;

use super::entry::{Fields, Kind, client};
use super::token::{Symbol, Symbols, known};
use super::watch::TextSummary;
use super::window::{SyntaxError, Window};
use columns::{ColumnParser, excerpt};
use layout::{Columns, Milestone, contains, words};

pub(super) struct Lines<R> {
    pub window: Window<R>,
    parser: ColumnParser,
    /// A buffer for a line from which terminal colors are removed.
    plain: Vec<u8>,
    context: Context,
    /// If the format is only a guess, the line and error to report if the input turns out not to be a log.
    otherwise: Option<(u64, String)>,
}

/// What precedes the operations of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prefix {
    /// Any text that ends with the name of the logger.
    Logger,
    /// This number of words, such as a timestamp or a line number.
    Words(usize),
}

/// What the earlier lines have shown about the file.
#[derive(Default)]
struct Context {
    summary: TextSummary,
    /// Whether any line came from one of Jepsen's loggers.
    is_log: bool,
    has_logged_operations: bool,
    /// The prefix and line of the first operation.
    first: Option<(Prefix, u64)>,
    /// The line on which the test with the first operation ended, or another test started.
    end: Option<u64>,
    marks_final_reads: bool,
    /// The functions that clients have used.
    functions: FxHashSet<Symbol>,
    /// The processes with an invocation. Tracked only if another column could be the process.
    processes: FxHashSet<i64>,
    has_invocations: bool,
}

impl<R: Read> Lines<R> {
    pub fn new(window: Window<R>, otherwise: Option<(u64, String)>) -> Self {
        Lines {
            window,
            parser: ColumnParser::new(),
            plain: Vec::new(),
            context: Context::default(),
            otherwise,
        }
    }

    /// Returns the summary of all lines, or the line and text of an error if the input was not a log.
    pub fn finish(&mut self) -> Result<TextSummary, (u64, String)> {
        match self.otherwise.take() {
            Some(error) if self.context.first.is_none() && !self.context.is_log => Err(error),
            _ => Ok(self.context.summary),
        }
    }

    /// Reads the next event into `fields`. Returns `false` at the end of the input.
    pub fn event(
        &mut self,
        symbols: &mut Symbols,
        fields: &mut Fields,
    ) -> Result<bool, SyntaxError> {
        let (window, context) = (&mut self.window, &mut self.context);
        while window.peek().is_some() {
            let plain_length = window.line_length_without(layout::MARKUP);
            let length = plain_length.map_or_else(|| window.line_length(), Ok)?;
            let has_newline = plain_length.is_some() || window.peek_at(length).is_some();
            let number = window.line();
            let line = match plain_length {
                Some(_) => window.ahead(length),
                None => layout::plain(window.ahead(length), &mut self.plain),
            };
            // The line counts as skipped until it has been read, which also covers a truncated line.
            context.summary.counts.skipped += 1;
            match Columns::find(line, context.is_log) {
                Some(columns) if context.admits(&columns, number)? => {
                    fields.clear(number);
                    let error = self.parser.parse(&columns, has_newline, symbols, fields)?;
                    if error.contains(&b'\t') && Columns::find(error, true).is_some() {
                        return Err(
                            "the line has more than one operation; put each on its own line".into(),
                        );
                    }
                    context.record(&columns, symbols, fields)?;
                    window.pass_line(length, has_newline);
                    return Ok(true);
                }
                Some(_) => {}
                None if !has_newline && context.end.is_none() && layout::may_be_torn(line) => {
                    return Err(SyntaxError::Ends);
                }
                None => context.skip(line, number, symbols)?,
            }
            window.pass_line(length, has_newline);
        }
        Ok(false)
    }
}

impl Context {
    /// Returns whether an operation belongs to the history. It does not if another logger or the analysis quotes it.
    #[inline]
    fn admits(&mut self, columns: &Columns<'_>, line: u64) -> Result<bool, SyntaxError> {
        let is_porcupine = columns.is_porcupine;
        let is_logged = is_porcupine || columns.is_logged();
        if !is_logged && self.is_commentary(columns.prefix) {
            return Ok(false);
        }
        if let Some(end) = self.end {
            return Err(format!(
                "this operation belongs to a second test, which does not share the state of the first; split the \
                 log at line {end}, or check the history.edn of each test"
            )
            .into());
        }
        let prefix = if is_porcupine {
            // These logs are extracts, and may be continued without the prefix.
            Prefix::Words(0)
        } else if is_logged {
            Prefix::Logger
        } else {
            Prefix::Words(words(columns.prefix).count())
        };
        self.is_log |= is_logged;
        self.has_logged_operations |= is_logged;
        let (expected, first) = *self.first.get_or_insert((prefix, line));
        if prefix != expected {
            return Err(format!(
                "the text before the operation on line {line} (\"{}\") has a different form than on line {first}; \
                 give all operations the same columns, and delete any that are not part of the history",
                excerpt(columns.prefix)
            )
            .into());
        }
        Ok(true)
    }

    /// Returns whether a line that starts with `text` comes from another logger, or follows the end of the test.
    fn is_commentary(&self, text: &[u8]) -> bool {
        let is_elsewhere = if self.has_logged_operations {
            self.end.is_some() || layout::has_level(text)
        } else {
            !text.is_empty() && layout::is_from_jepsen(text)
        };
        is_elsewhere && layout::logged_message(text).is_none()
    }

    /// Counts an entry, and adds the fields that its context implies.
    #[inline]
    fn record(
        &mut self,
        columns: &Columns<'_>,
        symbols: &Symbols,
        fields: &mut Fields,
    ) -> Result<(), SyntaxError> {
        let counts = &mut self.summary.counts;
        counts.skipped -= 1;
        counts.read += 1;
        let Some(process) = fields.process.and_then(|process| client(process, symbols)) else {
            return Ok(());
        };
        let is_invocation = columns.kind == Kind::Invoke;
        self.has_invocations |= is_invocation;
        let is_new = is_invocation || !self.has_invocations;
        if is_new {
            counts.operations += 1;
            if let Some(function) = fields.function
                && !self.functions.contains(&function)
            {
                self.functions.insert(function);
            }
        }
        if !self.has_logged_operations
            && columns.follows_number()
            && self.processes.insert(process)
            && !is_new
        {
            return Err(
                "the column before the type is read as the process, but this process has invoked nothing; remove \
                 extra columns, such as line numbers or times"
                    .into(),
            );
        }
        fields.is_final = self.marks_final_reads && self.summary.recovery.is_some();
        // Porcupine reads a compare-and-set that failed without an error as a mismatch. In all other inputs, `:fail`
        // means only that the operation had no effect.
        if columns.kind == Kind::Fail
            && fields.function == Some(known::CAS)
            && fields.part(fields.error).is_nil()
            && fields.part(fields.value).parts().is_some()
            && columns.is_porcupine
        {
            fields.kind = Some(Kind::Ok);
            fields.swapped = Some(false);
        }
        Ok(())
    }

    /// Processes a line without an operation.
    fn skip(&mut self, line: &[u8], number: u64, symbols: &Symbols) -> Result<(), SyntaxError> {
        if self.first.is_none() && layout::has_quoted_operation(line) {
            return Err(
                "the operations in this log are inside JSON strings, as with --logging-json; check the run's \
                 history.edn instead"
                    .into(),
            );
        }
        if !self.is_commentary(line) && self.is_malformed_operation(line, symbols) {
            return Err(format!(
                "malformed operation \"{}\"; expected a process, a type (:invoke, :ok, :fail or :info), a function \
                 and a value, separated by tabs or spaces",
                excerpt(line)
            )
            .into());
        }
        self.is_log = self.is_log || layout::is_from_jepsen(line);
        match Milestone::of(line) {
            _ if self.end.is_some() => {}
            Some(Milestone::Start | Milestone::End) if self.first.is_some() => {
                self.end = Some(number)
            }
            Some(Milestone::MarksFinalReads) => self.marks_final_reads = true,
            Some(Milestone::Recovery) if self.first.is_some() => {
                self.summary.recovery = Some(number)
            }
            _ => {}
        }
        Ok(())
    }

    fn is_malformed_operation(&self, line: &[u8], symbols: &Symbols) -> bool {
        let is_function = |word: &[u8]| {
            let name = std::str::from_utf8(word.strip_prefix(b":").unwrap_or(word));
            let symbol = name.ok().and_then(|name| symbols.find(name));
            symbol.is_some_and(|symbol| self.functions.contains(&symbol))
        };
        if layout::words_after_types(line).any(is_function) {
            return true;
        }
        let (message, prefix) = match (layout::logged_message(line), self.first) {
            (Some(message), _) => (message, 0),
            _ if self.has_logged_operations => return false,
            (None, Some((Prefix::Words(count), _))) => (line, count),
            (None, _) if self.is_log => return false,
            (None, _) => (line, 0),
        };
        let mut columns = words(message).skip(prefix);
        let [process, kind, function] = [(); 3].map(|()| columns.next().unwrap_or_default());
        if process.starts_with(b"{:") {
            return self.first.is_some()
                && contains(message, ":process ")
                && contains(message, ":type :");
        }
        let has_keyword = kind.starts_with(b":") || function.starts_with(b":");
        layout::is_digits(layout::without_line_number(process))
            && (is_function(kind)
                || is_function(function)
                || has_keyword && contains(message, "\t:"))
    }
}

/// Returns whether the start of an input has an operation, or a line from one of Jepsen's loggers.
pub(super) fn is_one(start: &[u8]) -> bool {
    let mut buffer = Vec::new();
    start.split(|&byte| byte == b'\n').any(|line| {
        let line = layout::plain(line, &mut buffer);
        Columns::find(line, false).is_some()
            || layout::has_quoted_operation(line)
            || !line.starts_with(b"{:") && layout::is_from_jepsen(line)
    })
}
