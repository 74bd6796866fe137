//! Represents the values in a history as flat lists of tokens, with interned keywords and strings.

use std::fmt;
use std::hash::BuildHasher;
use std::sync::LazyLock;

use rustc_hash::FxBuildHasher;

use super::escape::Plain;

/// An interned keyword, word or string. Within one [`Symbols`] table, two symbols are equal if and only if their text
/// is equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Symbol(u32);

impl Symbol {
    /// Returns whether this is one of the symbols in [`known`].
    pub(super) fn is_predefined(self) -> bool {
        (self.0 as usize) < known::SPELLINGS.len()
    }
}

macro_rules! known {
    ($($name:ident = $spelling:literal,)*) => {
        /// Predefined symbols, which are the same in every history.
        pub mod known {
            use super::Symbol;
            #[allow(clippy::upper_case_acronyms, non_camel_case_types)]
            #[derive(Clone, Copy)]
            enum Index { $($name,)* }
            $(
                #[doc = concat!("`", $spelling, "`")]
                pub const $name: Symbol = Symbol(Index::$name as u32);
            )*
            pub(super) const SPELLINGS: &[&str] = &[$($spelling,)*];
        }
    };
}

known! {
    READ = "read", WRITE = "write", CAS = "cas", SWAP = "swap", TXN = "txn",
    APPEND = "append", R = "r", W = "w", GET = "get", PUT = "put", DELETE = "delete",
    ADD = "add", REMOVE = "remove", CONTAINS = "contains",
    ENQUEUE = "enqueue", DEQUEUE = "dequeue", DRAIN = "drain",
    ACQUIRE = "acquire", RELEASE = "release", INC = "inc", DEC = "dec",
    TRANSFER = "transfer", INSERT = "insert", POP = "pop", PUSH = "push", PEEK = "peek",
    SIZE = "size", ADD_AND_GET = "add-and-get",
}

/// A symbol table that maps between symbols and their text.
#[derive(Clone)]
pub struct Symbols {
    text: String,
    /// The end offset of each symbol in `text`. Each symbol starts where the previous one ends.
    ends: Vec<usize>,
    /// An open-addressing hash table. A slot holds the symbol's number plus one, or `0` if it is free.
    table: Vec<u32>,
}

impl Default for Symbols {
    fn default() -> Self {
        // Every history starts with the predefined symbols, and copying them is faster than interning them again.
        static KNOWN: LazyLock<Symbols> = LazyLock::new(|| {
            let mut symbols = Symbols {
                text: String::new(),
                ends: Vec::new(),
                table: vec![0; 256],
            };
            for spelling in known::SPELLINGS {
                symbols.intern(spelling);
            }
            symbols
        });
        KNOWN.clone()
    }
}

impl Symbols {
    /// Returns the symbol for a string, adding it if it is new. After 2³² − 2 distinct strings, which is unreachable
    /// in practice, all new strings share the last symbol.
    pub fn intern(&mut self, spelling: &str) -> Symbol {
        let slot = self.slot(spelling);
        if let Some(number) = self.table[slot].checked_sub(1) {
            return Symbol(number);
        }
        let number = u32::try_from(self.ends.len()).unwrap_or(u32::MAX - 1);
        self.text.push_str(spelling);
        self.ends.push(self.text.len());
        self.table[slot] = number.saturating_add(1);
        if self.ends.len() * 2 > self.table.len() {
            self.grow();
        }
        Symbol(number)
    }

    /// Returns the symbol for a string, if it has been interned.
    pub fn find(&self, spelling: &str) -> Option<Symbol> {
        self.table[self.slot(spelling)].checked_sub(1).map(Symbol)
    }

    /// Returns the text of a symbol.
    pub fn spelling(&self, symbol: Symbol) -> &str {
        let at = symbol.0 as usize;
        let start = at.checked_sub(1).and_then(|before| self.ends.get(before));
        let end = self.ends.get(at).copied().unwrap_or(self.text.len());
        self.text
            .get(start.copied().unwrap_or(0)..end)
            .unwrap_or("")
    }

    /// Returns the number of a named client, or `None` for the nemesis. A quoted number maps to that number, and
    /// other names are numbered upward from `i64::MIN`.
    pub(super) fn number_of_client(&self, name: Symbol) -> Option<i64> {
        let spelling = self.spelling(name);
        let plain = spelling.strip_prefix(':').unwrap_or(spelling);
        if plain.eq_ignore_ascii_case("nemesis") {
            return None;
        }
        let number = plain.strip_suffix(".0").unwrap_or(plain).parse().ok();
        number.or(Some(i64::MIN + i64::from(name.0)))
    }

    /// Returns the name of the client with this number, if it has one.
    pub fn client(&self, number: i64) -> Option<&str> {
        let name = u32::try_from(number.checked_sub(i64::MIN)?).ok()?;
        let known = (name as usize) < self.ends.len();
        known.then(|| self.spelling(Symbol(name)))
    }

    /// Returns the slot that holds a string, or the free slot where it belongs.
    fn slot(&self, spelling: &str) -> usize {
        let mask = self.table.len() - 1;
        let mut slot = FxBuildHasher.hash_one(spelling.as_bytes()) as usize & mask;
        while let Some(number) = self.table[slot].checked_sub(1) {
            if self.spelling(Symbol(number)) == spelling {
                break;
            }
            slot = (slot + 1) & mask;
        }
        slot
    }

