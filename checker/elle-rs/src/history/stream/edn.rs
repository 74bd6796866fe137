//! Parses EDN forms into a flat list of tokens (the *tape*).

use std::io::Read;

use super::escape;
use super::numbers::number;
use super::token::{Shape, Symbols, Token};
use super::unordered;
use super::window::{SyntaxError, Window};

/// The maximum nesting depth of forms. A typical history needs six levels.
pub(super) const DEPTH_MAX: usize = 64;

const BLANK: u8 = 1;
const DELIMITER: u8 = 2;
/// The character class of the bytes that are skipped between forms.
const PASSED: u8 = 4;

/// The character classes of each byte value.
const CLASS: [u8; 256] = {
    let mut class = [0; 256];
    let blanks = b", \t\r\n\x0c";
    let mut at = 0;
    while at < blanks.len() {
        class[blanks[at] as usize] = BLANK | DELIMITER | PASSED;
        at += 1;
    }
    let brackets = b"\";()[]{}";
    at = 0;
    while at < brackets.len() {
        class[brackets[at] as usize] = DELIMITER;
        at += 1;
    }
    class[b';' as usize] |= PASSED;
    class[b'#' as usize] |= PASSED;
    class
};

pub(super) struct Edn<R> {
    pub window: Window<R>,
    /// Whether the parser is inside an event, in which case the end of the input means truncation.
    pub in_event: bool,
}

impl<R: Read> Edn<R> {
    pub fn new(window: Window<R>) -> Self {
        Edn {
            window,
            in_event: false,
        }
    }

    /// Parses an input that consists of exactly one form.
    pub fn alone(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
    ) -> Result<(), SyntaxError> {
        self.form(symbols, tape, 0)?;
        self.skip(symbols)?;
        match self.window.peek() {
            None => Ok(()),
            Some(_) => Err("expected a single EDN value, found more than one".into()),
        }
    }

    /// Skips whitespace, commas, comments, tags and discarded forms.
    #[inline(always)]
    pub fn skip(&mut self, symbols: &mut Symbols) -> Result<(), SyntaxError> {
        self.skip_within(symbols, 0)
    }

    #[inline(always)]
    fn skip_within(&mut self, symbols: &mut Symbols, depth: usize) -> Result<(), SyntaxError> {
        // Fast path for the usual separators.
        for blank in *b", " {
            if self.window.peek() == Some(blank) {
                self.window.pass(1);
            }
        }
        match self.window.peek() {
            Some(byte) if CLASS[byte as usize] & PASSED != 0 => self.skip_more(symbols, depth),
            _ => Ok(()),
        }
    }

    fn skip_more(&mut self, symbols: &mut Symbols, depth: usize) -> Result<(), SyntaxError> {
        loop {
            match self.window.peek() {
                Some(b' ') => self.window.pass(1),
                Some(b';') => self.window.pass_while(|byte| byte != b'\n'),
                Some(b'#') => match self.window.peek_at(1) {
                    Some(b'_') => {
                        self.window.pass(2);
                        self.form(symbols, &mut Vec::new(), depth + 1)?;
                    }
                    // `#{` starts a set rather than a tag, so it must not be skipped.
                    Some(b'{') => return Ok(()),
                    // A tag only specifies the type of the following form, so skip it.
                    _ => {
                        self.window.pass(1);
                        let length = self.word()?;
                        self.window.pass(length);
                        self.window.peek().ok_or(SyntaxError::Ends)?;
                    }
                },
                Some(byte) if CLASS[byte as usize] & BLANK != 0 => {
                    let blank = |byte: u8| CLASS[byte as usize] & BLANK != 0;
                    self.window.pass_while(blank);
                }
                _ => return Ok(()),
            }
        }
    }

