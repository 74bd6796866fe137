//! Replays a witness.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use super::history::History;
use super::operation::{Effect, NIL, Number, Operation};
use super::{Certificate, at, is_drain};
use crate::history::stream::{Token, Value};

/// The state of an object.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Object {
    Register(Number),
    /// A map entry, which is either absent or a string.
    Text(Option<Vec<u8>>),
    Registers(BTreeMap<Number, Number>),
    Lock(bool),
    Set(BTreeSet<Number>),
    Counter(i128),
    Fifo(VecDeque<Number>),
    /// The number of copies of each value.
    Bag(BTreeMap<Number, usize>),
    /// A priority queue, as the count of each number that it contains.
    Greatest(BTreeMap<i64, usize>),
}

/// Returns the initial state of a model's object.
pub(super) fn object(certificate: &Certificate, history: &History) -> Result<Object, String> {
    Ok(match certificate.model.as_str() {
        "register" | "cas-register" => Object::Register(history.initial),
        "kv-map" => Object::Text((history.initial != NIL).then(|| text(history, history.initial))),
        "multi-register" => Object::Registers(BTreeMap::new()),
        "mutex" => Object::Lock(false),
        "set" => Object::Set(BTreeSet::new()),
        "counter" => Object::Counter(0),
        "fifo-queue" => Object::Fifo(VecDeque::new()),
        "unordered-queue" => Object::Bag(BTreeMap::new()),
        "priority-queue" => Object::Greatest(BTreeMap::new()),
        other => return Err(format!("unknown model {other:?}")),
    })
}

/// Replays a witness, which must contain each acknowledged operation once, respect real time, and explain every
/// response.
pub(super) fn replay(
    certificate: &Certificate,
    history: &History,
    operations: &[Operation],
    witness: &[u64],
) -> Result<(), String> {
    let mut object = object(certificate, history)?;
    let initial = history.initial;
    let mut used = vec![false; operations.len()];
    let mut latest = 0;
    let mut unseen = Unseen::default();
    let mut drained: FxHashMap<u64, usize> = FxHashMap::default();
    for (now, &position) in witness.iter().enumerate() {
        let mut id = at(operations, position)?;
        if is_drain(operations, id) {
            // A drain appears in the witness once for each of its dequeues.
            let nth = drained.entry(position).or_default();
            id += std::mem::replace(nth, *nth + 1);
        }
        let operation = operations
            .get(id)
            .filter(|operation| operation.invoked == position)
            .ok_or_else(|| {
                format!("the witness lists too many dequeues for the drain at event {position}")
            })?;
        if std::mem::replace(&mut used[id], true) {
            return Err(format!("event {position} appears twice in the witness"));
        }
        if operation
            .completed
            .is_some_and(|completed| completed < latest)
        {
            return Err(format!(
                "the witness violates real-time order: the operation invoked at event {position} completed before \
                 another operation started, but is ordered after it"
            ));
        }
        latest = latest.max(operation.invoked);
        let applied = match &object {
            Object::Bag(_) => unseen.step(now, &operation.did),
            _ => step(&mut object, &operation.did, history, initial),
        };
        if !applied {
            return Err(format!(
                "the response to event {position} is impossible at its position in the witness"
            ));
        }
    }
    if !unseen.settle(false) {
        return Err(
            "the witness contains an indeterminate dequeue, but the queue holds no value that it could have removed"
                .to_owned(),
        );
    }
    match operations
        .iter()
        .zip(&used)
        .find(|(operation, used)| operation.ok && !**used)
    {
        Some((operation, _)) => Err(format!(
            "event {} is missing from the witness",
            operation.invoked
        )),
        None => Ok(()),
    }
}

pub(super) fn text(history: &History, number: Number) -> Vec<u8> {
    let value = Value::over(&history.values.all[number as usize]);
    match value.token() {
        Token::Text(text) => history.symbols.spelling(text).as_bytes().to_vec(),
        // 0xff never occurs in UTF-8, so this can't collide with a string.
        _ => [
            b"\xff",
            value.display(&history.symbols).to_string().as_bytes(),
        ]
        .concat(),
    }
}

/// Returns whether a map entry matches a value. An absent key reads as `nil` or as the empty string.
fn text_is(now: &Option<Vec<u8>>, history: &History, number: Number) -> bool {
    match now {
        None => number == NIL || text(history, number).is_empty(),
        Some(now) => number != NIL && *now == text(history, number),
    }
}

