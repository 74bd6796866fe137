//! One line of a history, whatever format it came from.

use super::names::{Field, Role, is_status, kind_named, not_a_kind};
use super::numbers::{Timestamp, moment};
use super::steps;
use super::token::{Symbol, Symbols, Token, Value};
use super::window::Trouble;
pub use crate::history::Kind;

/// An invocation or a completion, borrowed from its reader.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The place among all entries of the history, from 0. Findings and certificates name an operation by
    /// the place of its invocation.
    pub place: u64,
    /// The line on which the entry begins, from 1; 0 where the format has no lines.
    pub line: u64,
    /// `:index`, as written.
    pub index: Option<i64>,
    /// `:time` in nanoseconds, as written.
    pub time_ns: Option<i64>,
    /// `:process`, as written; [`Entry::client`] excludes the nemesis.
    pub process: Token,
    /// The kind of event.
    pub kind: Kind,
    /// `:f`: the name of the operation.
    pub function: Option<Symbol>,
    /// `:key`, for formats with this field (Porcupine).
    pub key: Value<'a>,
    /// `:value`: the argument on an invocation, the result on a completion.
    pub value: Value<'a>,
    /// `:swapped`: whether a compare-and-set found the expected value (keyquake's own field).
    pub swapped: Option<bool>,
    /// `:error`, as written.
    pub error: Value<'a>,
    /// The spellings of symbols.
    pub symbols: &'a Symbols,
}

impl Entry<'_> {
    /// The number of the client: every process is a client, except the nemesis and `null`. Clients with
    /// names have numbers too; [`Symbols::client`] has the name.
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

/// The fields of the current entry. Their values share one tape, which is reused.
#[derive(Default)]
pub(super) struct Fields {
    pub line: u64,
    pub index: Option<i64>,
    pub time_ns: Option<i64>,
    /// A time that is no whole number.
    pub other_time: Option<Timestamp>,
    pub process: Option<Token>,
    pub kind: Option<Kind>,
    pub function: Option<Symbol>,
    pub swapped: Option<bool>,
    pub is_final: bool,
    pub tape: Vec<Token>,
    /// The ranges of the fields' values on the tape.
    pub key: (usize, usize),
    pub value: (usize, usize),
    pub error: (usize, usize),
    /// By role, the name of a field that other tools use for this role.
    like: [Option<Symbol>; Role::ALL.len()],
    /// Fields with content that belong to no operation, of all entries so far.
    pub unlisted: Vec<Unlisted>,
    /// The fields of `unlisted` in this entry, as a bit set.
    has_unlisted: u8,
}

/// A field that belongs to no operation.
pub(super) struct Unlisted {
    pub name: Symbol,
    /// Whether an invocation had the field.
    pub is_asked: bool,
    /// Whether an answer had the field.
    pub is_answered: bool,
}

/// The limit of remembered unlisted fields; error messages name them where a value is missing.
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

    /// Copies the fields of another entry, with its part of a common tape.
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

    /// The time of the entry, comparable within the same history.
    #[inline]
    pub fn moment(&self) -> Option<Timestamp> {
        match self.time_ns {
            Some(time) => Some((time, 0)),
            None => self.other_time,
        }
    }

    /// The whole tape as one value.
    pub fn whole(&self) -> Value<'_> {
        Value(&self.tape)
    }

    /// A value on the tape; `nil` for an empty range.
    pub fn part(&self, (start, end): (usize, usize)) -> Value<'_> {
        match self.tape.get(start..end) {
            Some(tokens) if !tokens.is_empty() => Value(tokens),
            _ => Value::NIL,
        }
    }

    /// Stores the value that begins at `start` on the tape in its field.
    #[inline]
    pub fn set(
        &mut self,
        field: Field,
        start: usize,
        symbols: &mut Symbols,
    ) -> Result<(), Trouble> {
        let mut span = (start, self.tape.len());
        let token = self.tape.get(start).copied().unwrap_or(Token::Nil);
        let must_be = |what: &str| -> Trouble {
            let found = self.part(span).display(symbols);
            format!("{what}, not {found}").into()
        };
        match field {
            // An index that is no number does not order the entries, so it counts as missing.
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
                return Err("a field stands there twice, :key or :value".into());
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
                let word = token.name().map(|word| symbols.spelling(word));
                if role != Role::Answer || !word.is_some_and(is_status) {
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
                is_asked: false,
                is_answered: false,
            });
        }
        self.has_unlisted |= 1 << at;
    }

    /// Records which fields an invocation or an answer had, once the whole entry is read.
    #[inline]
    pub fn note_unlisted(&mut self) {
        if self.has_unlisted == 0 {
            return;
        }
        for (at, field) in self.unlisted.iter_mut().enumerate() {
            let is_here = self.has_unlisted >> at & 1 == 1;
            field.is_asked |= is_here && self.kind == Some(Kind::Invoke);
            field.is_answered |= is_here && self.kind == Some(Kind::Ok);
        }
    }

    fn has(&self, field: Field) -> bool {
        let (start, end) = match field {
            Field::Key => self.key,
            _ => self.value,
        };
        end > start
    }

    pub fn entry<'a>(&'a self, place: u64, symbols: &'a Symbols) -> Result<Entry<'a>, Trouble> {
        let kind = self.kind.ok_or(
            "the map has no :type; an operation needs one of :invoke, :ok, :fail and :info",
        )?;
        if self.like != [None; Role::ALL.len()] {
            self.refuse_misnamed(symbols)?;
        }
        Ok(Entry {
            place,
            line: self.line,
            index: self.index,
            time_ns: self.time_ns,
            // A history without processes has one client.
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

    /// Refuses an entry with a value under a misspelt field name: else it would count as empty.
    fn refuse_misnamed(&self, symbols: &Symbols) -> Result<(), Trouble> {
        if client(self.process.unwrap_or(Token::Int(0)), symbols).is_none() {
            return Ok(());
        }
        for role in Role::ALL {
            let is_there = match role {
                Role::Process => self.process.is_some(),
                Role::Function => self.function.is_some(),
                Role::Key => self.has(Field::Key),
                Role::Value => self.has(Field::Value),
                Role::Answer => {
                    let is_answer = self.kind == Some(Kind::Ok);
                    self.has(Field::Value) && !(is_answer && self.part(self.value).is_nil())
                }
            };
            if let Some(name) = self.like[role as usize].filter(|_| !is_there) {
                if role == Role::Answer && self.has(Field::Value) {
                    return Err(format!(
                        "the operation is answered with a :value of nil, and has a field \"{0}\" beside it; \
                         if that is the answer, name it :value, else leave it out",
                        symbols.spelling(name),
                    )
                    .into());
                }
                return Err(format!(
                    "the operation has no {}, but a field \"{}\"; if that is what it means, name it {}",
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

/// The whole number in a token, with or without quotes.
#[inline]
fn whole(token: Token, symbols: &Symbols) -> Option<i64> {
    match token {
        Token::Int(number) => Some(number),
        Token::Text(text) => super::numbers::number(symbols.spelling(text).trim().as_bytes()),
        _ => None,
    }
}
