//! Reads a history for the verifier. This code pairs invocations with completions and interprets operations
//! independently of the checkers.

use std::rc::Rc;

use super::keys::{EntryData, INTERPRETATIONS, Interpretation, object_and_steps, split};
use super::numbers::Numbers;
use super::operation::{Effect, NIL, Number, Operation};
use super::responses::{self, Response};
use crate::certificate::Certificate;
use crate::history::stream::{
    Kind, ReadError, Reader, Shape, SkippedOperations, Symbols, Token, Value, is_status, known,
    value_in,
};
use rustc_hash::FxHashMap;

pub(super) struct History {
    parts: FxHashMap<Number, Vec<Operation>>,
    /// Maps the key of each independent part of the history, as spelled in certificates, to its key in `parts`.
    names: FxHashMap<String, Number>,
    /// The drains without a final response, as (key, invocation index, number of values taken).
    open_drains: Vec<(Number, u64, u32)>,
    /// Whether the history has drains, which observe an entire queue.
    drained: bool,
    /// Whether any response contains a version. `has_chosen` is whether any response reports a written value that the
    /// store chose instead of the client.
    has_versions: bool,
    has_chosen: bool,
    /// The initial value of registers.
    pub initial: Number,
    pub values: Numbers,
    pub symbols: Rc<Symbols>,
    pub entries: u64,
    pub torn: bool,
}

impl History {
    pub fn part(&self, key: Option<&str>) -> Option<&[Operation]> {
        let number = key.map_or(Some(NIL), |key| self.names.get(key).copied());
        self.parts.get(&number?).map(|operations| &operations[..])
    }

    pub fn parts(&self) -> impl Iterator<Item = &[Operation]> {
        self.parts.values().map(|operations| &operations[..])
    }
}

/// The interpretations of the history's values that fit all events so far, each with the history that results from it.
/// `reason` explains why the most recently discarded interpretation did not fit.
struct Interpretations {
    open: Vec<(Interpretation, History)>,
    reason: String,
}

impl Interpretations {
    fn add(
        &mut self,
        model: &str,
        request: &EntryData,
        response: Option<&EntryData>,
        completion: Option<&EntryData>,
    ) {
        let reason = &mut self.reason;
        self.open.retain_mut(|(way, history)| {
            let added = history.add(model, *way, (request, response, completion));
            added.map_err(|why| *reason = why).is_ok()
        });
    }

    /// Decides whether values have the form `[version value]`. They do if any response contains a version. Otherwise, a
    /// pair such as `[nil 5]` is a plain value, rather than a value with a missing version.
    fn settle(&mut self) {
        let has_versions = self.open.iter().any(|(_, history)| history.has_versions);
        let plain = self.open.iter().any(|(way, _)| !way.versions);
        self.open.retain(|(way, history)| {
            if has_versions {
                history.has_versions
            } else {
                !way.versions || !plain
            }
        });
    }
}

