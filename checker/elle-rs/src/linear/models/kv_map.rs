//! The model of one key in a map of strings with appends.
//!
//! A state is a string, but the only strings that matter are prefixes of the strings in responses. If the key holds any
//! other string, no read can observe it until it is overwritten. A state is therefore represented as a prefix length
//! and an index into the sorted list of observed strings, which identifies the first string with that prefix.

use rustc_hash::FxHashMap;

use crate::history::stream::{Symbols, Token};
use crate::linear::model::Model;
use crate::linear::ops::{Op, OpKind};
use crate::linear::values::{NIL, ValueId, Values};

/// The state of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Text {
    /// The key is missing.
    Missing,
    /// A prefix of an observed string, given as the index of that string and the prefix length in bytes.
    Seen(u32, u32),
    /// A string that is not a prefix of any observed string.
    Unseen,
}

/// The string stored under one key, with get, put, append, delete and compare-and-set.
pub struct KvMapModel {
    /// The observed strings, sorted.
    observed: Vec<Box<[u8]>>,
    /// The bytes of each value.
    texts: FxHashMap<ValueId, Box<[u8]>>,
    /// For each value, the state in which the key holds exactly that string.
    whole: FxHashMap<ValueId, Text>,
    /// The initial state.
    initial: Text,
}

/// Returns the bytes of a string. Other values are encoded as their EDN text, prefixed with a byte that cannot start a
/// string.
fn text_of(value_id: ValueId, values: &Values, symbols: &Symbols) -> Box<[u8]> {
    match values.value(value_id).token() {
        Token::Text(text) => symbols.spelling(text).as_bytes().into(),
        _ => {
            let spelled = values.value(value_id).display(symbols).to_string();
            [b"\xff", spelled.as_bytes()].concat().into()
        }
    }
}

impl KvMapModel {
    /// Creates the model for a history that consists of the given operations.
    pub fn new(ops: impl Iterator<Item = Op> + Clone, values: &Values, symbols: &Symbols) -> Self {
        let mut texts: FxHashMap<ValueId, Box<[u8]>> = FxHashMap::default();
        let mut observed: Vec<Box<[u8]>> = Vec::new();
        for op in ops {
            for value_id in [op.a, op.b] {
                if value_id != NIL && !texts.contains_key(&value_id) {
                    texts.insert(value_id, text_of(value_id, values, symbols));
                }
            }
            if matches!(op.verb, OpKind::Read | OpKind::Update | OpKind::Refused)
                && let Some(text) = texts.get(&op.a)
            {
                observed.push(text.clone());
            }
        }
        observed.sort_unstable();
        observed.dedup();
        let mut model = KvMapModel {
            observed,
            texts,
            whole: FxHashMap::default(),
            initial: Text::Missing,
        };
        model.whole = model
            .texts
            .iter()
            .map(|(&value_id, text)| (value_id, model.place(&[], text)))
            .collect();
        model
    }

    /// Sets the initial value of the key.
    pub fn holding(mut self, initial: ValueId, values: &Values, symbols: &Symbols) -> Self {
        if initial != NIL {
            self.initial = self.place(&[], &text_of(initial, values, symbols));
        }
        self
    }

    /// Returns the state for the concatenation of `head` and `tail`.
    fn place(&self, head: &[u8], tail: &[u8]) -> Text {
        let total_len = head.len() + tail.len();
        let compared = |text: &[u8]| {
            let split = head.len().min(text.len());
            let end = total_len.min(text.len());
            text[..split]
                .cmp(head)
                .then_with(|| text[split..end].cmp(tail))
        };
        let at = self
            .observed
            .partition_point(|text| compared(text) == std::cmp::Ordering::Less);
        match self.observed.get(at) {
            Some(text) if text.len() >= total_len && compared(text).is_eq() => {
                Text::Seen(at as u32, total_len as u32)
            }
            _ => Text::Unseen,
        }
    }

    fn bytes(&self, state: Text) -> &[u8] {
        match state {
            Text::Seen(at, length) => &self.observed[at as usize][..length as usize],
            Text::Missing | Text::Unseen => &[],
        }
    }

    fn text(&self, value_id: ValueId) -> &[u8] {
        self.texts.get(&value_id).map_or(&[], |text| text)
    }

    fn put(&self, value_id: ValueId) -> Text {
        if value_id == NIL {
            return Text::Missing;
        }
        self.whole.get(&value_id).copied().unwrap_or(Text::Unseen)
    }

    /// Returns whether a state equals a value. A missing key reads as `nil`, or as an empty string in Porcupine's
    /// histories.
    fn is(&self, now: Text, value_id: ValueId) -> bool {
        match now {
            Text::Missing => value_id == NIL || self.text(value_id).is_empty(),
            Text::Unseen => false,
            Text::Seen(..) => value_id != NIL && self.bytes(now) == self.text(value_id),
        }
    }
}

impl Model for KvMapModel {
    type Op = Op;
    type State = Text;

    fn initial(&self) -> Text {
        self.initial
    }

    fn step(&self, &now: &Text, op: &Op, next: &mut dyn FnMut(Text)) {
        match op.verb {
            OpKind::Read if self.is(now, op.a) => next(now),
            OpKind::Refused if !self.is(now, op.a) => next(now),
            OpKind::Write => next(self.put(op.a)),
            OpKind::Update if self.is(now, op.a) => next(self.put(op.b)),
            OpKind::Append if now == Text::Unseen => next(now),
            OpKind::Append => next(self.place(self.bytes(now), self.text(op.a))),
            OpKind::Delete => next(Text::Missing),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        matches!(op.verb, OpKind::Read | OpKind::Refused)
    }
}
