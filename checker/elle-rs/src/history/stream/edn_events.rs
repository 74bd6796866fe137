//! Streams events from Jepsen's EDN format. The maps appear either at the top level or inside a vector, list or set.

use std::io::Read;

use super::edn::{DEPTH_MAX, Edn, too_deep};
use super::entry::Fields;
use super::names::{Field, kind_named, not_a_kind};
use super::token::{Symbols, Token};
use super::window::{SyntaxError, Window};

pub(super) struct EdnEvents<R> {
    pub edn: Edn<R>,
    /// The closing brackets of the open top-level collections that contain events.
    within: Vec<u8>,
    has_events: bool,
    /// The first bare symbol at the top level. Such symbols are allowed as notes between operations, but an input that
    /// contains only notes is not a history.
    note: Option<String>,
}

impl<R: Read> EdnEvents<R> {
    pub fn new(window: Window<R>) -> Self {
        EdnEvents {
            edn: Edn::new(window),
            within: Vec::new(),
            has_events: false,
            note: None,
        }
    }

    /// Reads the next event into `fields`. Returns `false` at the end of the input.
    pub fn event(
        &mut self,
        symbols: &mut Symbols,
        fields: &mut Fields,
    ) -> Result<bool, SyntaxError> {
        loop {
            self.edn.skip(symbols)?;
            let Some(byte) = self.edn.window.peek() else {
                return match (&self.note, self.within.is_empty()) {
                    (_, false) => Err(SyntaxError::Ends),
                    (Some(note), true) if !self.has_events => Err(no_operation(note)),
                    _ => Ok(false),
                };
            };
            match byte {
                b'{' => {
                    fields.clear(self.edn.window.line());
                    self.edn.window.pass(1);
                    self.edn.in_event = true;
                    self.fields(symbols, fields)?;
                    self.edn.in_event = false;
                    self.has_events = true;
                    return Ok(true);
                }
                b'[' => self.enter(1, b']')?,
                b'(' => self.enter(1, b')')?,
                b'#' => self.enter(2, b'}')?,
                close if self.within.last() == Some(&close) => {
                    self.edn.window.pass(1);
                    self.within.pop();
                }
                b']' | b')' | b'}' => {
                    return Err(format!("unmatched '{}'", char::from(byte)).into());
                }
                _ => {
                    fields.clear(self.edn.window.line());
                    self.edn.form(symbols, &mut fields.tape, 0)?;
                    let found = fields.whole().display(symbols).to_string();
                    if !matches!(fields.tape[..], [Token::Word(_)]) || !self.within.is_empty() {
                        return Err(no_operation(&found));
                    }
                    self.note.get_or_insert(found);
                }
            }
        }
    }

    fn enter(&mut self, bytes: usize, close: u8) -> Result<(), SyntaxError> {
        self.edn.window.pass(bytes);
        self.within.push(close);
        if self.within.len() > DEPTH_MAX {
            return Err(too_deep());
        }
        Ok(())
    }

    fn fields(&mut self, symbols: &mut Symbols, fields: &mut Fields) -> Result<(), SyntaxError> {
        loop {
            self.edn.skip(symbols)?;
            let field = match self.edn.window.peek() {
                None => return Err(SyntaxError::Ends),
                Some(b'}') => {
                    self.edn.window.pass(1);
                    return Ok(());
                }
                Some(b':') => {
                    self.edn.window.pass(1);
                    let length = self.edn.word()?;
                    let field = Field::named(self.edn.window.ahead(length), symbols);
                    self.edn.window.pass(length);
                    field
                }
                Some(_) => {
                    let start = fields.tape.len();
                    self.edn.form(symbols, &mut fields.tape, 1)?;
                    fields.tape.truncate(start);
                    Field::Other
                }
            };
            self.edn.skip(symbols)?;
            match self.edn.window.peek() {
                Some(b'}') => return Err("the map has a key without a value".into()),
                Some(b':') if matches!(field, Field::Type) => {
                    self.edn.window.pass(1);
                    let length = self.edn.word()?;
                    fields.kind = kind_named(self.edn.window.ahead(length));
                    if fields.kind.is_none() {
                        let found =
                            String::from_utf8_lossy(self.edn.window.ahead(length)).into_owned();
                        return Err(not_a_kind(&format!(":{found}")).into());
                    }
                    self.edn.window.pass(length);
                }
                _ => {
                    let start = fields.tape.len();
                    self.edn.form(symbols, &mut fields.tape, 1)?;
                    fields.set(field, start, symbols)?;
                }
            }
        }
    }
}

fn no_operation(found: &str) -> SyntaxError {
    format!("expected an operation map, found {found}").into()
}