/// Reads a history once for each possible interpretation of its values. The inner error means that the operations
/// don't fit the model.
pub(super) fn read(
    mut reader: Reader,
    certificate: &Certificate,
) -> Result<Result<Vec<History>, String>, ReadError> {
    let model = certificate.model.as_str();
    let mut open: FxHashMap<i64, EntryData> = FxHashMap::default();
    let mut entries = 0;
    let ways = match model {
        "multi-register" => &INTERPRETATIONS[..1],
        "register" | "cas-register" | "kv-map" => &INTERPRETATIONS[..],
        _ => &INTERPRETATIONS[..2],
    };
    let mut ways = Interpretations {
        open: ways.iter().map(|&way| (way, History::new())).collect(),
        reason: String::new(),
    };
    let mut has_invocations = false;
    let mut skipped = SkippedOperations::new(&reader);
    while let Some(entry) = reader.next_entry()? {
        let Some(process) = entry.client() else {
            continue;
        };
        entries += 1;
        // Transactions that are mixed with single-key operations belong to another workload.
        if model != "multi-register" && entry.function == Some(known::TXN) && entry.key.is_nil() {
            skipped.add_entry(process, &entry);
            continue;
        }
        let data = EntryData {
            place: entry.place,
            function: entry.function,
            key: (!entry.key.is_nil()).then(|| entry.key.tokens().to_vec()),
            value: entry.value.tokens().to_vec(),
            swapped: entry.swapped,
            is_status: entry.value.tokens().last().is_some_and(|token| {
                let name = token.name();
                name.is_some_and(|name| is_status(entry.symbols.spelling(name)))
            }),
        }
        .with_pairs();
        has_invocations |= entry.kind == Kind::Invoke;
        // In a history without invocations, each operation is a single line.
        if !has_invocations {
            open.insert(process, data.clone());
        }
        if entry.kind == Kind::Invoke {
            if open.insert(process, data).is_some() {
                return Ok(Err(format!(
                    "process {process} has two concurrent operations"
                )));
            }
            continue;
        }
        let Some(mut request) = open.remove(&process) else {
            return Ok(Err(format!(
                "process {process} completes an operation that it did not invoke"
            )));
        };
        // Some clients record the function only on completion, even for indeterminate operations.
        request.function = request.function.or(data.function);
        match entry.kind {
            Kind::Ok => ways.add(model, &request, Some(&data), None),
            // Even a failed operation reveals whether the values contain keys or versions.
            Kind::Fail if model == "multi-register" => {}
            Kind::Fail => ways.open.retain(|&(way, _)| {
                let makes_sense = split(way, model, &request, Some(&data), false).is_some();
                if !makes_sense {
                    ways.reason =
                        format!("event {} has no key, but other events do", request.place);
                }
                makes_sense
            }),
            _ => ways.add(model, &request, None, Some(&data)),
        }
        if ways.open.is_empty() {
            return Ok(Err(ways.reason));
        }
    }
    for request in open.into_values() {
        ways.add(model, &request, None, None);
    }
    if ways.open.is_empty() {
        return Ok(Err(ways.reason));
    }
    let keys = certificate
        .parts
        .iter()
        .filter_map(|part| part.key.as_ref());
    if let Some(reason) = skipped
        .finish(reader.symbols())
        .doubt(keys, certificate.verdict == "valid")
    {
        return Ok(Err(reason));
    }
    ways.settle();
    let torn = reader.torn().is_some();
    let mut symbols = reader.into_symbols();
    let initial = match (&certificate.initial_value, certificate.initial) {
        (Some(value), _) => value_in(value, &mut symbols),
        (None, Some(number)) => vec![Token::Int(number)],
        (None, None) => vec![Token::Nil],
    };
    let symbols = Rc::new(symbols);
    let finished = ways.open.into_iter().map(|(_, mut history)| {
        history.initial = history.values.number(Value::over(&initial));
        history.entries = entries;
        history.torn = torn;
        history.symbols = symbols.clone();
        history.finish(model);
        history
    });
    Ok(Ok(finished.collect()))
}

impl History {
    fn new() -> History {
        let mut history = History {
            parts: FxHashMap::default(),
            names: FxHashMap::default(),
            open_drains: Vec::new(),
            drained: false,
            has_versions: false,
            has_chosen: false,
            initial: NIL,
            values: Numbers::default(),
            symbols: Rc::default(),
            entries: 0,
            torn: false,
        };
        history.values.number(Value::NIL);
        history
    }

    fn finish(&mut self, model: &str) {
        if self.has_chosen {
            self.drop_unknown_writes();
        }
        if model.ends_with("-queue") {
            self.split_batches();
        }
        self.expand_open_drains();
        if matches!(model, "set" | "unordered-queue") && !self.drained {
            self.split();
        }
        for operations in self.parts.values_mut() {
            operations.sort_by_key(|operation| (operation.invoked, operation.nth));
        }
        if model == "multi-register" {
            self.split_registers();
        }
        let named = self.parts.keys().filter(|&&number| number != NIL);
        self.names = named
            .map(|&number| {
                let value = Value::over(&self.values.all[number as usize]);
                (value.display(&self.symbols).to_string(), number)
            })
            .collect();
    }

    /// Drops indeterminate writes of `nil`. If the store chooses the written values, `nil` is only a placeholder in the
    /// request, so the value of such a write is unknown.
    fn drop_unknown_writes(&mut self) {
        let nothing = [
            Effect::Write(NIL),
            Effect::Enqueue(NIL),
            Effect::Insert(NIL, false),
        ];
        for operations in self.parts.values_mut() {
            operations.retain(|operation| operation.ok || !nothing.contains(&operation.did));
        }
    }

