//! Interns the values of a history, including compound values.

use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

use crate::history::stream::{Shape, Symbols, Token, Value};

/// The ID of an interned value.
pub type ValueId = u32;

/// The ID of `nil`.
pub const NIL: ValueId = 0;

/// A placeholder for all values that no operation reads or expects.
pub(super) const UNSEEN: ValueId = ValueId::MAX;

/// A table of all distinct values in a history.
pub struct Values {
    /// The ID of the empty string, once it is known.
    empty_text: Option<ValueId>,
    tape: Vec<Token>,
    /// The end offset of each value in the token buffer. Each value starts where the previous one ends.
    ends: Vec<usize>,
    /// An open-addressing hash table. A slot holds the ID plus one, or `0` if it is free.
    table: Vec<u32>,
    /// The IDs of the smallest integers, which many tests use exclusively, or [`NIL`] if they are not cached yet.
    small: [ValueId; 16],
}

impl Default for Values {
    fn default() -> Self {
        let mut values = Values {
            empty_text: None,
            tape: Vec::new(),
            ends: Vec::new(),
            table: vec![0; 256],
            small: [NIL; 16],
        };
        values.intern_token(Token::Nil);
        values
    }
}

impl Values {
    /// Returns the ID of a value, adding the value if it is new.
    pub fn intern(&mut self, value: Value<'_>) -> ValueId {
        match *value.tokens() {
            [Token::Nil] => NIL,
            [Token::Int(number @ 0..16)] => {
                if self.small[number as usize] == NIL {
                    self.small[number as usize] = self.number(value.tokens());
                }
                self.small[number as usize]
            }
            _ => self.number(value.tokens()),
        }
    }

    /// Returns the ID of a single-token value, adding the value if it is new.
    pub fn intern_token(&mut self, token: Token) -> ValueId {
        self.number(&[token])
    }

    /// Returns the ID of `[a b]`.
    pub(super) fn pair(&mut self, a: ValueId, b: ValueId) -> ValueId {
        let parts = [self.tokens(a), self.tokens(b)].concat();
        let open = Token::Open(Shape::Sequence, parts.len() as u32);
        self.number(&[&[open], &parts[..]].concat())
    }

    fn number(&mut self, tokens: &[Token]) -> ValueId {
        let slot = self.slot(tokens);
        if let Some(number) = self.table[slot].checked_sub(1) {
            return number;
        }
        let number = self.ends.len() as u32;
        self.tape.extend_from_slice(tokens);
        self.ends.push(self.tape.len());
        self.table[slot] = number + 1;
        if self.ends.len() * 2 > self.table.len() {
            self.table = vec![0; self.table.len() * 2];
            for number in 0..self.ends.len() as u32 {
                let slot = self.slot(self.tokens(number));
                self.table[slot] = number + 1;
            }
        }
        number
    }

    fn slot(&self, tokens: &[Token]) -> usize {
        let mask = self.table.len() - 1;
        let mut slot = FxBuildHasher.hash_one(tokens) as usize & mask;
        while let Some(number) = self.table[slot].checked_sub(1) {
            if self.tokens(number) == tokens {
                break;
            }
            slot = (slot + 1) & mask;
        }
        slot
    }

    fn tokens(&self, value_id: ValueId) -> &[Token] {
        let at = value_id as usize;
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.tape[start..self.ends[at]]
    }

    /// Returns the value with this ID.
    pub fn value(&self, value_id: ValueId) -> Value<'_> {
        Value::over(self.tokens(value_id))
    }

    /// Returns the value as an integer, if it is one.
    pub fn int(&self, value_id: ValueId) -> Option<i64> {
        self.value(value_id).int()
    }

    pub(super) fn is_sequence(&self, value_id: ValueId) -> bool {
        matches!(
            self.value(value_id).token(),
            Token::Open(Shape::Sequence, _)
        )
    }

    pub(super) fn is_empty_text(&self, value_id: ValueId) -> bool {
        self.empty_text == Some(value_id)
    }

    pub(super) fn know_empty_text(&mut self, symbols: &Symbols) {
        let spelled = symbols.find("").map(Token::Text);
        self.empty_text = spelled.and_then(|token| self.find(&[token]));
    }

    pub(super) fn find(&self, tokens: &[Token]) -> Option<ValueId> {
        self.table[self.slot(tokens)].checked_sub(1)
    }

    /// Formats the value as EDN for use in messages, truncating it if it is long.
    pub fn display(&self, value_id: ValueId, symbols: &Symbols) -> String {
        const SHOWN: usize = 120;
        let description = self.value(value_id).display(symbols).to_string();
        match description.char_indices().nth(SHOWN) {
            Some((end, _)) => format!("{}…", &description[..end]),
            None => description,
        }
    }

    pub(super) fn parts_of(&self, value_id: ValueId) -> Vec<Vec<Token>> {
        let parts = self.value(value_id).parts().into_iter().flatten();
        parts.map(|part| part.tokens().to_vec()).collect()
    }
}
