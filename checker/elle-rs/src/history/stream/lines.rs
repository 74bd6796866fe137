//! Parses Jepsen's `history.txt` and the logs of Jepsen runs, such as those in Porcupine's tests:
//!
//! ```text
//! 4    :invoke    :txn    [[:append 1 6]]
//! INFO  jepsen.util - 4    :info    :cas    :timed-out
//! 2026-01-02 03:04:05,678{GMT}    INFO    [jepsen worker 0] jepsen.print: 4    :ok    :read    7 ```
//!
//! Fields are separated by tabs or spaces, and lines without an operation are skipped. In Porcupine's logs
//! (`jepsen.util - `), a failed compare-and-set means that the value differed from the expected one. As in Porcupine,
//! it is therefore read as `ok` with `swapped` set to false. In all other inputs, `:fail` means only that the
//! operation had no effect.

use std::io::Read;

use memchr::memmem;

use super::edn::{Edn, utf8};
use super::entry::{Fields, Kind};
use super::names::kind_named;
use super::numbers::{number, whole};
use super::token::{Symbol, Symbols, Token, known};
use super::window::{SyntaxError, Window};

/// The names of the loggers that record operations. Jepsen 0.3.12 and later use the second one.
const LOGGERS: [&[u8]; 2] = [b"jepsen.util", b"jepsen.print"];

/// The common prefix of the loggers' names.
const LOGGER: &[u8] = b"jepsen.";

pub(super) struct Lines<R> {
    pub edn: Edn<R>,
    heads: Heads,
}

/// The fields of a line that precede the value.
struct Head<'a> {
    process: &'a [u8],
    kind: Kind,
    function: &'a [u8],
    /// The offset of the value, if the line has one.
    value_at: Option<usize>,
    is_porcupine: bool,
}

impl<R: Read> Lines<R> {
    pub fn new(window: Window<R>) -> Self {
        Lines {
            edn: Edn::new(window),
            heads: Heads::default(),
        }
    }

    /// Reads the next event into `fields`. Returns `false` at the end of the input.
    pub fn event(
        &mut self,
        symbols: &mut Symbols,
        fields: &mut Fields,
    ) -> Result<bool, SyntaxError> {
        loop {
            let window = &mut self.edn.window;
            if window.peek().is_none() {
                return Ok(false);
            }
            let length = window.line_length()?;
            let has_newline = window.peek_at(length).is_some();
            fields.clear(window.line());
            let line = window.ahead(length);
            let Some(head) = self.heads.of(line) else {
                if !has_newline && may_be_torn(line) {
                    return Err(SyntaxError::Ends);
                }
                window.pass_line(length, has_newline);
                continue;
            };
            let (kind, is_porcupine) = (head.kind, head.is_porcupine);
            let value_at = head.value_at.unwrap_or(length);
            let value = &line[value_at..];
            if !closes(value) {
                return Err(if has_newline {
                    let value = String::from_utf8_lossy(value);
                    format!("the value {value} is not terminated on its line").into()
                } else {
                    SyntaxError::Ends
                });
            }
            fields.process = Some(process(head.process, symbols)?);
            fields.function = Some(function(head.function, symbols)?);
            fields.kind = Some(kind);
            window.pass(value_at);
            if value_at < length {
                self.edn.form(symbols, &mut fields.tape, 1)?;
            }
            let window = &mut self.edn.window;
            // The rest of the line is Jepsen's free-form error text.
            let left = window.line_length()?;
            if !has_newline && left == 0 && !is_complete(&fields.tape) {
                return Err(SyntaxError::NoLineEnd);
            }
            // A value that spans several lines may have moved the window past the end of this line.
            let has_line_end = window.peek_at(left).is_some();
            window.pass_line(left, has_newline && has_line_end);
            let span = (0, fields.tape.len());
            let timed_out = match fields.tape[..] {
                [Token::Keyword(symbol)] => symbols.spelling(symbol) == "timed-out",
                _ => false,
            };
            if timed_out {
                fields.error = span;
            } else {
                fields.value = span;
            }
            if is_porcupine
                && kind == Kind::Fail
                && !timed_out
                && fields.function == Some(known::CAS)
            {
                fields.kind = Some(Kind::Ok);
                fields.swapped = Some(false);
            }
            return Ok(true);
        }
    }
}

/// Returns whether the input looks like one of these formats. A log need not start with an operation.
pub(super) fn is_one(start: &[u8]) -> bool {
    let mut lines = start.split(|&byte| byte == b'\n');
    let first = lines.clone().find(|line| !line.trim_ascii().is_empty());
    let is_log = first.is_some_and(is_logged) && memmem::find(start, LOGGER).is_some();
    let mut heads = Heads::default();
    is_log || lines.any(|line| heads.of(line).is_some())
}

/// Returns whether a line starts with a date or a log level.
fn is_logged(line: &[u8]) -> bool {
    const LEVELS: [&[u8]; 5] = [b"TRACE", b"DEBUG", b"INFO", b"WARN", b"ERROR"];
    let (first, _) = word(line, 0);
    first.first().is_some_and(u8::is_ascii_digit) || LEVELS.contains(&first)
}

/// Returns the logger whose name starts at offset `at`.
fn logger_at(line: &[u8], at: usize) -> Option<&'static [u8]> {
    let name = line.get(at..)?;
    LOGGERS.into_iter().find(|logger| name.starts_with(logger))
}

