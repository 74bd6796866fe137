//! Assigns numbers to non-numeric keys and values, such as strings, keywords, vectors and maps. The checkers work
//! with the numbers, and findings restore the original names.

use rustc_hash::FxHashMap;

use crate::history::stream::{Shape, Symbols, Token, Value};

/// The upper limit of the numbers assigned to non-numeric keys and values, which start at `i64::MIN`. An integer below
/// this limit is also assigned a new number, so that it cannot collide with one of them.
const END: i64 = i64::MIN + (1 << 32);

/// The leading characters of every assigned number in decimal, by which such numbers are recognized in text.
const PREFIX: &str = "-922337";

#[derive(Clone, Default)]
pub(crate) struct Names {
    plain: FxHashMap<Token, i64>,
    /// The numbers of vectors, sets and maps, by their canonical form.
    compound: FxHashMap<String, i64>,
    /// The original spelling of each name, indexed by number.
    written: Vec<String>,
}

/// Returns the integer in a token, if it can be used without renumbering.
#[inline]
pub(crate) fn number(token: Token) -> Option<i64> {
    match token {
        Token::Int(number) if number >= END => Some(number),
        _ => None,
    }
}

impl Names {
    /// Returns the number of a key or value.
    #[inline(always)]
    pub fn of(&mut self, value: Value<'_>, symbols: &Symbols) -> i64 {
        match number(value.token()) {
            Some(number) => number,
            None => self.surrogate(value, symbols),
        }
    }

    fn surrogate(&mut self, value: Value<'_>, symbols: &Symbols) -> i64 {
        let next = i64::MIN + self.written.len() as i64;
        let number = match value.token() {
            Token::Open(..) => *self
                .compound
                .entry(canonical(value, symbols))
                .or_insert(next),
            token => *self.plain.entry(token).or_insert(next),
        };
        if number == next {
            self.written.push(value.display(symbols).to_string());
        }
        number
    }

    /// Returns the name that a number represents.
    pub fn written(&self, number: i64) -> Option<&str> {
        let nth = usize::try_from(number.checked_sub(i64::MIN)?).ok()?;
        self.written.get(nth).map(String::as_str)
    }

    /// Replaces each assigned number in a text with the name that it represents.
    pub fn restored(&self, text: String) -> String {
        if self.written.is_empty() || !text.contains(PREFIX) {
            return text;
        }
        let mut restored = String::with_capacity(text.len());
        let mut rest = &text[..];
        while let Some(at) = rest.find(PREFIX) {
            let digits = rest[at + 1..].bytes().take_while(u8::is_ascii_digit);
            let (before, from) = rest.split_at(at);
            let (number, suffix) = from.split_at(1 + digits.count());
            let name = number.parse().ok().and_then(|number| self.written(number));
            restored += before;
            restored += name.unwrap_or(number);
            rest = suffix;
        }
        restored + rest
    }
}

/// Returns a string that is identical for equal values, with sets and maps sorted.
fn canonical(value: Value<'_>, symbols: &Symbols) -> String {
    let Token::Open(shape, _) = value.token() else {
        return value.display(symbols).to_string();
    };
    let mut parts: Vec<String> = value
        .parts()
        .into_iter()
        .flatten()
        .map(|part| canonical(part, symbols))
        .collect();
    if shape == Shape::Map {
        parts = parts.chunks(2).map(|pair| pair.join(" ")).collect();
    }
    if shape != Shape::Sequence {
        parts.sort_unstable();
    }
    format!("{shape:?}({})", parts.join(", "))
}
