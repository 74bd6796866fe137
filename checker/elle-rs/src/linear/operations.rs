//! Reads the operations of a history into parts, one for each key.

use std::collections::BTreeMap;

use super::keys::{Refused, has_keys};
use super::lines::Lines;
use super::model::{NEVER, Time};
use super::names::ModelName;
use super::ops::Ops;
use super::part::Part;
use super::responses;
use super::sorter::Sorter;
use super::values::{ValueId, Values};
use crate::history::pairs::Malformed;
use crate::history::stream::{
    Calls, KeyedCalls, Plain, ReadError, Reader, SkippedKeys, SkippedOperations, Symbol, Symbols,
    Token, Torn, Value, Valueless, known, value_in,
};
use crate::history::{Event, Key};

/// An error that prevents a history from being checked.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The history cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An operation does not fit the model.
    #[error("line {line}: {}; the model is {model}", Plain(reason))]
    NotOfModel {
        /// The line of the invocation, or 0 if the format has no lines.
        line: u64,
        /// The model that was checked.
        model: ModelName,
        /// Why the operation does not fit.
        reason: String,
    },
    /// The history has more events than the checker supports.
    #[error(
        "event {place}: histories with more than 2^31 events are not supported; check only part of it"
    )]
    TooLong {
        /// The position of the first event beyond the limit.
        place: u64,
    },
}

pub(super) struct Operations<'a> {
    pub model: ModelName,
    /// The events, if the history is from a run. Positions are then indexes into this slice.
    pub events: &'a [Event],
    pub parts: Vec<Part>,
    /// The parts under the alternative interpretation of the values, if the history does not show which interpretation
    /// is correct.
    pub otherwise: Option<Vec<Part>>,
    pub values: Values,
    pub ops: Ops,
    pub symbols: Symbols,
    pub lines: Lines,
    /// The keys of the transactions, which are not checked.
    pub skipped: SkippedKeys,
    pub torn: Option<Torn>,
    /// The number of client operations, including failed ones and indeterminate reads.
    pub read: u64,
    /// The number of client invocations and completions.
    pub entries: u64,
}

impl Operations<'_> {
    /// Parses the initial value of registers.
    pub fn initial(&mut self, text: &str) -> ValueId {
        let tokens = value_in(text, &mut self.symbols);
        let colon = |symbol: Symbol| format!(":{}", self.symbols.spelling(symbol));
        // Also try the value as a keyword or a string, because JSON has no keywords and the colon is easy to forget.
        let others = match tokens[..] {
            [Token::Keyword(symbol)] => {
                let with_colon = self.symbols.find(&colon(symbol)).map(Token::Text);
                [Some(Token::Text(symbol)), with_colon]
            }
            [Token::Text(symbol)] if !text.trim_start().starts_with('"') => {
                [Some(Token::Keyword(symbol)), None]
            }
            _ => [None, None],
        };
        let known = |token: Token| self.values.find(&[token]);
        let same = self.values.find(&tokens);
        let found = same.or_else(|| others.into_iter().flatten().find_map(known));
        found.unwrap_or_else(|| self.values.intern(Value::over(&tokens)))
    }
}

