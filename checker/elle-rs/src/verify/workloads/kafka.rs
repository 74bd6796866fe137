//! Checks logs against the definition of `kafka`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use super::Definition;
use super::operations::{End, ObjectOperations, Operation};
use crate::history::stream::conventions::integer;
use crate::history::stream::{Shape, Token, Value};

/// The key of a log, and a value in it.
type Message<'s> = (String, Value<'s>);

struct Record<'s> {
    operation: &'s Operation,
    message: Message<'s>,
    offset: Option<i64>,
    /// For a polled record, the sequence number of the poll response that contained it. `epoch` counts how often the
    /// consumer's position may have been reset before, such as by a new assignment of logs or a crash.
    batch: u32,
    epoch: u32,
}

pub struct Logs<'s> {
    sent: Vec<Record<'s>>,
    polled: Vec<Record<'s>>,
    /// The start time of each consumer epoch, by (process, epoch). It is `u64::MAX` if that time is unknown, as it is
    /// after an unacknowledged poll.
    begun: HashMap<(i64, u32), u64>,
    /// The consumers whose logs the store may reassign to other consumers.
    shared: HashSet<(i64, u32)>,
    all_acknowledged: bool,
    /// The start times of the indeterminate transactions that must have committed, because a poll returned one of their
    /// messages.
    committed: HashSet<u64>,
}

