//! A format-independent representation of one history entry.

use super::names::{Field, Role, is_status, kind_named, not_a_kind};
use super::numbers::{Timestamp, moment};
use super::steps;
use super::token::{Symbol, Symbols, Token, Value};
use super::window::SyntaxError;
pub use crate::history::Kind;

/// An invocation or a completion, borrowed from its reader.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The position among all entries of the history, starting at 0. Findings and certificates identify an operation
    /// by the position of its invocation.
    pub place: u64,
    /// The line on which the entry starts, counting from 1, or 0 if the format has no lines.
    pub line: u64,
    /// The `:index` field, as recorded.
    pub index: Option<i64>,
    /// The `:time` field in nanoseconds, as recorded.
    pub time_ns: Option<i64>,
    /// The `:process` field, as recorded. Use [`Entry::client`] to exclude the nemesis.
    pub process: Token,
    /// The kind of event.
    pub kind: Kind,
    /// The `:f` field, which is the name of the operation.
    pub function: Option<Symbol>,
    /// The `:key` field, in formats that have one (Porcupine).
    pub key: Value<'a>,
    /// The `:value` field, which is the argument of an invocation or the result of a completion.
    pub value: Value<'a>,
    /// The keyquake-specific `:swapped` field, which records whether a compare-and-set found the expected value.
    pub swapped: Option<bool>,
    /// The `:error` field, as recorded.
    pub error: Value<'a>,
    /// The symbol table of the history.
    pub symbols: &'a Symbols,
}

impl Entry<'_> {
    /// Returns the client number. Every process is a client, except the nemesis and `null`. Named clients are also
    /// assigned numbers, and [`Symbols::client`] returns their names.
    #[inline]
    pub fn client(&self) -> Option<i64> {
        client(self.process, self.symbols)
    }
}

#[inline]
pub(super) fn client(process: Token, symbols: &Symbols) -> Option<i64> {
    match process {
        Token::Int(number) => Some(number),
        Token::Keyword(name) | Token::Text(name) | Token::Word(name) => {
            symbols.number_of_client(name)
        }
        Token::Nil | Token::Bool(_) | Token::Open(..) => None,
    }
}

/// The fields of the current entry. Their values are stored in one token buffer (the tape), which is reused for every
/// entry.
#[derive(Default)]
pub(super) struct Fields {
    pub line: u64,
    pub index: Option<i64>,
    pub time_ns: Option<i64>,
    /// The time, if it is not an integer.
    pub other_time: Option<Timestamp>,
    pub process: Option<Token>,
    pub kind: Option<Kind>,
    pub function: Option<Symbol>,
    pub swapped: Option<bool>,
    pub is_final: bool,
    pub tape: Vec<Token>,
    /// The range of each field's value in the token buffer.
    pub key: (usize, usize),
    pub value: (usize, usize),
    pub error: (usize, usize),
    /// For each [`Role`], the name under which this entry has that field if it is a nonstandard name used by other
    /// tools.
    like: [Option<Symbol>; Role::ALL.len()],
    /// The unknown fields that have had a non-empty value in any entry so far.
    pub unlisted: Vec<Unlisted>,
    /// A bit set of the `unlisted` fields that this entry has.
    has_unlisted: u8,
}

/// An unknown field of an entry, and the kinds of entries in which it has appeared.
pub(super) struct Unlisted {
    pub name: Symbol,
    /// Whether an invocation had the field.
    pub in_invocation: bool,
    /// Whether an `ok` completion had the field.
    pub in_response: bool,
}

/// The maximum number of unknown field names to remember. Error messages about missing values list them.
const UNLISTED_MAX: usize = 8;

impl Fields {
    /// Clears the fields for the next entry, except `unlisted`.
    #[inline]
    pub fn clear(&mut self, line: u64) {
        self.tape.clear();
        self.line = line;
        self.index = None;
        self.time_ns = None;
        self.other_time = None;
        self.process = None;
        self.kind = None;
        self.function = None;
        self.swapped = None;
        self.is_final = false;
        self.key = (0, 0);
        self.value = (0, 0);
        self.error = (0, 0);
        self.like = [None; Role::ALL.len()];
        self.has_unlisted = 0;
    }