    /// Splits each dequeue that returned a list into one dequeue per element, unless the enqueued values are themselves
    /// lists.
    fn split_batches(&mut self) {
        let values = &mut self.values;
        let list = |values: &Numbers, number: Number| {
            matches!(
                values.all[number as usize][0],
                Token::Open(Shape::Sequence, _)
            )
        };
        let all = || self.parts.values().flatten();
        let is_put = |operation: &Operation| matches!(operation.did, Effect::Enqueue(value) if list(values, value));
        if all().any(is_put) {
            return;
        }
        for operations in self.parts.values_mut() {
            for operation in std::mem::take(operations) {
                let Effect::Dequeue(Some(taken)) = operation.did else {
                    operations.push(operation);
                    continue;
                };
                if !list(values, taken) {
                    operations.push(operation);
                    continue;
                }
                self.drained = true;
                let taken = values.all[taken as usize].clone();
                let each = Value::over(&taken).parts().into_iter().flatten();
                operations.extend((0..).zip(each).map(|(nth, value)| Operation {
                    nth,
                    did: Effect::Dequeue(Some(values.number(value))),
                    ..operation
                }));
            }
        }
    }

    /// Adds pending dequeues for drains without a final response, which may have taken every value.
    fn expand_open_drains(&mut self) {
        self.open_drains
            .sort_unstable_by_key(|&(_, position, _)| position);
        let mut given: Vec<Number> = Vec::new();
        for (key, invoked, took) in std::mem::take(&mut self.open_drains) {
            // Skip this drain if an earlier unfinished drain of the same queue reported no values. The pending dequeues
            // that were added for that drain can already take every value.
            if given.contains(&key) {
                continue;
            }
            if took == 0 {
                given.push(key);
            }
            let operations = self.parts.entry(key).or_default();
            let puts = operations
                .iter()
                .filter(|operation| matches!(operation.did, Effect::Enqueue(_)));
            let puts = puts.count() as u32;
            operations.extend((0..puts).map(|more| Operation {
                invoked,
                nth: took + more,
                completed: None,
                ok: false,
                did: Effect::DequeueUnseen,
            }));
        }
    }

    /// Splits a drain into one dequeue per value, in order, followed by a dequeue that finds the queue empty.
    fn drain(
        &mut self,
        key: Number,
        (request, response): (&EntryData, Option<&EntryData>),
        seen: Option<Value<'_>>,
    ) {
        self.drained = true;
        let taken: Vec<Number> = seen
            .and_then(Value::parts)
            .into_iter()
            .flatten()
            .map(|value| self.values.number(value))
            .collect();
        let took = taken.len() as u32;
        let completed = response.map(|response| response.place);
        let operation = |nth: u32, did: Effect| Operation {
            invoked: request.place,
            nth,
            // The listed values were definitely taken, even if the drain never completed.
            completed: completed.or(Some(u64::MAX)),
            ok: true,
            did,
        };
        let operations = self.parts.entry(key).or_default();
        let dequeues = (0..).zip(taken);
        operations
            .extend(dequeues.map(|(nth, value)| operation(nth, Effect::Dequeue(Some(value)))));
        match completed {
            Some(_) => operations.push(operation(took, Effect::Dequeue(None))),
            None => self.open_drains.push((key, request.place, took)),
        }
    }
}