impl<'s> Logs<'s> {
    pub fn new(subject: &'s ObjectOperations<'s>) -> Result<Logs<'s>, String> {
        let mut logs = Logs {
            sent: Vec::new(),
            polled: Vec::new(),
            begun: HashMap::new(),
            shared: HashSet::new(),
            all_acknowledged: true,
            committed: HashSet::new(),
        };
        let mut epochs: HashMap<i64, u32> = HashMap::new();
        let mut batch = 0;
        for operation in &subject.operations {
            let epoch = epochs.entry(operation.process).or_default();
            let mut epoch_start = None;
            let has_data =
                operation.asked().parts().is_some() || operation.answer().parts().is_some();
            match &*operation.function {
                "assign" | "subscribe" | "crash" => epoch_start = Some(operation.stop),
                function if has_data && !function.starts_with("debug") => {
                    let polls = logs
                        .add(subject, operation, *epoch, &mut batch)
                        .ok_or_else(|| {
                            format!("event {} is not a log operation", operation.start)
                        })?;
                    if polls && !operation.is_ok() {
                        logs.all_acknowledged = false;
                        epoch_start = Some(u64::MAX);
                    }
                }
                _ => {}
            }
            if let Some(timestamp) = epoch_start {
                let was_shared = logs.shared.contains(&(operation.process, *epoch));
                *epoch += 1;
                logs.begun.insert((operation.process, *epoch), timestamp);
                let is_shared = match &*operation.function {
                    "subscribe" => true,
                    "assign" => was_shared && !operation.is_ok(),
                    _ => was_shared,
                };
                if is_shared {
                    logs.shared.insert((operation.process, *epoch));
                }
            }
        }
        logs.learn_from_polls();
        Ok(logs)
    }

    /// Infers facts from acknowledged polls. If a message was sent once, a poll reveals its offset and proves that
    /// its transaction committed.
    fn learn_from_polls(&mut self) {
        let mut offsets: HashMap<&Message<'s>, HashSet<Option<i64>>> = HashMap::new();
        for one in self.polled.iter().filter(|one| one.operation.is_ok()) {
            offsets.entry(&one.message).or_default().insert(one.offset);
        }
        let mut times: HashMap<Message<'s>, usize> = HashMap::new();
        for one in &self.sent {
            *times.entry(one.message.clone()).or_default() += 1;
        }
        for one in self.sent.iter_mut().filter(|one| times[&one.message] == 1) {
            let Some(offsets) = offsets.get(&one.message) else {
                continue;
            };
            if one.operation.is_ok() && one.offset.is_none() && offsets.len() == 1 {
                one.offset = offsets.iter().copied().flatten().next();
            } else if one.operation.end == End::Open && one.operation.function == "txn" {
                self.committed.insert(one.operation.start);
            }
        }
    }

    fn is_committed(&self, send: &Operation) -> bool {
        send.is_ok() || self.committed.contains(&send.start)
    }

    /// Adds the sends and polls of an operation. Returns whether it contains a poll, or `None` if it is not a log
    /// operation.
    fn add(
        &mut self,
        subject: &ObjectOperations<'_>,
        operation: &'s Operation,
        epoch: u32,
        batch: &mut u32,
    ) -> Option<bool> {
        let spelled = |key: Value<'_>| {
            let quoted = key.display(subject.symbols).to_string();
            let plain = quoted.trim_matches('"');
            if plain.parse::<i64>().is_ok() {
                plain.to_owned()
            } else {
                quoted
            }
        };
        let list = |value: Value<'s>| value.parts().into_iter().flatten().collect::<Vec<_>>();
        let (request, response) = (list(operation.asked()), list(operation.answer()));
        let mut polls = false;
        for at in 0..request.len().max(response.len()) {
            let response = response.get(at).copied();
            let step: Vec<Value<'s>> = list(request.get(at).copied().or(response)?);
            let response: Vec<Value<'s>> = response.map(list).unwrap_or_default();
            if subject.symbols.spelling(step.first()?.name()?) == "send" {
                let [_, key, value] = step[..] else {
                    return None;
                };
                let reported = response.get(2).and_then(|reported| reported.pair());
                // The response must repeat the value that was sent, unless the history has no invocation to compare it
                // with.
                let is_alone = operation.start == operation.stop || request.is_empty();
                let reported = reported.filter(|[_, same]| *same == value || is_alone);
                self.sent.push(Record {
                    operation,
                    message: (spelled(key), reported.map_or(value, |[_, value]| value)),
                    offset: reported.and_then(|[offset, _]| integer(offset, subject.symbols)),
                    batch: 0,
                    epoch,
                });
                continue;
            }
            polls = true;
            *batch += 1;
            let Some(records) = response.get(1).filter(|records| !records.is_nil()) else {
                continue;
            };
            if !matches!(records.token(), Token::Open(Shape::Map, _)) {
                return None;
            }
            for log in list(*records).chunks(2) {
                for pair in list(log[1]) {
                    let [offset, value] = pair.pair()?;
                    self.polled.push(Record {
                        operation,
                        message: (spelled(log[0]), value),
                        offset: integer(offset, subject.symbols),
                        batch: *batch,
                        epoch,
                    });
                }
            }
        }
        Some(polls)
    }

    /// Returns the sends of a message that started before `by`.
    fn sends<'l>(
        &'l self,
        message: &'l Message<'s>,
        by: u64,
    ) -> impl Iterator<Item = &'l Operation> {
        let sent = self
            .sent
            .iter()
            .filter(move |one| one.message == *message && one.operation.start < by);
        sent.map(|one| one.operation)
    }

    /// Returns the pairs of consecutive records that each consumer received from each log. The first record has no
    /// predecessor.
    fn steps(&self) -> Vec<(Option<&Record<'s>>, &Record<'s>)> {
        let mut last: HashMap<(i64, &str, u32), &Record<'s>> = HashMap::new();
        let polled = self.polled.iter();
        let steps = polled.map(|one| {
            let consumer = (one.operation.process, &*one.message.0, one.epoch);
            (last.insert(consumer, one), one)
        });
        // Skip records without offsets. In an unacknowledged operation, records are ordered only within a single
        // response.
        let steps = steps.filter(|(from, to)| {
            let is_known = to.offset.is_some() && from.is_none_or(|from| from.offset.is_some());
            let at_once = from.is_some_and(|from| from.batch == to.batch);
            is_known && (at_once || to.operation.is_ok())
        });
        steps.collect()
    }

    /// Returns whether the store may have reassigned the logs of this record's consumer to other consumers between
    /// polls.
    fn is_shared(&self, to: &Record<'_>) -> bool {
        self.shared.contains(&(to.operation.process, to.epoch))
    }

    fn is_in_order(&self, (from, to): (Option<&Record<'_>>, &Record<'_>)) -> bool {
        let Some(from) = from else { return true };
        from.offset < to.offset || (from.batch != to.batch && self.is_shared(to))
    }

    /// Returns whether a consumer that received the consecutive records `from` and `to` should also have received the
    /// record of `send`, whose offset lies between them.
    fn must_have_received(
        &self,
        (from, to): (Option<&Record<'_>>, &Record<'_>),
        send: &Operation,
    ) -> bool {
        match from {
            Some(from) if from.batch == to.batch => true,
            Some(_) => !self.is_shared(to) || self.all_acknowledged,
            None => {
                let epoch_start = self.begun.get(&(to.operation.process, to.epoch));
                self.all_acknowledged
                    && epoch_start.is_none_or(|&epoch_start| epoch_start < send.start)
            }
        }
    }

    /// Returns the records of acknowledged operations, which are definitely in a log, by key and offset.
    fn known(&self) -> BTreeMap<(&str, i64), Vec<&Record<'s>>> {
        let mut known: BTreeMap<_, Vec<&Record<'s>>> = BTreeMap::new();
        for one in self
            .sent
            .iter()
            .chain(&self.polled)
            .filter(|one| one.operation.is_ok())
        {
            if let Some(offset) = one.offset {
                known
                    .entry((&*one.message.0, offset))
                    .or_default()
                    .push(one);
            }
        }
        known
    }
}

