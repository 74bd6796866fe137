//! A window on a text of any length, refilled as a tokenizer moves on. Counts the lines.

use std::io::{self, Read};

use memchr::{memchr, memchr_iter, memchr2};

/// The size of the first blocks: many histories are short.
const FIRST_BYTES: usize = 8 * 1024;
const BLOCK_BYTES: usize = 64 * 1024;

/// The size limit of a word or string.
const WORD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The reason why a form could not be read.
#[derive(Debug)]
pub(super) enum Trouble {
    /// The text ends within the form.
    Ends,
    /// The text ends directly after the form, which may be cut off.
    NoLineEnd,
    /// The form is invalid.
    Bad(String),
}

impl From<String> for Trouble {
    fn from(reason: String) -> Self {
        Trouble::Bad(reason)
    }
}

impl From<&str> for Trouble {
    fn from(reason: &str) -> Self {
        Trouble::Bad(reason.to_owned())
    }
}

pub(super) struct Window<R> {
    input: R,
    bytes: Vec<u8>,
    /// The unread bytes lie between `at` and `end`.
    at: usize,
    end: usize,
    ended: bool,
    /// An error of the input. Until `take_failure` is called, it looks like the end of the input.
    failure: Option<io::Error>,
    line: u64,
}

impl<'a> Window<&'a [u8]> {
    pub fn over(text: &'a [u8]) -> Self {
        Window {
            bytes: text.to_vec(),
            end: text.len(),
            ended: true,
            ..Window::of(&[][..])
        }
    }
}

impl<R: Read> Window<R> {
    pub fn new(input: R) -> Self {
        Window {
            bytes: vec![0; FIRST_BYTES],
            ..Window::of(input)
        }
    }

    fn of(input: R) -> Self {
        Window {
            input,
            bytes: Vec::new(),
            at: 0,
            end: 0,
            ended: false,
            failure: None,
            line: 1,
        }
    }

    /// The current line, from 1.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// The error that ended the input, if any.
    pub fn take_failure(&mut self) -> Option<io::Error> {
        self.failure.take()
    }

    #[inline]
    pub fn peek(&mut self) -> Option<u8> {
        if self.at == self.end && !self.more() {
            return None;
        }
        Some(self.bytes[self.at])
    }

    #[inline]
    pub fn peek_at(&mut self, ahead: usize) -> Option<u8> {
        while self.at + ahead >= self.end {
            if !self.more() {
                return None;
            }
        }
        Some(self.bytes[self.at + ahead])
    }

    /// Skips bytes that were peeked at and contain no line end.
    #[inline]
    pub fn pass(&mut self, bytes: usize) {
        self.at += bytes;
    }

    #[inline]
    pub fn pass_while(&mut self, holds: impl Fn(u8) -> bool) {
        loop {
            while self.at < self.end {
                let byte = self.bytes[self.at];
                if !holds(byte) {
                    return;
                }
                self.line += u64::from(byte == b'\n');
                self.at += 1;
            }
            if !self.more() {
                return;
            }
        }
    }

    /// Reads a whole number followed by a byte that `ends` accepts. Signs, fractions and very long numbers
    /// are left to the general parser, as most values of a history are small numbers.
    #[inline]
    pub fn pass_number(&mut self, ends: impl Fn(u8) -> bool) -> Option<i64> {
        // The digits that fit into 64 bits for certain.
        const DIGITS_MAX: usize = 17;
        let mut number = 0;
        let unread = &self.bytes[self.at..self.end];
        for (length, &byte) in unread.iter().take(DIGITS_MAX + 1).enumerate() {
            let digit = byte.wrapping_sub(b'0');
            if digit > 9 {
                let is_number = length > 0 && ends(byte);
                self.at += if is_number { length } else { 0 };
                return is_number.then_some(number);
            }
            number = number * 10 + i64::from(digit);
        }
        None
    }

