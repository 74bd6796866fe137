//! Small histories of timed operations, and all orders in which the operations could have taken effect.

use rand::RngExt;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

/// How an operation completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    Ok,
    Fail,
    Info,
    Never,
}

/// An operation.
#[derive(Clone, Debug)]
pub struct Timed {
    /// The client's number, or `None` to give the operation its own client.
    pub process: Option<usize>,
    pub function: &'static str,
    /// The request value, in EDN.
    pub input: String,
    pub output: String,
    pub answer: Completion,
    pub start: usize,
    /// The completion time. For an indeterminate operation, this is the time of its `info` event.
    pub stop: usize,
}

impl Timed {
    pub fn is_ok(&self) -> bool {
        self.answer == Completion::Ok
    }

    pub fn may_be(&self) -> bool {
        self.answer != Completion::Fail
    }

    pub fn is_open(&self) -> bool {
        matches!(self.answer, Completion::Info | Completion::Never)
    }

    /// Returns whether this operation had a definite outcome before `other` started.
    pub fn is_before(&self, other: &Timed) -> bool {
        !self.is_open() && self.stop < other.start
    }

    /// Returns whether this operation started before `other` completed.
    pub fn started_before(&self, other: &Timed) -> bool {
        other.is_open() || self.start < other.stop
    }
}

/// Generates arbitrarily overlapping start and stop times for `count` operations.
pub fn moments(rng: &mut ChaCha8Rng, count: usize) -> Vec<[usize; 2]> {
    let mut slots: Vec<usize> = (0..2 * count).collect();
    // Swap only neighbors, because a full shuffle would make everything overlap.
    for _ in 0..rng.random_range(0..3 * count) {
        let at = rng.random_range(1..slots.len());
        slots.swap(at - 1, at);
    }
    let mut pairs: Vec<[usize; 2]> = slots.chunks(2).map(|pair| [pair[0], pair[1]]).collect();
    pairs.iter_mut().for_each(|pair| pair.sort_unstable());
    pairs.shuffle(rng);
    pairs
}

/// Generates a completion type, usually `ok`.
pub fn answer(rng: &mut ChaCha8Rng) -> Completion {
    match rng.random_range(0..12) {
        0 => Completion::Fail,
        1 => Completion::Info,
        2 => Completion::Never,
        _ => Completion::Ok,
    }
}

/// Formats the history as Jepsen EDN.
pub fn edn(operations: &[Timed]) -> String {
    let mut events: Vec<(usize, String)> = Vec::new();
    for (number, operation) in operations.iter().enumerate() {
        let process = operation.process.unwrap_or(number);
        let mut push = |timestamp, kind: &str, value: &str| {
            let f = operation.function;
            events.push((
                timestamp,
                format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n"),
            ));
        };
        push(operation.start, "invoke", &operation.input);
        match operation.answer {
            Completion::Ok => push(operation.stop, "ok", &operation.output),
            Completion::Fail => push(operation.stop, "fail", &operation.input),
            Completion::Info => push(operation.stop, "info", &operation.input),
            Completion::Never => {}
        }
    }
    events.sort();
    events.into_iter().map(|(_, event)| event).collect()
}

/// Tries all orders that respect real time, and returns each operation that comes last in at least one of them.
pub fn last_in_some_order<'t>(operations: &[&'t Timed]) -> Vec<&'t Timed> {
    fn walk<'t>(left: &[&'t Timed], last: Option<&'t Timed>, found: &mut Vec<&'t Timed>) {
        if left.is_empty() {
            let is_new = |one: &&Timed| found.iter().all(|other| other.start != one.start);
            found.extend(last.filter(is_new));
            return;
        }
        for (at, next) in left.iter().enumerate() {
            if left.iter().any(|other| other.is_before(next)) {
                continue;
            }
            let mut rest = left.to_vec();
            rest.remove(at);
            walk(&rest, Some(next), found);
        }
    }
    let mut found = Vec::new();
    walk(operations, None, &mut found);
    found
}

/// Returns the verdict when any of the operations in `last` may have come last: `violated` if all of them are wrong,
/// `undecided` if only some are, and `valid` otherwise.
pub fn by_last(last: &[&Timed], is_wrong: impl Fn(&Timed) -> bool) -> &'static str {
    match last.iter().filter(|one| is_wrong(one)).count() {
        0 => "valid",
        wrong if wrong == last.len() => "violated",
        _ => "undecided",
    }
}
