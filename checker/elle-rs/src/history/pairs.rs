//! Pairs invocations with their completions.

use rustc_hash::FxHashMap;

use super::{Action, Event, Kind, Op, Step};

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation took effect.
    Ok,
    /// The operation definitely did not take effect.
    Fail,
    /// The operation is indeterminate. It completed as `info`, or did not complete before the end of the history.
    Pending,
}

/// An operation, identified by the positions of its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The position of the invocation in the event slice (not its `index` field).
    pub invoke: u32,
    /// The position of the completion, or `None` if the history has none.
    pub complete: Option<u32>,
    /// The outcome of the operation.
    pub outcome: Outcome,
}

/// A structural error that prevents the events of a history from being paired into operations.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// A completion by a process without an open operation.
    #[error(
        "event {index}: process {process} completes an operation that it never invoked; the history is incomplete \
         or was recorded incorrectly"
    )]
    NotInvoked {
        /// The index of the completion.
        index: u64,
        /// The process of the completion.
        process: u32,
    },
    /// A process with two open operations.
    #[error(
        "event {index}: process {process} invokes an operation while its operation {open} is still open; a process \
         runs one operation at a time, so the history was recorded incorrectly"
    )]
    TwoOpen {
        /// The index of the second invocation.
        index: u64,
        /// The process of both invocations.
        process: u32,
        /// The index of the first invocation.
        open: u64,
    },
    /// An `ok` whose request differs from that of the open invocation.
    #[error(
        "event {index}: the completion by process {process} does not match its open operation {open}; the history \
         was recorded incorrectly"
    )]
    OtherAction {
        /// The index of the completion.
        index: u64,
        /// The process of the completion.
        process: u32,
        /// The index of the invocation.
        open: u64,
    },
    /// The history has more events than the checkers support.
    #[error("the history has {events} events, but the limit is {}; check only part of it", u32::MAX - 2)]
    TooLong {
        /// The number of events.
        events: usize,
    },
}

/// Pairs invocations and completions, in the order of invocation.
pub fn pair(events: &[Event]) -> Result<Vec<Pair>, Malformed> {
    if events.len() > (u32::MAX - 2) as usize {
        return Err(Malformed::TooLong {
            events: events.len(),
        });
    }
    let mut pairs: Vec<Pair> = Vec::with_capacity(events.len() / 2 + 1);
    let mut open: FxHashMap<u32, u32> = FxHashMap::default();
    let invocation = |pair: &Pair| match &events[pair.invoke as usize] {
        Event::Op(op) => Some(op),
        _ => None,
    };
    for (position, event) in (0..).zip(events) {
        let Event::Op(op) = event else { continue };
        if op.kind == Kind::Invoke {
            if let Some(before) = open.insert(op.process, pairs.len() as u32) {
                let before = invocation(&pairs[before as usize]);
                return Err(two_open(op, before.unwrap_or(op)));
            }
            pairs.push(Pair {
                invoke: position,
                complete: None,
                outcome: Outcome::Pending,
            });
            continue;
        }
        let mut pair = open
            .remove(&op.process)
            .and_then(|nth| pairs.get_mut(nth as usize));
        check_completion(op, pair.as_deref().and_then(invocation))?;
        if let Some(pair) = &mut pair {
            pair.complete = Some(position);
            pair.outcome = match op.kind {
                Kind::Ok => Outcome::Ok,
                Kind::Fail => Outcome::Fail,
                Kind::Info | Kind::Invoke => Outcome::Pending,
            };
        }
    }
    Ok(pairs)
}

/// A streaming validator that rejects the same histories as [`pair`]. Use it for histories that don't fit in memory.
#[derive(Default)]
pub struct Pairing {
    open: FxHashMap<u32, Op>,
}

impl Pairing {
    /// Validates the next event.
    pub fn event(&mut self, event: &Event) -> Result<(), Malformed> {
        let Event::Op(op) = event else { return Ok(()) };
        if op.kind != Kind::Invoke {
            return check_completion(op, self.open.remove(&op.process).as_ref());
        }
        match self.open.insert(op.process, op.clone()) {
            Some(before) => Err(two_open(op, &before)),
            None => Ok(()),
        }
    }
}

fn two_open(op: &Op, before: &Op) -> Malformed {
    Malformed::TwoOpen {
        index: op.index,
        process: op.process,
        open: before.index,
    }
}

/// Rejects a completion that has no open invocation or does not match it.
#[inline]
fn check_completion(op: &Op, request: Option<&Op>) -> Result<(), Malformed> {
    let (index, process) = (op.index, op.process);
    let Some(request) = request else {
        return Err(Malformed::NotInvoked { index, process });
    };
    if op.kind == Kind::Ok && !same_request(&request.action, &op.action) {
        return Err(Malformed::OtherAction {
            index,
            process,
            open: request.index,
        });
    }
    Ok(())
}

/// Returns whether two actions are the same request, ignoring their responses.
fn same_request(a: &Action, b: &Action) -> bool {
    match (a, b) {
        (Action::Read { key: a, .. }, Action::Read { key: b, .. }) => a == b,
        (Action::Write { key: a, value: v }, Action::Write { key: b, value: w })
        | (
            Action::Swap {
                key: a, value: v, ..
            },
            Action::Swap {
                key: b, value: w, ..
            },
        ) => (a, v) == (b, w),
        (
            Action::Cas {
                key: a,
                expected: e,
                value: v,
                ..
            },
            Action::Cas {
                key: b,
                expected: f,
                value: w,
                ..
            },
        ) => (a, e, v) == (b, f, w),
        (Action::Txn { steps: a }, Action::Txn { steps: b }) => {
            a.len() == b.len()
                && a.iter().zip(b).all(|pair| match pair {
                    (Step::Append { key: a, value: v }, Step::Append { key: b, value: w }) => {
                        (a, v) == (b, w)
                    }
                    (Step::Read { key: a, .. }, Step::Read { key: b, .. }) => a == b,
                    _ => false,
                })
        }
        _ => false,
    }
}
