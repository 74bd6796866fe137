//! Recognizes the parts of a single line of text: the columns of an operation, loggers and Jepsen's status messages.

use memchr::{memchr_iter, memmem};

use crate::history::Kind;

/// The loggers that record operations. Jepsen 0.3.12 and later use `jepsen.print`, and Logback can abbreviate both.
const LOGGERS: [&str; 4] = ["jepsen.util", "jepsen.print", "j.util", "j.print"];

const LEVELS: [&str; 5] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR"];

const KINDS: [(&str, Kind); 4] = [
    (":invoke", Kind::Invoke),
    (":ok", Kind::Ok),
    (":fail", Kind::Fail),
    (":info", Kind::Info),
];

/// A line, split around a word such as `:ok`.
pub(super) struct Columns<'a> {
    /// The text before the process, without trailing whitespace.
    pub prefix: &'a [u8],
    pub process: &'a [u8],
    pub kind: Kind,
    pub function: &'a [u8],
    /// The value and the error.
    pub rest: &'a [u8],
    /// Whether a tab follows the type, as in all lines that Jepsen writes.
    has_tab: bool,
    /// Whether the line has exactly the layout of the logs in Porcupine's tests, apart from a line number.
    pub is_porcupine: bool,
}

impl<'a> Columns<'a> {
    /// Returns the columns of the operation on a line. `is_log` is true if an earlier line came from a Jepsen logger.
    #[inline(always)]
    pub fn find(line: &'a [u8], is_log: bool) -> Option<Columns<'a>> {
        Columns::unedited(line).or_else(|| Columns::search(line, is_log))
    }

    /// Splits a client's line of an unedited `history.txt` or Porcupine log in one pass.
    #[inline(always)]
    fn unedited(line: &'a [u8]) -> Option<Columns<'a>> {
        const PORCUPINE: &[u8] = b"INFO  jepsen.util -";
        let (prefix, text) = match line.strip_prefix(PORCUPINE) {
            Some([b' ', text @ ..]) => (PORCUPINE, text),
            _ => (&[][..], line),
        };
        let (process, text) = text.split_at(text.iter().position(|byte| !byte.is_ascii_digit())?);
        let (kind, text) = KINDS.iter().find_map(|&(name, kind)| {
            Some((
                kind,
                text.strip_prefix(b"\t")?.strip_prefix(name.as_bytes())?,
            ))
        })?;
        let (function, rest) = first_word(text.strip_prefix(b"\t")?);
        (!process.is_empty()).then_some(Columns {
            prefix,
            process,
            kind,
            function,
            rest: rest.trim_ascii_start(),
            has_tab: true,
            is_porcupine: !prefix.is_empty(),
        })
    }

    fn search(line: &'a [u8], is_log: bool) -> Option<Columns<'a>> {
        // The limit keeps the time linear on a long line of printed data.
        let splits = memchr_iter(b':', line).filter_map(|at| Columns::split(line, at));
        splits.take(4).find(|columns| columns.is_operation(is_log))
    }

    #[inline]
    fn split(line: &'a [u8], at: usize) -> Option<Columns<'a>> {
        let (before, after) = line.split_at(at);
        before.last().filter(|byte| byte.is_ascii_whitespace())?;
        let (kind, after) = strip_kind(after)?;
        if after
            .first()
            .is_some_and(|byte| !byte.is_ascii_whitespace())
        {
            return None;
        }
        let (prefix, process) = last_word(before.trim_ascii_end());
        let (function, rest) = first_word(after);
        Some(Columns {
            prefix,
            process,
            kind,
            function,
            rest: rest.trim_ascii_start(),
            has_tab: after.first() == Some(&b'\t'),
            is_porcupine: is_porcupine(prefix),
        })
    }

    /// Distinguishes an operation from printed data such as `:log-level :info` or `{:type :ok :f :read}`.
    #[inline]
    fn is_operation(&self, is_log: bool) -> bool {
        if matches!(self.process, b":type" | [b'{', ..]) {
            return false;
        }
        if self.has_tab || self.is_logged() {
            return true;
        }
        let is_keyword = self.function.starts_with(b":");
        let is_first = self.prefix.is_empty() && !is_log;
        let process = without_line_number(self.process);
        if is_digits(process) || process == b":nemesis" {
            return is_first || is_keyword && !contains(self.prefix, "{:");
        }
        let is_option = process.starts_with(b":") && !is_keyword;
        is_first && !is_option && !self.function.is_empty()
    }

    /// Returns whether the operation directly follows the name of a logger that records operations.
    pub fn is_logged(&self) -> bool {
        let end = self.prefix.iter().rposition(|byte| !is_separator(byte));
        let prefix = &self.prefix[..end.map_or(0, |end| end + 1)];
        LOGGERS.iter().any(|name| prefix.ends_with(name.as_bytes()))
    }

    /// Returns whether the prefix ends with a number, which could be the real process.
    pub fn follows_number(&self) -> bool {
        is_digits(last_word(self.prefix).1)
    }
}

fn is_porcupine(prefix: &[u8]) -> bool {
    let level = prefix.strip_suffix(b" jepsen.util -");
    let before = level.and_then(|level| level.trim_ascii_end().strip_suffix(b"INFO"));
    before.map(<[u8]>::trim_ascii).is_some_and(|before| {
        before.is_empty() || is_digits(before.strip_suffix(b":").unwrap_or(before))
    })
}

#[inline]
fn strip_kind(text: &[u8]) -> Option<(Kind, &[u8])> {
    // Comparing exactly is faster, and fails only for text that Jepsen did not write.
    let exact = KINDS
        .iter()
        .find(|(name, _)| text.starts_with(name.as_bytes()));
    let (name, kind) = exact.or_else(|| {
        KINDS.iter().find(|(name, _)| {
            let word = text.get(..name.len());
            word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
        })
    })?;
    Some((*kind, &text[name.len()..]))
}

fn is_separator(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t' | b':' | b'-' | b']' | b'|')
}

pub(super) fn is_digits(word: &[u8]) -> bool {
    !word.is_empty() && word.iter().all(u8::is_ascii_digit)
}

pub(super) fn contains(text: &[u8], part: &str) -> bool {
    memmem::find(text, part.as_bytes()).is_some()
}

pub(super) fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
}

/// Returns the first word and the text after it.
#[inline]
fn first_word(text: &[u8]) -> (&[u8], &[u8]) {
    let text = text.trim_ascii_start();
    let end = text.iter().position(u8::is_ascii_whitespace);
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns the text before the last word, and that word.
#[inline]
fn last_word(text: &[u8]) -> (&[u8], &[u8]) {
    let blank = text.iter().rposition(u8::is_ascii_whitespace);
    let (before, word) = text.split_at(blank.map_or(0, |blank| blank + 1));
    (before.trim_ascii_end(), word)
}

/// Removes the `12:` or `12-` that `grep -n` puts before the first word of a line.
#[inline]
pub(super) fn without_line_number(word: &[u8]) -> &[u8] {
    let digits = word.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match &word[digits..] {
        [b':' | b'-', rest @ ..] if digits > 0 && !rest.is_empty() => rest,
        _ => word,
    }
}

/// Returns the message of a line from a logger that records operations.
pub(super) fn logged_message(line: &[u8]) -> Option<&[u8]> {
    LOGGERS.iter().find_map(|name| {
        let rest = &line[memmem::find(line, name.as_bytes())? + name.len()..];
        let separators = rest.iter().take_while(|byte| is_separator(byte)).count();
        (separators > 0 || rest.is_empty()).then(|| &rest[separators..])
    })
}

pub(super) fn has_level(text: &[u8]) -> bool {
    LEVELS.iter().any(|level| contains(text, level))
}

/// Returns whether a line comes from any of Jepsen's loggers.
pub(super) fn is_from_jepsen(line: &[u8]) -> bool {
    memmem::find(line, b"jepsen.").is_some_and(|at| has_level(&line[..at]))
}

/// Returns the word after each type, such as `read` in `1,:ok,:read`, regardless of what separates them.
pub(super) fn words_after_types(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
    memchr_iter(b':', text).filter_map(move |at| {
        let (_, rest) = strip_kind(&text[at..])?;
        let start = rest.iter().position(is_name).filter(|&start| start > 0)?;
        let is_nested = rest[..start].iter().any(|byte| b"{}[]".contains(byte));
        let word = rest[start..].split(|byte| !is_name(byte)).next();
        word.filter(|_| !is_nested)
    })
}

/// Returns whether a line has an operation inside a JSON string, where tabs are escaped.
pub(super) fn has_quoted_operation(line: &[u8]) -> bool {
    contains(line, r"\t:invoke\t") || contains(line, r"\u0009:invoke")
}

/// A message with which Jepsen or Maelstrom reports the progress of a test.
pub(super) enum Milestone {
    Start,
    /// The test map names a Maelstrom workload that marks all reads after the recovery as `:final?`.
    MarksFinalReads,
    Recovery,
    End,
}

impl Milestone {
    pub fn of(line: &[u8]) -> Option<Milestone> {
        // Only the end of the line counts, because the test map quotes some of these messages.
        let line = line.trim_ascii_end();
        let line = line.strip_suffix(b",").unwrap_or(line);
        let ends = |ends: &[&str]| ends.iter().any(|end| line.ends_with(end.as_bytes()));
        let is_core = |message| contains(line, "jepsen.core") && contains(line, message);
        if ends(&["Running test:", "Relative time begins now"]) || is_core("Running test") {
            Some(Milestone::Start)
        } else if ends(&["Run complete, writing"]) || is_core("Analyzing") {
            Some(Milestone::End)
        } else if ends(&["Waiting for recovery...", "Waiting for recovery"]) {
            Some(Milestone::Recovery)
        } else {
            ends(&[
                ":workload :broadcast",
                ":workload :g-counter",
                ":workload :pn-counter",
            ])
            .then_some(Milestone::MarksFinalReads)
        }
    }
}

/// The bytes by which a terminal color and a no-break space are recognized.
pub(super) const MARKUP: [u8; 2] = [0x1b, 0xa0];

/// Returns the line without terminal colors, and with ordinary spaces instead of the no-break spaces of web pages.
#[inline]
pub(super) fn plain<'a>(line: &'a [u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
    if memchr::memchr2(MARKUP[0], MARKUP[1], line).is_none() {
        return line;
    }
    buffer.clear();
    let (mut left, mut is_quoted) = (line, false);
    loop {
        left = match left {
            [] => return buffer,
            [0x1b, b'[', rest @ ..] if !is_quoted => {
                let end = rest.iter().position(|byte| !matches!(byte, b'0'..=b'?'));
                &rest[end.map_or(rest.len(), |end| end + 1)..]
            }
            [0xc2, 0xa0, rest @ ..] if !is_quoted => {
                buffer.push(b' ');
                rest
            }
            [b'\\', escaped, rest @ ..] if is_quoted => {
                buffer.extend([b'\\', *escaped]);
                rest
            }
            [byte, rest @ ..] => {
                is_quoted ^= *byte == b'"';
                buffer.push(*byte);
                rest
            }
        };
    }
}

/// Returns whether the last line, which has no newline and no operation, could be the start of an operation.
pub(super) fn may_be_torn(line: &[u8]) -> bool {
    let line = line.trim_ascii();
    // This is a Markdown fence or a rule.
    if !line.iter().any(u8::is_ascii_alphanumeric) {
        return false;
    }
    let ((first, rest), (_, last)) = (first_word(line), last_word(line));
    let mut names = LOGGERS.into_iter().chain(KINDS.map(|(name, _)| name));
    let starts_record = first[0].is_ascii_digit() || has_level(first);
    rest.is_empty()
        || rest.trim_ascii_start().starts_with(b":")
        || names.any(|name| name.as_bytes().starts_with(last))
        || logged_message(line).is_some()
        || starts_record && !contains(line, ": ") && !contains(line, " - ")
}