    fn grow(&mut self) {
        self.table = vec![0; self.table.len() * 2];
        for number in 0..self.ends.len() {
            let start = number.checked_sub(1).map_or(0, |before| self.ends[before]);
            let spelling = self.text[start..self.ends[number]].to_owned();
            let slot = self.slot(&spelling);
            self.table[slot] = number as u32 + 1;
        }
    }
}

/// The kind of a compound value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Shape {
    /// A vector, list or array.
    Sequence,
    /// An EDN set, `#{…}`.
    Set,
    /// A map, as alternating keys and values.
    Map,
}

/// One token of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Token {
    /// `nil` or `null`.
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// An EDN keyword, such as `:word`.
    Keyword(Symbol),
    /// A string with its escapes decoded.
    Text(Symbol),
    /// Any other bare token, verbatim, such as a fraction, an EDN symbol or an integer beyond 64 bits.
    Word(Symbol),
    /// The start of a compound value, with the number of tokens that its elements occupy, including nested ones.
    Open(Shape, u32),
}

impl Token {
    /// Returns the symbol of a keyword or string. Both count as names, because JSON uses strings where EDN uses
    /// keywords.
    pub fn name(self) -> Option<Symbol> {
        match self {
            Token::Keyword(name) | Token::Text(name) => Some(name),
            _ => None,
        }
    }
}

/// A value, which is either a single token or an opening token followed by the tokens of its elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Value<'a>(pub(super) &'a [Token]);

impl<'a> Value<'a> {
    /// The value `nil`, which also represents a missing field.
    pub const NIL: Value<'static> = Value(&[Token::Nil]);

    /// Wraps a slice that holds the tokens of one value.
    pub fn over(tokens: &'a [Token]) -> Value<'a> {
        Value(tokens)
    }

    /// Returns the first token, which is the entire value unless the value is compound.
    pub fn token(self) -> Token {
        self.0.first().copied().unwrap_or(Token::Nil)
    }

    /// Returns all tokens of the value.
    pub fn tokens(self) -> &'a [Token] {
        self.0
    }

    /// Returns whether the value is `nil`.
    pub fn is_nil(self) -> bool {
        self.token() == Token::Nil
    }

    /// Returns the value as an integer, if it is one.
    pub fn int(self) -> Option<i64> {
        match self.token() {
            Token::Int(number) => Some(number),
            _ => None,
        }
    }

    /// Returns the symbol of a keyword or string.
    pub fn name(self) -> Option<Symbol> {
        self.token().name()
    }

    /// Returns the elements of a sequence or set, or the alternating keys and values of a map.
    pub fn parts(self) -> Option<Parts<'a>> {
        match self.token() {
            Token::Open(..) => Some(Parts(&self.0[1..])),
            _ => None,
        }
    }

    /// Returns the elements of a two-element sequence, such as `[key value]` or `[expected new]`.
    pub fn pair(self) -> Option<[Value<'a>; 2]> {
        let mut parts = match self.token() {
            Token::Open(Shape::Sequence, _) => self.parts()?,
            _ => return None,
        };
        let pair = [parts.next()?, parts.next()?];
        parts.next().is_none().then_some(pair)
    }

    /// Formats the value as EDN, for use in messages.
    pub fn display(self, symbols: &'a Symbols) -> Display<'a> {
        Display {
            value: self,
            symbols,
        }
    }
}

/// An iterator over the elements of a compound value.
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a>(&'a [Token]);

impl<'a> Parts<'a> {
    /// Iterates over consecutive values in a slice of tokens.
    pub(super) fn over(tokens: &'a [Token]) -> Parts<'a> {
        Parts(tokens)
    }

    /// Returns the remaining tokens.
    pub fn rest(self) -> &'a [Token] {
        self.0
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = Value<'a>;

    fn next(&mut self) -> Option<Value<'a>> {
        let length = match self.0.first()? {
            Token::Open(_, within) => 1 + *within as usize,
            _ => 1,
        };
        let (part, rest) = self.0.split_at(length.min(self.0.len()));
        self.0 = rest;
        Some(Value(part))
    }
}

/// Formats a value as EDN. Created by [`Value::display`].
pub struct Display<'a> {
    value: Value<'a>,
    symbols: &'a Symbols,
}

impl fmt::Display for Display<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |part: Value<'_>, f: &mut fmt::Formatter<'_>| {
            fmt::Display::fmt(&part.display(self.symbols), f)
        };
        match self.value.token() {
            Token::Nil => f.write_str("nil"),
            Token::Bool(truth) => write!(f, "{truth}"),
            Token::Int(number) => write!(f, "{number}"),
            Token::Keyword(name) => write!(f, ":{}", Plain(self.symbols.spelling(name))),
            Token::Text(text) => super::escape::write(f, self.symbols.spelling(text)),
            Token::Word(symbol) => write!(f, "{}", Plain(self.symbols.spelling(symbol))),
            Token::Open(shape, _) => {
                let (open, close) = match shape {
                    Shape::Sequence => ("[", "]"),
                    Shape::Set => ("#{", "}"),
                    Shape::Map => ("{", "}"),
                };
                f.write_str(open)?;
                for (index, value) in self.value.parts().into_iter().flatten().enumerate() {
                    if index > 0 {
                        f.write_str(if shape == Shape::Map && index % 2 == 0 {
                            ", "
                        } else {
                            " "
                        })?;
                    }
                    part(value, f)?;
                }
                f.write_str(close)
            }
        }
    }
}