fn of<'l, 's>(
    records: &'l [Record<'s>],
    key: Option<&'l str>,
    operation: &'l Operation,
) -> impl Iterator<Item = &'l Record<'s>> {
    let records = records.iter();
    records
        .filter(move |one| one.operation.start == operation.start && Some(&*one.message.0) == key)
}

impl Definition for Logs<'_> {
    fn holds(&self) -> Result<bool, String> {
        let polled: HashSet<&Message<'_>> = self.polled.iter().map(|one| &one.message).collect();
        let mut sends: HashMap<&Message<'_>, Vec<&Operation>> = HashMap::new();
        let mut last: HashMap<(i64, &str), Option<i64>> = HashMap::new();
        for one in &self.sent {
            sends.entry(&one.message).or_default().push(one.operation);
            if self.is_committed(one.operation) && !polled.contains(&one.message) {
                return Err("a committed message was never polled".to_owned());
            }
            if !one.operation.is_ok() {
                continue;
            }
            let before = one.offset.and_then(|offset| {
                last.insert((one.operation.process, &one.message.0), Some(offset))
                    .flatten()
            });
            if before.is_some_and(|before| Some(before) >= one.offset) {
                return Err("a process sent two messages whose offsets do not increase".to_owned());
            }
        }
        let mut offsets_by_message: HashMap<&Message<'_>, BTreeSet<i64>> = HashMap::new();
        let mut offsets: HashMap<(&str, i64), &Message<'_>> = HashMap::new();
        let messages = self
            .sent
            .iter()
            .filter(|one| one.operation.is_ok())
            .chain(&self.polled);
        for (one, offset) in messages.filter_map(|one| Some((one, one.offset?))) {
            offsets_by_message
                .entry(&one.message)
                .or_default()
                .insert(offset);
            let first = *offsets
                .entry((&one.message.0, offset))
                .or_insert(&one.message);
            if *first != one.message {
                return Err(format!(
                    "two different messages have the same offset {offset}"
                ));
            }
        }
        for one in self.polled.iter().filter(|one| one.operation.is_ok()) {
            let sends = sends.get(&one.message).map_or(&[][..], |sends| sends);
            let may_be = |send: &&&Operation| !send.is_failed() && send.start < one.operation.stop;
            if !sends.iter().any(|send| may_be(&send))
                || sends.iter().any(|send| send.start == one.operation.start)
            {
                return Err(format!(
                    "event {} polled an uncommitted message",
                    one.operation.start
                ));
            }
        }
        for (message, offsets_by_message) in &offsets_by_message {
            let sends = sends.get(*message).map_or(&[][..], |sends| sends);
            let sends = sends.iter().filter(|send| !send.is_failed()).count();
            if sends > 0 && offsets_by_message.len() > sends {
                return Err(
                    "a message appears at more offsets than the number of times it was sent"
                        .to_owned(),
                );
            }
        }
        let known = self.known();
        for step @ (from, to) in self.steps() {
            if !self.is_in_order(step) {
                return Err(format!(
                    "the poll at event {} returned an offset that is not greater than the consumer's previous offset",
                    to.operation.start
                ));
            }
            let Some(from) = from.filter(|from| from.batch == to.batch || !self.is_shared(to))
            else {
                continue;
            };
            let [from, until] = [from, to].map(|one| (&*to.message.0, one.offset.unwrap_or(0)));
            if known
                .range(from..until)
                .any(|(known_offset, _)| *known_offset != from)
            {
                return Err(format!(
                    "the poll at event {} skipped a message",
                    to.operation.start
                ));
            }
        }
        Ok(!self.polled.is_empty())
    }

    fn shows(
        &self,
        key: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        let operations: Vec<&Operation> = operations.iter().copied().collect::<Option<_>>()?;
        let messages_of = |operation| {
            of(&self.sent, key, operation)
                .filter(|one| one.operation.is_ok())
                .chain(of(&self.polled, key, operation))
        };
        let is_step = |from: &Operation, to: &Operation, at_once: bool| {
            let steps = self
                .steps()
                .into_iter()
                .filter_map(|(from, to)| Some((from?, to)));
            let steps = steps.filter(|(one, other)| {
                one.operation.start == from.start
                    && other.operation.start == to.start
                    && Some(&*other.message.0) == key
                    && (one.batch == other.batch) == at_once
            });
            steps.collect::<Vec<_>>()
        };
        Some(match (pattern, &operations[..]) {
            ("inconsistent-offsets", [one, other]) => messages_of(one).any(|one| {
                let mut others = messages_of(other);
                one.offset.is_some()
                    && others
                        .any(|other| one.offset == other.offset && one.message != other.message)
            }),
            ("duplicate", [first, ..]) => messages_of(first).any(|one| {
                let all = operations
                    .iter()
                    .flat_map(|operation| messages_of(operation));
                let same = all.filter(|other| other.message == one.message);
                let offsets: BTreeSet<i64> = same.filter_map(|one| one.offset).collect();
                let sends = self
                    .sends(&one.message, u64::MAX)
                    .filter(|send| !send.is_failed())
                    .count();
                sends > 0 && offsets.len() > sends
            }),
            ("G1a", [failed, poller]) => of(&self.polled, key, poller).any(|one| {
                let mut sends = self.sends(&one.message, poller.stop);
                let is_sent = of(&self.sent, key, failed).any(|sent| sent.message == one.message);
                poller.is_ok()
                    && is_sent
                    && failed.start < poller.stop
                    && sends.all(Operation::is_failed)
            }),
            ("unexpected", [poller]) => of(&self.polled, key, poller).any(|one| {
                poller.is_ok() && self.sends(&one.message, poller.stop).next().is_none()
            }),
            ("precommitted-read", [operation]) => of(&self.polled, key, operation).any(|one| {
                operation.is_ok()
                    && of(&self.sent, key, operation).any(|sent| sent.message == one.message)
            }),
            ("lost-write", [send, to, rest @ ..]) if rest.len() < 2 => {
                let lost = of(&self.sent, key, send).filter(|one| {
                    let mut polled = self.polled.iter();
                    self.is_committed(send)
                        && one.offset.is_some()
                        && polled.all(|got| got.message != one.message)
                });
                let lost: Vec<&Record<'_>> = lost.collect();
                self.steps().into_iter().any(|step| {
                    let (from, got) = step;
                    let is_named = got.operation.start == to.start
                        && Some(&*got.message.0) == key
                        && from.map(|from| from.operation.start)
                            == rest.first().map(|from| from.start);
                    let is_passed = |one: &&&Record<'_>| {
                        one.offset < got.offset && from.is_none_or(|from| from.offset < one.offset)
                    };
                    is_named
                        && lost.iter().any(|one| is_passed(&one))
                        && self.must_have_received(step, send)
                })
            }
            ("int-poll-skip" | "poll-skip", [from, to, witness]) => {
                let between = is_step(from, to, pattern == "int-poll-skip");
                witness.is_ok()
                    && between.into_iter().any(|(from, to)| {
                        let is_checked = from.batch == to.batch || !self.is_shared(to);
                        let mut known = messages_of(witness);
                        is_checked
                            && known.any(|one| from.offset < one.offset && one.offset < to.offset)
                    })
            }
            ("int-nonmonotonic-poll" | "nonmonotonic-poll", [from, to]) => {
                let steps = is_step(from, to, pattern == "int-nonmonotonic-poll");
                steps
                    .into_iter()
                    .any(|(from, to)| !self.is_in_order((Some(from), to)))
            }
            ("int-nonmonotonic-send" | "nonmonotonic-send", [first, then]) => {
                let is_one = first.start == then.start;
                let is_ok = first.process == then.process && first.is_ok() && then.is_ok();
                let named =
                    is_one == (pattern == "int-nonmonotonic-send") && first.start <= then.start;
                let later: Vec<&Record<'_>> = of(&self.sent, key, then).collect();
                let earlier: Vec<&Record<'_>> = of(&self.sent, key, first).collect();
                let is_back = |(at, one): (usize, &&Record<'_>)| {
                    let from = if is_one { at + 1 } else { 0 };
                    let mut later = later[from..].iter();
                    one.offset.is_some()
                        && later.any(|other| other.offset.is_some() && other.offset <= one.offset)
                };
                is_ok && named && earlier.iter().enumerate().any(is_back)
            }
            _ => return None,
        })
    }

    fn is_final(&self, pattern: &str) -> bool {
        pattern == "lost-write"
    }
}