    pub fn form(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
        depth: usize,
    ) -> Result<(), SyntaxError> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        self.skip_within(symbols, depth)?;
        match self.window.peek() {
            None => Err(SyntaxError::Ends),
            Some(b'[') => self.compound(symbols, tape, depth, (1, b']', Shape::Sequence)),
            Some(b'(') => self.compound(symbols, tape, depth, (1, b')', Shape::Sequence)),
            Some(b'#') => self.compound(symbols, tape, depth, (2, b'}', Shape::Set)),
            Some(b'{') => self.compound(symbols, tape, depth, (1, b'}', Shape::Map)),
            Some(b'"') => {
                let text = self.quoted(symbols)?;
                tape.push(text);
                Ok(())
            }
            Some(closing @ (b']' | b')' | b'}')) => {
                Err(format!("unmatched '{}'", char::from(closing)).into())
            }
            Some(b':') => {
                self.window.pass(1);
                let length = self.word()?;
                let name = symbols.intern(utf8(self.window.ahead(length))?);
                self.window.pass(length);
                tape.push(Token::Keyword(name));
                Ok(())
            }
            Some(b'\\') => {
                // In a character literal, the first byte after the backslash is always part of the literal.
                let ends = |byte: u8| CLASS[byte as usize] & DELIMITER != 0;
                self.window.peek_at(1).ok_or(SyntaxError::Ends)?;
                self.window.pass(1);
                let length = self.window.run(|byte| !ends(byte))?.max(1);
                let character = format!("\\{}", utf8(self.window.ahead(length))?);
                self.window.pass_lines(length);
                tape.push(Token::Word(symbols.intern(&character)));
                Ok(())
            }
            Some(_) => {
                let atom = self.atom(symbols)?;
                tape.push(atom);
                Ok(())
            }
        }
    }

    fn compound(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
        depth: usize,
        (open, close, shape): (usize, u8, Shape),
    ) -> Result<(), SyntaxError> {
        self.window.pass(open);
        let start = tape.len();
        tape.push(Token::Open(shape, 0));
        let mut parts = 0usize;
        loop {
            self.skip_within(symbols, depth)?;
            if self.window.peek() == Some(close) {
                break;
            }
            self.form(symbols, tape, depth + 1)?;
            parts += 1;
        }
        self.window.pass(1);
        if shape == Shape::Map && parts % 2 == 1 {
            return Err("a map has a key without a value".into());
        }
        close_compound(tape, start, shape)
    }

    fn atom(&mut self, symbols: &mut Symbols) -> Result<Token, SyntaxError> {
        let ends = |byte: u8| CLASS[byte as usize] & DELIMITER != 0;
        if let Some(number) = self.window.pass_number(ends) {
            return Ok(Token::Int(number));
        }
        let length = self.word()?;
        let text = self.window.ahead(length);
        if length == 0 {
            let found = self.window.peek().map_or('\0', char::from);
            return Err(format!("unexpected {found:?}").into());
        }
        let token = match text {
            b"nil" => Token::Nil,
            b"true" => Token::Bool(true),
            b"false" => Token::Bool(false),
            _ => match number(text) {
                Some(number) => Token::Int(number),
                None => Token::Word(symbols.intern(utf8(text)?)),
            },
        };
        self.window.pass(length);
        Ok(token)
    }

    /// Returns the length of the next unquoted token.
    #[inline]
    pub fn word(&mut self) -> Result<usize, SyntaxError> {
        let length = self
            .window
            .run(|byte| CLASS[byte as usize] & DELIMITER == 0)?;
        if self.in_event && self.window.ends_after(length) {
            return Err(SyntaxError::Ends);
        }
        Ok(length)
    }

    fn quoted(&mut self, symbols: &mut Symbols) -> Result<Token, SyntaxError> {
        quoted(&mut self.window, symbols).map(Token::Text)
    }
}

/// Parses a string, starting at its opening quote.
pub(super) fn quoted<R: Read>(
    window: &mut Window<R>,
    symbols: &mut Symbols,
) -> Result<super::Symbol, SyntaxError> {
    window.pass(1);
    let (length, escapes) = window.quoted()?;
    let text = utf8(window.ahead(length))?;
    let symbol = if escapes {
        symbols.intern(&escape::undo(text)?)
    } else {
        symbols.intern(text)
    };
    window.pass_lines(length);
    window.pass(1);
    Ok(symbol)
}

/// Finishes a collection by storing its token count in its opening token.
#[inline(always)]
pub(super) fn close_compound(
    tape: &mut [Token],
    start: usize,
    shape: Shape,
) -> Result<(), SyntaxError> {
    let within = u32::try_from(tape.len() - start - 1)
        .map_err(|_| SyntaxError::from("a value has more than 2^32 elements"))?;
    tape[start] = Token::Open(shape, within);
    if shape != Shape::Sequence {
        unordered::sort(&mut tape[start + 1..], shape);
    }
    Ok(())
}

pub(super) fn utf8(bytes: &[u8]) -> Result<&str, SyntaxError> {
    std::str::from_utf8(bytes).map_err(|error| {
        let around = &bytes[error.valid_up_to()..bytes.len().min(error.valid_up_to() + 8)];
        format!("invalid UTF-8: {}", around.escape_ascii()).into()
    })
}

pub(super) fn too_deep() -> SyntaxError {
    format!("values are nested more than {DEPTH_MAX} levels deep").into()
}