    pub fn without_tape(&self) -> Fields {
        Fields {
            tape: Vec::new(),
            unlisted: Vec::new(),
            ..*self
        }
    }

    /// Copies the fields of another entry, along with its part of a shared token buffer.
    pub fn copy(&mut self, other: &Fields, tape: &[Token]) {
        let mut own = std::mem::take(&mut self.tape);
        own.clear();
        own.extend_from_slice(tape);
        let unlisted = std::mem::take(&mut self.unlisted);
        *self = Fields {
            tape: own,
            unlisted,
            ..*other
        };
    }

    /// Returns the time of the entry. Times are comparable only within the same history.
    #[inline]
    pub fn moment(&self) -> Option<Timestamp> {
        match self.time_ns {
            Some(time) => Some((time, 0)),
            None => self.other_time,
        }
    }

    /// Returns the entire token buffer as one value.
    pub fn whole(&self) -> Value<'_> {
        Value(&self.tape)
    }

    /// Returns the value in a range of the token buffer, or `nil` for an empty range.
    pub fn part(&self, (start, end): (usize, usize)) -> Value<'_> {
        match self.tape.get(start..end) {
            Some(tokens) if !tokens.is_empty() => Value(tokens),
            _ => Value::NIL,
        }
    }

    /// Assigns the value that starts at `start` in the token buffer to `field`.
    #[inline]
    pub fn set(
        &mut self,
        field: Field,
        start: usize,
        symbols: &mut Symbols,
    ) -> Result<(), SyntaxError> {
        let mut span = (start, self.tape.len());
        let token = self.tape.get(start).copied().unwrap_or(Token::Nil);
        let must_be = |what: &str| -> SyntaxError {
            let found = self.part(span).display(symbols);
            format!("{what}, not {found}").into()
        };
        match field {
            // A non-numeric index cannot order the entries, so treat it as missing.
            Field::Index => self.index = whole(token, symbols),
            Field::Time => {
                self.time_ns = whole(token, symbols);
                self.other_time = match token {
                    Token::Text(text) | Token::Word(text) if self.time_ns.is_none() => {
                        moment(symbols.spelling(text))
                    }
                    _ => None,
                };
            }
            Field::Process => match token {
                Token::Bool(_) | Token::Open(..) => {
                    return Err(must_be(":process must be a number or a name"));
                }
                _ => self.process = Some(token),
            },
            Field::Type => {
                let kind = token
                    .name()
                    .and_then(|name| kind_named(symbols.spelling(name).as_bytes()));
                let Some(kind) = kind else {
                    let found = self.part(span).display(symbols).to_string();
                    return Err(not_a_kind(&found).into());
                };
                self.kind = Some(kind);
            }
            Field::Function => match token {
                Token::Keyword(name) | Token::Text(name) | Token::Word(name) => {
                    self.function = Some(name);
                }
                Token::Nil => self.function = None,
                _ => return Err(must_be(":f must be a name")),
            },
            Field::Swapped => match token {
                Token::Bool(swapped) => self.swapped = Some(swapped),
                Token::Nil => {}
                _ => return Err(must_be(":swapped must be true or false")),
            },
            Field::Key | Field::Value if self.has(field) => {
                return Err("duplicate :key or :value field".into());
            }
            Field::Key => self.key = span,
            Field::Value => {
                if let Token::Text(text) = token
                    && steps::is_text_of_steps(symbols.spelling(text))
                {
                    let text = symbols.spelling(text).to_owned();
                    self.tape.truncate(start);
                    steps::read(&text, symbols, &mut self.tape)?;
                    span.1 = self.tape.len();
                }
                self.value = span;
            }
            Field::Error => self.error = span,
            Field::Final => self.is_final = token == Token::Bool(true),
            Field::Like(role, name) if token != Token::Nil => {
                let spelling = token.name().map(|spelling| symbols.spelling(spelling));
                if role != Role::Response || !spelling.is_some_and(is_status) {
                    self.like[role as usize].get_or_insert(name);
                }
            }
            Field::Unlisted(name) if token != Token::Nil => self.add_unlisted(name),
            Field::Like(..) | Field::Unlisted(_) | Field::Other => {}
        }
        if !matches!(field, Field::Key | Field::Value | Field::Error) {
            self.tape.truncate(start);
        }
        Ok(())
    }

    fn add_unlisted(&mut self, name: Symbol) {
        let known = self.unlisted.iter().position(|field| field.name == name);
        let at = known.unwrap_or(self.unlisted.len());
        if at == UNLISTED_MAX {
            return;
        }
        if known.is_none() {
            self.unlisted.push(Unlisted {
                name,
                in_invocation: false,
                in_response: false,
            });
        }
        self.has_unlisted |= 1 << at;
    }

    /// Records which unknown fields appeared in an invocation or a completion. Call this after the entry is fully
    /// parsed.
    #[inline]
    pub fn note_unlisted(&mut self) {
        if self.has_unlisted == 0 {
            return;
        }
        for (at, field) in self.unlisted.iter_mut().enumerate() {
            let is_here = self.has_unlisted >> at & 1 == 1;
            field.in_invocation |= is_here && self.kind == Some(Kind::Invoke);
            field.in_response |= is_here && self.kind == Some(Kind::Ok);
        }
    }

    fn has(&self, field: Field) -> bool {
        let (start, end) = match field {
            Field::Key => self.key,
            _ => self.value,
        };
        end > start
    }

    #[inline(always)]
    pub fn entry<'a>(
        &'a self,
        position: u64,
        symbols: &'a Symbols,
    ) -> Result<Entry<'a>, SyntaxError> {
        let kind = self
            .kind
            .ok_or("the operation has no :type; expected :invoke, :ok, :fail or :info")?;
        if self.like.iter().any(Option::is_some) {
            self.reject_misnamed(symbols)?;
        }
        Ok(Entry {
            place: position,
            line: self.line,
            index: self.index,
            time_ns: self.time_ns,
            // If a history has no `:process` fields, all operations are attributed to one client.
            process: self.process.unwrap_or(Token::Int(0)),
            kind,
            function: self.function,
            key: self.part(self.key),
            value: self.part(self.value),
            swapped: self.swapped,
            error: self.part(self.error),
            symbols,
        })
    }

    /// Rejects an entry that has a value under the wrong field name, because the value would otherwise be treated as
    /// empty.
    #[cold]
    fn reject_misnamed(&self, symbols: &Symbols) -> Result<(), SyntaxError> {
        if client(self.process.unwrap_or(Token::Int(0)), symbols).is_none() {
            return Ok(());
        }
        for role in Role::ALL {
            let is_there = match role {
                Role::Process => self.process.is_some(),
                Role::Function => self.function.is_some(),
                Role::Key => self.has(Field::Key),
                Role::Value => self.has(Field::Value),
                Role::Response => {
                    let is_response = self.kind == Some(Kind::Ok);
                    self.has(Field::Value) && !(is_response && self.part(self.value).is_nil())
                }
            };
            if let Some(name) = self.like[role as usize].filter(|_| !is_there) {
                if role == Role::Response && self.has(Field::Value) {
                    return Err(format!(
                        "the completion has a :value of nil and also a field \"{0}\"; if that field is the result, \
                         rename it to :value, otherwise remove it",
                        symbols.spelling(name),
                    )
                    .into());
                }
                return Err(format!(
                    "the operation has no {} but has a field \"{}\"; if that field has the same meaning, rename it \
                     to {}",
                    role.name(),
                    symbols.spelling(name),
                    role.name()
                )
                .into());
            }
        }
        Ok(())
    }
}

/// Returns the integer in a token, whether or not the integer is quoted.
#[inline]
fn whole(token: Token, symbols: &Symbols) -> Option<i64> {
    match token {
        Token::Int(number) => Some(number),
        Token::Text(text) => super::numbers::number(symbols.spelling(text).trim().as_bytes()),
        _ => None,
    }
}