impl History {
    /// Adds an operation, given its request and its response. If the operation is indeterminate, `completion` may still
    /// list values that it took.
    fn add(
        &mut self,
        model: &str,
        way: Interpretation,
        (request, response, completion): (&EntryData, Option<&EntryData>, Option<&EntryData>),
    ) -> Result<(), String> {
        let name = match (request.function, model) {
            (Some(name), _) => name,
            // A transaction needs no `:f`, because each of its steps names its own function.
            (None, "multi-register") => known::READ,
            _ => return Err(format!("event {} has no :f", request.place)),
        };
        let unknown = || format!("event {} is not a {model} operation", request.place);
        let swapped = response.and_then(|response| response.swapped);
        let (key, input, seen) = match model {
            "multi-register" => (Value::NIL, request.value(), response.map(EntryData::value)),
            _ => {
                let split = split(
                    way,
                    model,
                    request,
                    response.or(completion),
                    response.is_some(),
                );
                let (split, has_version) = split.ok_or_else(unknown)?;
                self.has_versions |= has_version;
                split
            }
        };
        let key = self.values.number(key);
        let is_status = response.is_some_and(|response| response.is_status);
        let final_response = seen.filter(|_| response.is_some());
        let interpreted = responses::answer(model, name, input, final_response, is_status);
        let (response, input) = match interpreted {
            Response::Rejected => return Ok(()),
            Response::Indeterminate => (None, input),
            Response::Done => (response, input),
            Response::Chosen(value) => {
                self.has_chosen = true;
                (response, value)
            }
        };
        if name == known::DRAIN && model.ends_with("-queue") {
            self.drain(key, (request, response), seen);
            return Ok(());
        }
        let seen = seen.filter(|_| response.is_some());
        let values = &mut self.values;
        let value = |values: &mut Numbers| values.number(input);
        let ok = response.is_some();
        let to_int = |value: Value<'_>| value.int().ok_or_else(unknown);
        // A set or counter may be `nil` until its first addition.
        let count = |value: Value<'_>| if value.is_nil() { Ok(0) } else { to_int(value) };
        let reported = match seen.map(Value::token) {
            Some(Token::Bool(reported)) => Some(reported),
            _ => None,
        };
        let did = match (model, name) {
            ("register" | "cas-register" | "kv-map", known::READ | known::GET) => {
                seen.map(|seen| Effect::Read(values.number(seen)))
            }
            ("register" | "cas-register" | "kv-map", known::WRITE | known::PUT) => {
                Some(Effect::Write(value(values)))
            }
            ("cas-register" | "kv-map", known::CAS) => {
                let [expected, new] = input.pair().ok_or_else(unknown)?;
                let expected = values.number(expected);
                match reported.or(swapped) {
                    Some(false) => Some(Effect::Refused(expected)),
                    _ => Some(Effect::Update(expected, values.number(new))),
                }
            }
            ("cas-register" | "kv-map", known::SWAP) => match seen {
                None => Some(Effect::Write(value(values))),
                Some(seen) => {
                    let [old, new] = seen.pair().ok_or_else(unknown)?;
                    Some(Effect::Update(values.number(old), values.number(new)))
                }
            },
            ("kv-map", known::APPEND) if input.is_nil() => return Err(unknown()),
            ("kv-map", known::APPEND) => Some(Effect::Append(value(values))),
            ("kv-map", known::DELETE) => Some(Effect::Delete),
            ("multi-register", _) => {
                let seen = seen.filter(|seen| !seen.is_nil());
                transaction(values, request.key(), (input, seen), ok)
                    .ok_or_else(unknown)?
                    .map(Effect::Transaction)
            }
            ("mutex", known::ACQUIRE) => Some(Effect::Acquire),
            ("mutex", known::RELEASE) => Some(Effect::Release),
            ("set", known::ADD) if reported == Some(false) => {
                Some(Effect::Contains(value(values), true))
            }
            ("set", known::ADD) => Some(Effect::Insert(value(values), reported == Some(true))),
            ("set", known::REMOVE) if reported == Some(false) => {
                Some(Effect::Contains(value(values), false))
            }
            ("set", known::REMOVE) => Some(Effect::Remove(value(values))),
            ("set", known::CONTAINS) => {
                reported.map(|reported| Effect::Contains(value(values), reported))
            }
            ("set", known::READ) => match seen.map(Value::token) {
                Some(Token::Open(Shape::Map, _)) => return Err(unknown()),
                _ => seen.map(|seen| Effect::Read(values.number(seen))),
            },
            ("set", known::SIZE) => match seen.map(count).transpose()? {
                Some(..0) => return Err(unknown()),
                size => size.map(Effect::Size),
            },
            ("counter", known::ADD | known::INC | known::DEC | known::ADD_AND_GET) => {
                let by = if input.is_nil() { 1 } else { to_int(input)? };
                let by = if name == known::DEC {
                    by.checked_neg().ok_or_else(unknown)?
                } else {
                    by
                };
                Some(match seen.filter(|_| name == known::ADD_AND_GET) {
                    Some(seen) => Effect::PlusTo(by, to_int(seen)?),
                    None => Effect::Plus(by),
                })
            }
            ("counter", known::READ) => seen
                .map(|seen| count(seen).map(Effect::Count))
                .transpose()?,
            ("fifo-queue" | "unordered-queue" | "priority-queue", known::ENQUEUE) => {
                Some(Effect::Enqueue(value(values)))
            }
            ("fifo-queue" | "unordered-queue" | "priority-queue", known::DEQUEUE) => {
                Some(match seen {
                    None => Effect::DequeueUnseen,
                    Some(seen) if seen.is_nil() => Effect::Dequeue(None),
                    Some(seen) => Effect::Dequeue(Some(values.number(seen))),
                })
            }
            _ => return Err(unknown()),
        };
        // A pending read imposes no constraint.
        let Some(did) = did else { return Ok(()) };
        self.parts.entry(key).or_default().push(Operation {
            invoked: request.place,
            nth: 0,
            completed: response.map(|response| response.place),
            ok,
            did,
        });
        Ok(())
    }
}