    /// The length of the run of bytes that satisfy `holds`.
    #[inline]
    pub fn run(&mut self, holds: impl Fn(u8) -> bool) -> Result<usize, Trouble> {
        let mut length = 0;
        loop {
            let unread = &self.bytes[self.at + length..self.end];
            if let Some(more) = unread.iter().position(|&byte| !holds(byte)) {
                return Ok(length + more);
            }
            length += unread.len();
            if length > WORD_BYTES_MAX {
                return Err("a word or string of more than 64 MiB".into());
            }
            if !self.more() {
                return Ok(length);
            }
        }
    }

    /// The number of bytes left on this line, without its end.
    #[inline]
    pub fn line_length(&mut self) -> Result<usize, Trouble> {
        if self.peek() == Some(b'\n') {
            return Ok(0);
        }
        match memchr(b'\n', &self.bytes[self.at..self.end]) {
            Some(length) => Ok(length),
            None => self.run(|byte| byte != b'\n'),
        }
    }

    /// The next bytes, which must have been peeked at.
    #[inline(always)]
    pub fn ahead(&self, length: usize) -> &[u8] {
        &self.bytes[self.at..self.at + length]
    }

    /// Whether the text ends after this many bytes.
    #[inline]
    pub fn ends_after(&mut self, length: usize) -> bool {
        self.at + length >= self.end && self.peek_at(length).is_none()
    }

    /// Skips the rest of a line, whose `length` is known, and its line end if it has one.
    #[inline]
    pub fn pass_line(&mut self, length: usize, is_ended: bool) {
        self.line += u64::from(is_ended);
        self.at += length + usize::from(is_ended);
    }

    /// Skips bytes that may contain line ends.
    pub fn pass_lines(&mut self, bytes: usize) {
        self.line += memchr_iter(b'\n', self.ahead(bytes)).count() as u64;
        self.at += bytes;
    }

    /// The length of a quoted string up to its end quote, and whether it has escapes. The first quote must
    /// have been skipped.
    #[inline]
    pub fn quoted(&mut self) -> Result<(usize, bool), Trouble> {
        // Most strings are short, and a search that is fast on long ones has a higher fixed cost.
        const SHORT: usize = 16;
        let start = self.bytes[self.at..self.end].iter().take(SHORT);
        let plain = start
            .take_while(|&&byte| byte != b'"' && byte != b'\\')
            .count();
        if self.bytes[..self.end].get(self.at + plain) == Some(&b'"') {
            return Ok((plain, false));
        }
        self.quoted_from(plain)
    }

    fn quoted_from(&mut self, mut length: usize) -> Result<(usize, bool), Trouble> {
        let mut escapes = false;
        loop {
            while self.at + length < self.end {
                let unread = &self.bytes[self.at + length..self.end];
                let Some(plain) = memchr2(b'"', b'\\', unread) else {
                    length += unread.len();
                    break;
                };
                length += plain;
                if unread[plain] == b'"' {
                    return Ok((length, escapes));
                }
                escapes = true;
                length += 2;
            }
            if length > WORD_BYTES_MAX {
                return Err("a string of more than 64 MiB".into());
            }
            if !self.more() {
                return Err(Trouble::Ends);
            }
        }
    }

    /// Reads more bytes and keeps the unread ones; `false` at the end.
    #[cold]
    fn more(&mut self) -> bool {
        if self.ended {
            return false;
        }
        // An input that did not fill the buffer is probably at its end, so a larger buffer would be wasted.
        let was_full = self.end == self.bytes.len();
        self.bytes.copy_within(self.at..self.end, 0);
        self.end -= self.at;
        self.at = 0;
        if was_full && self.bytes.len() - self.end < BLOCK_BYTES / 2 {
            self.bytes.resize(self.bytes.len() * 2, 0);
        }
        loop {
            match self.input.read(&mut self.bytes[self.end..]) {
                Ok(0) => break,
                Ok(got) => {
                    self.end += got;
                    return true;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    self.failure = Some(error);
                    break;
                }
            }
        }
        self.ended = true;
        false
    }
}
