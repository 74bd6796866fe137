//! Extracts the single-key operations from the in-memory events of a run.

use super::calls::Call;
use super::entry::Fields;
use super::run_events;
use super::token::{Symbols, Value};
use crate::history::pairs::{Malformed, Outcome, Pair, pair};
use crate::history::{Event, Key};

/// Yields operations in invocation order, in the same form as [`Calls`](super::Calls) does for a file. Positions are
/// indexes into the event slice.
pub(crate) struct KeyedCalls<'e> {
    events: &'e [Event],
    pairs: std::vec::IntoIter<Pair>,
    symbols: Symbols,
    fields: Fields,
    number: u64,
}

impl<'e> KeyedCalls<'e> {
    /// Pairs the events. Fails if they don't form valid operations.
    pub fn new(events: &'e [Event]) -> Result<Self, Malformed> {
        Ok(KeyedCalls {
            events,
            pairs: pair(events)?.into_iter(),
            symbols: Symbols::default(),
            fields: Fields::default(),
            number: 0,
        })
    }

    /// Returns the next call and its key, or `None` at the end.
    pub fn next_call(&mut self) -> Option<(Key, Call<'_>)> {
        let (pair, op, key) = self.pairs.find_map(|pair| {
            let response = pair.complete.filter(|_| pair.outcome == Outcome::Ok);
            // Use the `ok` completion if there is one, because it contains both the request and the result.
            match &self.events[response.unwrap_or(pair.invoke) as usize] {
                Event::Op(op) => Some((pair, op, op.action.key()?)),
                _ => None,
            }
        })?;
        self.fields.clear(0);
        run_events::action(op, &mut self.symbols, &mut self.fields);
        self.number += 1;
        let value = self.fields.part(self.fields.value);
        let is_final = pair.outcome != Outcome::Pending;
        let call = Call {
            number: self.number - 1,
            process: i64::from(op.process),
            invoked: pair.invoke.into(),
            completed: pair.complete.filter(|_| is_final).map(u64::from),
            outcome: pair.outcome,
            line: 0,
            function: self.fields.function,
            key: self.fields.part(self.fields.key),
            input: value,
            output: value,
            swapped: self.fields.swapped,
            error: Value::NIL,
            symbols: &self.symbols,
        };
        Some((key, call))
    }

    pub fn into_symbols(self) -> Symbols {
        self.symbols
    }
}
