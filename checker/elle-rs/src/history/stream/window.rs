//! A sliding window over an input of any length. It is refilled as the tokenizer advances, and counts lines.

use std::io::{self, Read};

use memchr::{memchr, memchr_iter, memchr2};

/// The initial free space in the buffer. It is small because format detection has already read all of a short history.
const SPARE_BYTES: usize = 64;
const BLOCK_BYTES: usize = 64 * 1024;

/// The size limit of a token or string.
const TOKEN_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The reason why a value could not be parsed.
#[derive(Debug)]
pub(super) enum SyntaxError {
    /// The input stops in the middle of the value.
    Ends,
    /// The input stops directly after the value, which may therefore be truncated.
    NoLineEnd,
    /// The value is invalid.
    Bad(String),
}

impl From<String> for SyntaxError {
    fn from(reason: String) -> Self {
        SyntaxError::Bad(reason)
    }
}

impl From<&str> for SyntaxError {
    fn from(reason: &str) -> Self {
        SyntaxError::Bad(reason.to_owned())
    }
}

pub(super) struct Window<R> {
    input: R,
    bytes: Vec<u8>,
    /// The unread bytes lie between `at` and `end`.
    at: usize,
    end: usize,
    ended: bool,
    /// A pending I/O error. It is indistinguishable from the end of the input until `take_failure` is called.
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

    /// Replaces the text, reusing the buffer.
    pub fn replace(&mut self, text: &[u8]) {
        self.bytes.clear();
        self.bytes.extend_from_slice(text);
        (self.at, self.end) = (0, text.len());
    }

    /// Returns the number of bytes of the text that have been consumed.
    pub fn offset(&self) -> usize {
        self.at
    }
}

impl<R: Read> Window<R> {
    /// Creates a window over `start`, which has already been read, followed by `rest`.
    pub fn new(mut start: Vec<u8>, rest: R) -> Self {
        let end = start.len();
        start.resize(end + SPARE_BYTES, 0);
        Window {
            bytes: start,
            end,
            ..Window::of(rest)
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

    /// Returns the current line number, counting from 1.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns the I/O error that terminated the input, if any.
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

    /// Skips bytes that have been peeked at and contain no newline.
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

    /// Parses a small integer, provided that `ends` returns true for the byte after it. This is a fast path for the
    /// most common values in a history. Signs, fractions and very long numbers are left to the general parser.
    #[inline]
    pub fn pass_number(&mut self, ends: impl Fn(u8) -> bool) -> Option<i64> {
        // A number with at most this many digits cannot overflow an `i64`.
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

    /// Returns the number of consecutive bytes, starting at the current position, that satisfy `holds`.
    #[inline]
    pub fn run(&mut self, holds: impl Fn(u8) -> bool) -> Result<usize, SyntaxError> {
        let mut length = 0;
        loop {
            let unread = &self.bytes[self.at + length..self.end];
            if let Some(more) = unread.iter().position(|&byte| !holds(byte)) {
                return Ok(length + more);
            }
            length += unread.len();
            if length > TOKEN_BYTES_MAX {
                return Err("a token or string is longer than 64 MiB".into());
            }
            if !self.more() {
                return Ok(length);
            }
        }
    }

    /// Returns the number of bytes left on this line, excluding the newline.
    #[inline]
    pub fn line_length(&mut self) -> Result<usize, SyntaxError> {
        if self.peek() == Some(b'\n') {
            return Ok(0);
        }
        match memchr(b'\n', &self.bytes[self.at..self.end]) {
            Some(length) => Ok(length),
            None => self.run(|byte| byte != b'\n'),
        }
    }

    /// Returns the length of the current line if it is completely buffered and contains neither of two bytes.
    #[inline]
    pub fn line_length_without(&self, [a, b]: [u8; 2]) -> Option<usize> {
        let buffered = &self.bytes[self.at..self.end];
        memchr::memchr3(b'\n', a, b, buffered).filter(|&at| buffered[at] == b'\n')
    }

    /// Returns the next bytes, which must have been peeked at.
    #[inline(always)]
    pub fn ahead(&self, length: usize) -> &[u8] {
        &self.bytes[self.at..self.at + length]
    }

    /// Returns whether the input has no more than `length` bytes left.
    #[inline]
    pub fn ends_after(&mut self, length: usize) -> bool {
        self.at + length >= self.end && self.peek_at(length).is_none()
    }

    /// Skips the remaining `length` bytes of a line, and its newline if it has one.
    #[inline]
    pub fn pass_line(&mut self, length: usize, has_newline: bool) {
        self.line += u64::from(has_newline);
        self.at += length + usize::from(has_newline);
    }

    /// Skips bytes that may contain newlines.
    pub fn pass_lines(&mut self, bytes: usize) {
        self.line += memchr_iter(b'\n', self.ahead(bytes)).count() as u64;
        self.at += bytes;
    }

    /// Returns the length of a string up to its closing quote, and whether it contains escapes. The opening quote
    /// must already have been skipped.
    #[inline]
    pub fn quoted(&mut self) -> Result<(usize, bool), SyntaxError> {
        // Most strings are short, and a search optimized for long strings has a higher fixed cost.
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

    fn quoted_from(&mut self, mut length: usize) -> Result<(usize, bool), SyntaxError> {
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
            if length > TOKEN_BYTES_MAX {
                return Err("a string is longer than 64 MiB".into());
            }
            if !self.more() {
                return Err(SyntaxError::Ends);
            }
        }
    }

    /// Refills the buffer, keeping the unread bytes. Returns `false` at the end of the input.
    #[cold]
    fn more(&mut self) -> bool {
        if self.ended {
            return false;
        }
        // If the last read did not fill the buffer, the input is probably exhausted, so a larger buffer would be
        // wasted.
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