pub(super) fn read(reader: Reader, model: ModelName) -> Result<Operations<'static>, CheckError> {
    let mut skipped = SkippedOperations::new(&reader);
    let mut calls = Calls::new(reader.with_error_results(model.name()));
    let mut values = Values::default();
    let mut ops = Ops::default();
    let mut lines = Lines::default();
    let mut sorters = Sorter::for_each_reading(model);
    // Whether keys are given in the `:key` field.
    let mut fields = None;
    let mut transaction = None;
    let mut read = 0;
    let mut valueless = Valueless::default();
    while let Some(call) = calls.next_call()? {
        read += 1;
        lines.learn(call.invoked, call.line);
        let add_needs_value = matches!(model, ModelName::Set | ModelName::Counter);
        valueless.learn(&call, add_needs_value, || {
            responses::is_chosen(&call, model)
        });
        let not_of_model = |reason| CheckError::NotOfModel {
            line: call.line,
            model,
            reason,
        };
        let has_field = !call.key.tokens().is_empty() && !call.key.is_nil();
        if has_keys(model) && !has_field && call.function == Some(known::TXN) {
            // Defer the error for a transaction. If the other operations have a `:key` field, the transaction belongs
            // to a different workload and is skipped.
            let refused = ops.of_call(&call, model, &mut values).err();
            transaction = transaction.or(refused.map(not_of_model));
            skipped.add_call(&call);
            continue;
        }
        if has_keys(model) && *fields.get_or_insert(has_field) != has_field {
            let reason = if has_field {
                "this operation has a :key, but earlier operations do not"
            } else {
                "this operation has no :key, but earlier operations do"
            };
            return Err(not_of_model(reason.to_owned()));
        }
        if has_field && has_keys(model) {
            Sorter::with_key_fields(&mut sorters);
        }
        let timestamp = |position: u64| match Time::try_from(position + 1) {
            Ok(time) if time < NEVER / 2 => Ok(time),
            _ => Err(CheckError::TooLong { place: position }),
        };
        let start = timestamp(call.invoked)?;
        let finish = call.completed.map_or(Ok(NEVER), timestamp)?;
        let mut refused: Option<Refused> = None;
        sorters.retain_mut(|sorter| {
            let taken = sorter.take(&call, [start, finish], model, &mut ops, &mut values);
            let Err(why) = taken else { return true };
            if !matches!(
                (&refused, &why),
                (Some(Refused::Op(_)), Refused::Reading(_))
            ) {
                refused = Some(why);
            }
            false
        });
        if let (true, Some(Refused::Op(reason) | Refused::Reading(reason))) =
            (sorters.is_empty(), refused)
        {
            return Err(not_of_model(reason));
        }
    }
    if let Some(refused) = transaction.filter(|_| fields != Some(true)) {
        return Err(refused);
    }
    if let Some((line, reason)) = valueless.refused(calls.reader()) {
        return Err(CheckError::NotOfModel {
            line,
            model,
            reason,
        });
    }
    Sorter::settle_versions(&mut sorters);
    let mut parts = sorters
        .into_iter()
        .map(|sorter| sorter.finish(model, &ops, &mut values));
    let (parts, otherwise) = (parts.next().unwrap_or_default(), parts.next());
    let entries = calls.entries();
    let reader = calls.into_reader();
    let torn = reader.torn().cloned();
    values.know_empty_text(reader.symbols());
    Ok(Operations {
        model,
        events: &[],
        parts,
        otherwise,
        values,
        ops,
        skipped: skipped.finish(reader.symbols()),
        symbols: reader.into_symbols(),
        lines,
        torn,
        read,
        entries,
    })
}

/// Reads the register operations of a run. Operations on other objects belong to other workloads and are skipped.
pub(super) fn read_run(events: &[Event]) -> Result<(Vec<Key>, Operations<'_>), Malformed> {
    let model = ModelName::CasRegister;
    let mut calls = KeyedCalls::new(events)?;
    let mut values = Values::default();
    let mut ops = Ops::default();
    let mut registers: BTreeMap<Key, Part> = BTreeMap::new();
    let mut read = 0;
    while let Some((key, call)) = calls.next_call() {
        let Ok(op) = ops.of_call(&call, model, &mut values) else {
            continue;
        };
        read += 1;
        let name = values.intern(call.key);
        let part = registers
            .entry(key)
            .or_insert_with(|| Part::new(name, name));
        // The cast cannot overflow, because `KeyedCalls` rejects longer histories.
        let timestamp = |position: u64| position as Time + 1;
        let finish = call.completed.map_or(NEVER, timestamp);
        if let Some(op) = op {
            part.add(&call, [timestamp(call.invoked), finish], op);
        }
    }
    let (keys, parts) = registers.into_iter().unzip();
    let operations = Operations {
        model,
        events,
        parts,
        otherwise: None,
        values,
        ops,
        symbols: calls.into_symbols(),
        lines: Lines::default(),
        skipped: SkippedKeys::default(),
        torn: None,
        read,
        entries: 0,
    };
    Ok((keys, operations))
}
