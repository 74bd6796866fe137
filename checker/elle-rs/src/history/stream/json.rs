//! Parses JSON values into a flat list of tokens (the *tape*).

use std::io::Read;

use super::edn::{DEPTH_MAX, close_compound, quoted, too_deep, utf8};
use super::numbers::number;
use super::token::{Shape, Symbols, Token};
use super::window::{SyntaxError, Window};

pub(super) struct Json<R> {
    pub window: Window<R>,
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

fn is_delimiter(byte: u8) -> bool {
    is_blank(byte) || matches!(byte, b',' | b':' | b'"' | b'[' | b']' | b'{' | b'}')
}

impl<R: Read> Json<R> {
    pub fn new(window: Window<R>) -> Self {
        Json { window }
    }

    /// Parses an input that consists of exactly one value.
    pub fn alone(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
    ) -> Result<(), SyntaxError> {
        self.value(symbols, tape, 0)?;
        match self.next() {
            None => Ok(()),
            Some(_) => Err("expected a single JSON value, found more than one".into()),
        }
    }

    /// Skips whitespace and peeks at the next byte.
    pub fn next(&mut self) -> Option<u8> {
        match self.window.peek() {
            Some(byte) if is_blank(byte) => self.window.pass_while(is_blank),
            _ => {}
        }
        self.window.peek()
    }

    /// Skips the colon after a name.
    pub fn colon(&mut self) -> Result<(), SyntaxError> {
        match self.next() {
            None => Err(SyntaxError::Ends),
            Some(b':') => {
                self.window.pass(1);
                Ok(())
            }
            Some(other) => Err(format!(
                "expected ':' after a field name, found '{}'",
                other.escape_ascii()
            )
            .into()),
        }
    }

    pub fn value(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
        depth: usize,
    ) -> Result<(), SyntaxError> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        match self.next() {
            None => Err(SyntaxError::Ends),
            Some(b'"') => {
                let text = quoted(&mut self.window, symbols)?;
                tape.push(Token::Text(text));
                Ok(())
            }
            Some(b'[') => self.compound(symbols, tape, depth, b']', Shape::Sequence),
            Some(b'{') => self.compound(symbols, tape, depth, b'}', Shape::Map),
            Some(_) => {
                let token = self.atom(symbols)?;
                tape.push(token);
                Ok(())
            }
        }
    }

    fn compound(
        &mut self,
        symbols: &mut Symbols,
        tape: &mut Vec<Token>,
        depth: usize,
        close: u8,
        shape: Shape,
    ) -> Result<(), SyntaxError> {
        self.window.pass(1);
        let start = tape.len();
        tape.push(Token::Open(shape, 0));
        loop {
            match self.next() {
                None => return Err(SyntaxError::Ends),
                Some(b',') => {
                    self.window.pass(1);
                    continue;
                }
                Some(byte) if byte == close => break,
                Some(_) => {}
            }
            self.value(symbols, tape, depth + 1)?;
            if shape == Shape::Map {
                self.colon()?;
                self.value(symbols, tape, depth + 1)?;
            }
        }
        self.window.pass(1);
        close_compound(tape, start, shape)
    }

    fn atom(&mut self, symbols: &mut Symbols) -> Result<Token, SyntaxError> {
        let length = self.window.run(|byte| !is_delimiter(byte))?;
        // Treat an unquoted token at the end of the input as truncated. Either it is inside a truncated object, or it
        // is the entire input, which is not a valid history anyway.
        if self.window.ends_after(length) {
            return Err(SyntaxError::Ends);
        }
        let text = self.window.ahead(length);
        let token = match text {
            b"null" => Token::Nil,
            b"true" => Token::Bool(true),
            b"false" => Token::Bool(false),
            _ => match number(text) {
                Some(number) => Token::Int(number),
                None if text
                    .first()
                    .is_some_and(|&first| first == b'-' || first.is_ascii_digit()) =>
                {
                    Token::Word(symbols.intern(utf8(text)?))
                }
                None if text.is_empty() => {
                    let found = self.window.peek().unwrap_or(0);
                    return Err(format!("unexpected '{}'", found.escape_ascii()).into());
                }
                None => {
                    return Err(format!("{} is not a valid JSON value", text.escape_ascii()).into());
                }
            },
        };
        self.window.pass(length);
        Ok(token)
    }
}
