//! Histories in JSON: the same maps as in EDN, one after the other (a line each, or not) or in one
//! array. Strings stand where EDN has keywords.

use std::io::Read;

use super::entry::Fields;
use super::json::Json;
use super::names::{Field, kind_named, not_a_kind};
use super::token::Symbols;
use super::window::{Trouble, Window};

pub(super) struct JsonEvents<R> {
    pub json: Json<R>,
    /// Whether the array around all events is open.
    within: bool,
}

impl<R: Read> JsonEvents<R> {
    pub fn new(window: Window<R>) -> Self {
        JsonEvents {
            json: Json::new(window),
            within: false,
        }
    }

    /// Reads the next event into `fields`; `false` at the end of the text.
    pub fn event(&mut self, symbols: &mut Symbols, fields: &mut Fields) -> Result<bool, Trouble> {
        loop {
            match self.json.next() {
                None if self.within => return Err(Trouble::Ends),
                None => return Ok(false),
                Some(b'[') if !self.within => self.within = true,
                Some(b']') if self.within => self.within = false,
                Some(b',') => {}
                Some(b'{') => {
                    fields.clear(self.json.window.line());
                    self.json.window.pass(1);
                    self.fields(symbols, fields)?;
                    return Ok(true);
                }
                Some(b'#' | b'/' | b'`' | b';') => {
                    return Err("JSON has no comments or Markdown fences; remove this line".into());
                }
                Some(_) => {
                    fields.clear(self.json.window.line());
                    self.json.value(symbols, &mut fields.tape, 0)?;
                    let found = fields.whole().display(symbols).to_string();
                    return Err(
                        format!("expected the object of an operation, found {found}").into(),
                    );
                }
            }
            self.json.window.pass(1);
        }
    }

    fn fields(&mut self, symbols: &mut Symbols, fields: &mut Fields) -> Result<(), Trouble> {
        loop {
            match self.json.next() {
                None => return Err(Trouble::Ends),
                Some(b'}') => {
                    self.json.window.pass(1);
                    return Ok(());
                }
                Some(b',') => {
                    self.json.window.pass(1);
                    continue;
                }
                Some(b'"') => {}
                Some(_) => return Err("the names in an object must be strings".into()),
            }
            self.json.window.pass(1);
            let (length, _) = self.json.window.quoted()?;
            let field = Field::named(self.json.window.ahead(length), symbols);
            self.json.window.pass_lines(length);
            self.json.window.pass(1);
            self.json.colon()?;
            match self.json.next() {
                Some(b'"') if matches!(field, Field::Type) => {
                    self.json.window.pass(1);
                    let (length, _) = self.json.window.quoted()?;
                    let name = self.json.window.ahead(length);
                    fields.kind = kind_named(name);
                    if fields.kind.is_none() {
                        return Err(not_a_kind(&String::from_utf8_lossy(name)).into());
                    }
                    self.json.window.pass(length + 1);
                }
                _ => {
                    let start = fields.tape.len();
                    self.json.value(symbols, &mut fields.tape, 1)?;
                    fields.set(field, start, symbols)?;
                }
            }
        }
    }
}
