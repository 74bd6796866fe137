//! Streams events from JSON. The objects have the same fields as the EDN maps, with strings instead of keywords. They
//! appear either at the top level (not necessarily one per line) or inside a single array.

use std::io::Read;

use super::entry::Fields;
use super::json::Json;
use super::names::{Field, kind_named, not_a_kind};
use super::token::Symbols;
use super::window::{SyntaxError, Window};

pub(super) struct JsonEvents<R> {
    pub json: Json<R>,
    /// Whether the parser is inside the top-level array.
    within: bool,
}

impl<R: Read> JsonEvents<R> {
    pub fn new(window: Window<R>) -> Self {
        JsonEvents {
            json: Json::new(window),
            within: false,
        }
    }

    /// Reads the next event into `fields`. Returns `false` at the end of the input.
    pub fn event(
        &mut self,
        symbols: &mut Symbols,
        fields: &mut Fields,
    ) -> Result<bool, SyntaxError> {
        loop {
            match self.json.next() {
                None if self.within => return Err(SyntaxError::Ends),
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
                    return Err(
                        "JSON does not allow comments or Markdown fences; remove this line".into(),
                    );
                }
                Some(_) => {
                    fields.clear(self.json.window.line());
                    self.json.value(symbols, &mut fields.tape, 0)?;
                    let found = fields.whole().display(symbols).to_string();
                    return Err(format!("expected an operation object, found {found}").into());
                }
            }
            self.json.window.pass(1);
        }
    }

    fn fields(&mut self, symbols: &mut Symbols, fields: &mut Fields) -> Result<(), SyntaxError> {
        loop {
            match self.json.next() {
                None => return Err(SyntaxError::Ends),
                Some(b'}') => {
                    self.json.window.pass(1);
                    return Ok(());
                }
                Some(b',') => {
                    self.json.window.pass(1);
                    continue;
                }
                Some(b'"') => {}
                Some(_) => return Err("the keys of an object must be strings".into()),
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