/// Returns the offset of the first word at or after `at`.
fn word_start(line: &[u8], at: usize) -> usize {
    let is_non_space = |byte: &u8| !byte.is_ascii_whitespace();
    let blanks = line[at..].iter().position(is_non_space);
    blanks.map_or(line.len(), |blanks| at + blanks)
}

/// Returns the first word at or after `at`, and its end offset.
fn word(line: &[u8], at: usize) -> (&[u8], usize) {
    let start = word_start(line, at);
    let length = line[start..].iter().position(u8::is_ascii_whitespace);
    let end = length.map_or(line.len(), |length| start + length);
    (&line[start..end], end)
}

/// Finds the operation on a line.
struct Heads {
    logger: memmem::Finder<'static>,
    /// The offset of the logger's name in the previous line. It is the same in most lines of a log.
    logger_at: Option<usize>,
}

impl Default for Heads {
    fn default() -> Self {
        Heads {
            logger: memmem::Finder::new(LOGGER),
            logger_at: None,
        }
    }
}

impl Heads {
    fn of<'a>(&mut self, line: &'a [u8]) -> Option<Head<'a>> {
        let named = |at: usize| Some((at, logger_at(line, at)?));
        let (at, logger) = match self.logger_at.and_then(named) {
            Some(found) => found,
            None => {
                if let Some(head) = head_at(line, 0, false) {
                    return Some(head);
                }
                self.logger.find_iter(line).find_map(named)?
            }
        };
        self.logger_at = Some(at);
        let rest = &line[at + logger.len()..];
        let is_porcupine = rest.starts_with(b" - ");
        let skipped = rest.iter().position(|byte| !b" \t:-".contains(byte))?;
        // Keep the leading colon of `:nemesis`.
        let is_keyword = skipped > 1 && rest[skipped - 1] == b':';
        let at = line.len() - rest.len() + skipped - usize::from(is_keyword);
        head_at(line, at, is_porcupine)
    }
}

fn head_at(line: &[u8], at: usize, is_porcupine: bool) -> Option<Head<'_>> {
    let (process, at) = word(line, at);
    let kind_at = word_start(line, at);
    if line.get(kind_at) != Some(&b':') {
        return None;
    }
    let (kind, at) = word(line, kind_at);
    let kind = kind_named(&kind[1..])?;
    // Reject a line that holds a map, such as `{:type :ok …}`, whose first key would be mistaken for the process.
    if process
        .iter()
        .any(|byte| matches!(byte, b'{' | b'[' | b'(' | b'"'))
    {
        return None;
    }
    let (function, at) = word(line, at);
    let value_at = word_start(line, at);
    Some(Head {
        process,
        kind,
        function: function.strip_prefix(b":").unwrap_or(function),
        value_at: (value_at < line.len()).then_some(value_at),
        is_porcupine,
    })
}

fn function(token: &[u8], symbols: &mut Symbols) -> Result<Symbol, SyntaxError> {
    // Most lines use one of these functions, and comparing bytes is faster than validating and hashing them.
    Ok(match token {
        b"read" => known::READ,
        b"write" => known::WRITE,
        b"cas" => known::CAS,
        _ => symbols.intern(utf8(token)?),
    })
}

fn process(token: &[u8], symbols: &mut Symbols) -> Result<Token, SyntaxError> {
    if let Some(number) = whole(token) {
        return Ok(Token::Int(number));
    }
    // Text copied from a web page may contain non-ASCII whitespace.
    let token = utf8(token)?.trim().as_bytes();
    Ok(match (number(token), token) {
        (Some(number), _) => Token::Int(number),
        (None, b"nil") => Token::Nil,
        (None, [b':', name @ ..]) => Token::Keyword(symbols.intern(utf8(name)?)),
        (None, name) => Token::Word(symbols.intern(utf8(name)?)),
    })
}

/// Returns whether all brackets and strings in a value are closed.
fn closes(value: &[u8]) -> bool {
    let (mut open, mut quoted) = (0, false);
    let mut bytes = value.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => {
                bytes.next();
            }
            b'"' => quoted = !quoted,
            b'[' | b'(' | b'{' if !quoted => open += 1,
            b']' | b')' | b'}' if !quoted => open -= 1,
            _ => {}
        }
        if open == 0 && !quoted && matches!(byte, b'"' | b']' | b')' | b'}') {
            return true;
        }
        // A value without brackets is a single word, and anything after it is the operation's error message.
        if open == 0 && !quoted && byte.is_ascii_whitespace() {
            return true;
        }
    }
    open == 0 && !quoted
}

/// Returns whether a value at the very end of the input is certainly complete.
fn is_complete(value: &[Token]) -> bool {
    matches!(
        value,
        [
            Token::Nil | Token::Bool(_) | Token::Open(..) | Token::Text(_),
            ..
        ]
    )
}

/// Returns whether the last line, which has no newline and no recognizable operation, could be the start of a truncated
/// operation.
fn may_be_torn(line: &[u8]) -> bool {
    let tokens: Vec<&[u8]> = line
        .split(u8::is_ascii_whitespace)
        .filter(|token| !token.is_empty())
        .collect();
    let (Some(first), Some(last)) = (tokens.first(), tokens.last()) else {
        return false;
    };
    let has = |part: &[u8]| memmem::find(line, part).is_some();
    tokens.len() == 1
        || tokens[1].starts_with(b":")
        || LOGGERS
            .iter()
            .any(|logger| logger.starts_with(last) || has(logger))
        || is_logged(first) && !has(b": ") && !has(b" - ")
}