/// Applies an operation. Returns `false` if its response is impossible in this state.
pub(super) fn step(object: &mut Object, did: &Effect, history: &History, initial: Number) -> bool {
    let int = |number: Number| Value::over(&history.values.all[number as usize]).int();
    match (object, did) {
        (Object::Register(now), Effect::Read(seen)) => now == seen,
        (Object::Register(now), Effect::Refused(expected)) => now != expected,
        (Object::Register(now), Effect::Write(new)) => {
            *now = *new;
            true
        }
        (Object::Register(now), Effect::Update(old, new)) => {
            let fits = now == old;
            *now = *new;
            fits
        }
        (Object::Text(now), Effect::Read(seen)) => text_is(now, history, *seen),
        (Object::Text(now), Effect::Refused(expected)) => !text_is(now, history, *expected),
        (Object::Text(now), Effect::Write(new)) => {
            *now = (*new != NIL).then(|| text(history, *new));
            true
        }
        (Object::Text(now), Effect::Update(old, new)) => {
            let fits = text_is(now, history, *old);
            *now = (*new != NIL).then(|| text(history, *new));
            fits
        }
        (Object::Text(now), Effect::Append(more)) => {
            now.get_or_insert_default().extend(text(history, *more));
            true
        }
        (Object::Text(now), Effect::Delete) => {
            *now = None;
            true
        }
        (Object::Registers(now), Effect::Transaction(steps)) => {
            steps.iter().all(|&(write, key, value)| {
                if write {
                    now.insert(key, value);
                    return true;
                }
                now.get(&key).copied().unwrap_or(initial) == value
            })
        }
        (Object::Lock(held), Effect::Acquire) => !std::mem::replace(held, true),
        (Object::Lock(held), Effect::Release) => std::mem::replace(held, false),
        (Object::Set(now), Effect::Insert(element, first)) => now.insert(*element) || !first,
        (Object::Set(now), Effect::Remove(element)) => now.remove(element),
        (Object::Set(now), Effect::Contains(element, there)) => now.contains(element) == *there,
        (Object::Set(now), Effect::Size(size)) => usize::try_from(*size) == Ok(now.len()),
        (Object::Set(now), Effect::Read(seen)) => {
            let seen = Value::over(&history.values.all[*seen as usize]);
            let elements: Option<Vec<Number>> = seen
                .parts()
                .into_iter()
                .flatten()
                .map(|part| history.values.find_all(part.tokens()))
                .collect();
            elements.is_some_and(|elements| {
                let distinct: BTreeSet<Number> = elements.iter().copied().collect();
                distinct.len() == elements.len() && distinct == *now
            })
        }
        (Object::Counter(now), Effect::Plus(by)) => {
            *now += i128::from(*by);
            true
        }
        (Object::Counter(now), Effect::PlusTo(by, then)) => {
            *now += i128::from(*by);
            *now == i128::from(*then)
        }
        (Object::Counter(now), Effect::Count(seen)) => *now == i128::from(*seen),
        (Object::Fifo(now), Effect::Enqueue(value)) => {
            now.push_back(*value);
            true
        }
        (Object::Fifo(now), Effect::Dequeue(Some(value))) => now.pop_front() == Some(*value),
        (Object::Fifo(now), Effect::Dequeue(None)) => now.is_empty(),
        (Object::Fifo(now), Effect::DequeueUnseen) => now.pop_front().is_some(),
        (Object::Bag(now), Effect::Enqueue(value)) => {
            *now.entry(*value).or_default() += 1;
            true
        }
        (Object::Bag(now), Effect::Dequeue(Some(value))) => match now.get_mut(value) {
            Some(1) => now.remove(value).is_some(),
            Some(count) => {
                *count -= 1;
                true
            }
            None => false,
        },
        (Object::Bag(now), Effect::Dequeue(None)) => now.is_empty(),
        (Object::Greatest(now), Effect::Enqueue(value)) => match int(*value) {
            Some(number) => {
                *now.entry(number).or_default() += 1;
                true
            }
            None => false,
        },
        (Object::Greatest(now), Effect::Dequeue(Some(value))) => {
            let greatest = now.last_key_value().map(|(&number, _)| number);
            greatest.is_some() && greatest == int(*value) && take_greatest(now)
        }
        (Object::Greatest(now), Effect::Dequeue(None)) => now.is_empty(),
        (Object::Greatest(now), Effect::DequeueUnseen) => take_greatest(now),
        _ => false,
    }
}

/// The state of an unordered queue. The value that an indeterminate dequeue took is unknown, so it is chosen lazily:
/// when a dequeue finds the queue empty, or at the end of the witness.
#[derive(Default)]
struct Unseen {
    /// For each remaining value, the positions of its enqueues in the witness.
    left: BTreeMap<Number, Vec<usize>>,
    /// The positions of the indeterminate dequeues in the witness.
    taken: Vec<usize>,
}

impl Unseen {
    fn step(&mut self, now: usize, did: &Effect) -> bool {
        match did {
            Effect::Enqueue(value) => {
                self.left.entry(*value).or_default().push(now);
                true
            }
            // If the value was enqueued several times, remove the newest copy. Older copies are available to more of
            // the indeterminate dequeues.
            Effect::Dequeue(Some(value)) => self.left.get_mut(value).and_then(Vec::pop).is_some(),
            Effect::Dequeue(None) => self.settle(true),
            Effect::DequeueUnseen => {
                self.taken.push(now);
                true
            }
            _ => false,
        }
    }

    /// Assigns a previously enqueued value to each indeterminate dequeue, and returns whether that is possible. If
    /// `to_nothing` is set, the assignment must also empty the queue.
    fn settle(&mut self, to_nothing: bool) -> bool {
        let mut left: Vec<usize> = std::mem::take(&mut self.left)
            .into_values()
            .flatten()
            .collect();
        left.sort_unstable();
        let taken = std::mem::take(&mut self.taken);
        let enough = left.len() >= taken.len() && (!to_nothing || left.len() == taken.len());
        enough && left.iter().zip(&taken).all(|(put, taken)| put < taken)
    }
}

fn take_greatest(now: &mut BTreeMap<i64, usize>) -> bool {
    let Some(mut last) = now.last_entry() else {
        return false;
    };
    *last.get_mut() -= 1;
    if *last.get() == 0 {
        last.remove();
    }
    true
}
