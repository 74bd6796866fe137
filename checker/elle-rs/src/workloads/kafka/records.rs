//! The messages that the operations of a `kafka` workload sent and polled.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::stream::conventions::integer;
use crate::history::stream::{Shape, Symbols, Token, Value};

use super::super::error::WorkloadError;
use super::super::history::{Object, Operation};

pub(super) type Message<'a> = (usize, Value<'a>);

pub(super) struct Send<'a> {
    pub by: usize,
    pub message: Message<'a>,
    /// The offset in the response, if it has one.
    pub offset: Option<i64>,
}

pub(super) struct Polled<'a> {
    pub by: usize,
    /// The number of the response that contained the message. One operation may poll several times.
    pub batch: usize,
    pub message: Message<'a>,
    pub offset: Option<i64>,
}

/// All messages of a history, in invocation order.
#[derive(Default)]
pub(super) struct Records<'a> {
    pub keys: Vec<String>,
    pub sends: Vec<Send<'a>>,
    pub polled: Vec<Polled<'a>>,
    /// The positions of all operations that poll, including failed ones.
    pub pollers: Vec<usize>,
    /// Whether some acknowledged poll has no records at all, not even an empty map.
    pub missing_records: bool,
    batches: usize,
}

const UNDERSTOOD: &str =
    "steps [:send key value] and [:poll] with integer offsets, :subscribe, :assign or :crash";

impl<'a> Records<'a> {
    pub fn of(object: &Object<'a>) -> Result<Records<'a>, WorkloadError> {
        let mut records = Records::default();
        let mut numbers = FxHashMap::default();
        let mut others = object
            .operations
            .iter()
            .filter(|one| !is_known(one.function));
        for (by, operation) in object.operations.iter().enumerate() {
            match operation.function {
                "send" | "poll" | "txn" => {}
                function if is_known(function) || function.starts_with("debug") => continue,
                // An operation with an unknown name may still send or poll if it carries data, so it must not be
                // skipped.
                _ if operation.input.parts().is_some() || operation.output.parts().is_some() => {}
                _ => continue,
            }
            records
                .add(by, operation, object.symbols, &mut numbers)
                .ok_or_else(|| object.refuse(operation, UNDERSTOOD))?;
        }
        records.infer_offsets(object);
        match others.next() {
            Some(other) if records.sends.is_empty() && records.pollers.is_empty() => {
                Err(object.refuse(other, UNDERSTOOD))
            }
            _ => Ok(records),
        }
    }

    /// Fills in the offset of an acknowledged send from the polls that returned its message, if they determine a single
    /// offset.
    fn infer_offsets(&mut self, object: &Object<'a>) {
        let mut offsets: FxHashMap<Message<'a>, Option<i64>> = FxHashMap::default();
        for polled in self
            .polled
            .iter()
            .filter(|one| object.operations[one.by].is_ok())
        {
            let offset = offsets.entry(polled.message).or_insert(polled.offset);
            *offset = offset.filter(|_| *offset == polled.offset);
        }
        let mut sent = FxHashSet::default();
        for send in self.sends.iter().filter(|send| !sent.insert(send.message)) {
            offsets.remove(&send.message);
        }
        for send in self
            .sends
            .iter_mut()
            .filter(|one| object.operations[one.by].is_ok())
        {
            send.offset = send
                .offset
                .or(offsets.get(&send.message).copied().flatten());
        }
    }

    /// Adds the steps of an operation. Returns `None` if a step is not supported.
    fn add(
        &mut self,
        by: usize,
        operation: &Operation<'a>,
        symbols: &Symbols,
        numbers: &mut FxHashMap<String, usize>,
    ) -> Option<()> {
        let request: Vec<Value<'a>> = steps(operation.input)?;
        let responses: Vec<Value<'a>> = steps(operation.output)?;
        let is_alone = operation.completed == Some(operation.invoked);
        let mut polls = false;
        for at in 0..request.len().max(responses.len()) {
            let response = responses.get(at).copied();
            let step = request.get(at).copied().or(response)?;
            let mut parts = step.parts()?;
            match symbols.spelling(parts.next()?.name()?) {
                "poll" => {
                    polls = true;
                    let records = response.and_then(|response| response.parts()?.nth(1));
                    self.missing_records |= operation.is_ok() && records.is_none();
                    self.add_polled(by, records.unwrap_or(Value::NIL), symbols, numbers)?;
                }
                "send" => {
                    let key = self.number(parts.next()?, symbols, numbers);
                    let value = parts.next()?;
                    let reported = response
                        .and_then(|response| response.parts()?.nth(2))
                        .and_then(Value::pair);
                    // A response is `[offset value]`. In a history with only completions, the value appears only in the
                    // response.
                    let (value, offset) = match reported {
                        Some([offset, same]) if same == value || is_alone || request.is_empty() => {
                            (same, read_offset(offset, symbols)?)
                        }
                        _ => (value, None),
                    };
                    self.sends.push(Send {
                        by,
                        message: (key, value),
                        offset,
                    });
                }
                _ => return None,
            }
        }
        self.pollers.extend(polls.then_some(by));
        Some(())
    }

    /// Adds the records of a poll: `{key [[offset value] …]}`.
    fn add_polled(
        &mut self,
        by: usize,
        records: Value<'a>,
        symbols: &Symbols,
        numbers: &mut FxHashMap<String, usize>,
    ) -> Option<()> {
        self.batches += 1;
        if records.is_nil() {
            return Some(());
        }
        let Token::Open(Shape::Map, _) = records.token() else {
            return None;
        };
        let mut parts = records.parts()?;
        while let (Some(key), Some(pairs)) = (parts.next(), parts.next()) {
            let key = self.number(key, symbols, numbers);
            for pair in pairs.parts().into_iter().flatten() {
                let [offset, value] = pair.pair()?;
                self.polled.push(Polled {
                    by,
                    batch: self.batches,
                    message: (key, value),
                    offset: read_offset(offset, symbols)?,
                });
            }
        }
        Some(())
    }

    /// Returns the ID of a log. JSON encodes all map keys as strings, even numeric ones.
    fn number(
        &mut self,
        key: Value<'_>,
        symbols: &Symbols,
        numbers: &mut FxHashMap<String, usize>,
    ) -> usize {
        let spelled = match key.token() {
            Token::Text(text) if symbols.spelling(text).parse::<i64>().is_ok() => {
                symbols.spelling(text).to_owned()
            }
            _ => key.display(symbols).to_string(),
        };
        *numbers.entry(spelled.clone()).or_insert_with(|| {
            self.keys.push(spelled);
            self.keys.len() - 1
        })
    }
}

fn is_known(function: &str) -> bool {
    matches!(
        function,
        "send" | "poll" | "txn" | "subscribe" | "assign" | "crash"
    )
}

fn steps(value: Value<'_>) -> Option<Vec<Value<'_>>> {
    match value.token() {
        Token::Nil => Some(Vec::new()),
        Token::Open(Shape::Sequence, _) => Some(value.parts()?.collect()),
        // A failed operation may have an error instead of its value.
        _ => None,
    }
}

/// Parses an offset. Returns `Some(None)` for `nil`, and `None` for any other value that is not an integer.
fn read_offset(value: Value<'_>, symbols: &Symbols) -> Option<Option<i64>> {
    let offset = integer(value, symbols);
    (offset.is_some() || value.is_nil()).then_some(offset)
}