impl History {
    /// Splits sets and queues by element, unless an operation observes the entire object.
    fn split(&mut self) {
        let mut unsplit = self.parts.values().flatten();
        let element = |did: &Effect| match did {
            Effect::Insert(element, _) | Effect::Remove(element) | Effect::Contains(element, _) => {
                Some(*element)
            }
            Effect::Enqueue(element) | Effect::Dequeue(Some(element)) => Some(*element),
            _ => None,
        };
        if unsplit.any(|operation| element(&operation.did).is_none()) {
            return;
        }
        let mut parts: FxHashMap<Number, Vec<Operation>> = FxHashMap::default();
        for (key, operations) in std::mem::take(&mut self.parts) {
            for operation in operations {
                let Some(element) = element(&operation.did) else {
                    continue;
                };
                let name = match key {
                    NIL => element,
                    key => self.values.pair(key, element),
                };
                parts.entry(name).or_default().push(operation);
            }
        }
        self.parts = parts;
    }
}

impl History {
    /// Splits the registers into groups that share no transaction.
    fn split_registers(&mut self) {
        let Some(unsplit) = self.parts.get_mut(&NIL) else {
            return;
        };
        let Some(parts) = super::connected::split(unsplit) else {
            return;
        };
        let mut unsplit: Vec<Option<Operation>> = unsplit.drain(..).map(Some).collect();
        let mut take = |ids: Vec<usize>| {
            ids.into_iter()
                .filter_map(|id| unsplit[id].take())
                .collect()
        };
        self.parts = parts
            .into_iter()
            .map(|(name, ids)| (name, take(ids)))
            .collect();
    }
}

type Steps = Vec<(bool, Number, Number)>;

/// Returns the steps of a transaction. The inner `None` means that the transaction wrote nothing and its reads are
/// unknown. If the history has several objects, the transaction's object is identified by its `:key` field (`field`) or
/// by the value that precedes the steps.
fn transaction(
    values: &mut Numbers,
    field: Option<Value<'_>>,
    (request, seen): (Value<'_>, Option<Value<'_>>),
    ok: bool,
) -> Option<Option<Steps>> {
    let mut steps = Vec::new();
    let (mut object, mut payload) = object_and_steps(field, seen.unwrap_or(request));
    if payload.is_nil() {
        (object, payload) = object_and_steps(field, request);
    }
    let object = object.map(|object| values.number(object));
    for step in payload.parts()? {
        let mut parts = step.parts()?;
        let name = parts.next()?.name()?;
        let key = values.number(parts.next()?);
        let key = object.map_or(key, |object| values.pair(object, key));
        let value = values.number(parts.next().unwrap_or(Value::NIL));
        match name {
            known::R | known::READ if ok => steps.push((false, key, value)),
            known::R | known::READ => {}
            known::W | known::WRITE => steps.push((true, key, value)),
            _ => return None,
        }
    }
    let is_informative = ok || steps.iter().any(|&(write, ..)| write);
    Some(is_informative.then_some(steps))
}
