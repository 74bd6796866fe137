//! Formats operations for use in explanations.

use std::fmt::{self, Display};

use super::{Action, Event, Op, Step, Value};

/// Formats nanoseconds since the start of the run as seconds.
pub fn time(ns: u64) -> impl Display {
    struct Seconds(u64);
    impl Display for Seconds {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let micros = self.0 / 1_000;
            write!(f, "{}.{:06} s", micros / 1_000_000, micros % 1_000_000)
        }
    }
    Seconds(ns)
}

/// Formats a node index as the name used in plans. Index 0 is `n1`.
pub fn node(position: u16) -> impl Display {
    struct Node(u16);
    impl Display for Node {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "n{}", u32::from(self.0) + 1)
        }
    }
    Node(position)
}

/// Formats the value of a register, using `nil` for a missing key.
pub fn value(value: Option<Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

/// Formats a count with a noun that has a regular plural, such as "1 key" or "2 keys".
pub(crate) fn counted<N: Display + PartialEq + From<u8>>(count: N, noun: &str) -> String {
    let plural = if count == N::from(1) { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Formats a list, omitting the middle of a long one.
pub fn list(list: &[Value]) -> String {
    elements(list)
}

/// Like [`list`], for elements of any type.
pub(crate) fn elements<T: ToString>(list: &[T]) -> String {
    const ENDS: usize = 5;
    let join = |part: &[T]| {
        let join: Vec<String> = part.iter().map(T::to_string).collect();
        join.join(", ")
    };
    if list.len() <= 2 * ENDS + 1 {
        return format!("[{}]", join(list));
    }
    let (head, tail) = (&list[..ENDS], &list[list.len() - ENDS..]);
    let between = list.len() - 2 * ENDS;
    format!("[{}, … {between} more …, {}]", join(head), join(tail))
}

/// Formats a transaction. If it is long, the trailing steps are replaced with a count.
pub(crate) fn transaction(steps: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 8;
    let more = steps.len().saturating_sub(SHOWN);
    let mut shown: Vec<String> = steps.take(SHOWN).collect();
    if more > 0 {
        shown.push(counted(more, "more step"));
    }
    format!("transaction ({})", shown.join("; "))
}

/// Formats an operation and its result, if any. For example, "read of 17 by process 3 on n2".
pub fn operation(events: &[Event], invoke: u32, complete: Option<u32>) -> String {
    let Some(Event::Op(request)) = events.get(invoke as usize) else {
        return format!("operation at position {invoke}");
    };
    let response = complete.and_then(|at| match events.get(at as usize) {
        Some(Event::Op(op)) if op.kind == super::Kind::Ok => Some(op),
        _ => None,
    });
    let mut description = action(request, response);
    description += &format!(" by process {}", request.process);
    if let Some(position) = request.node {
        description += &format!(" on {}", node(position));
    }
    description
}

fn action(request: &Op, response: Option<&Op>) -> String {
    let done = response.map_or(&request.action, |op| &op.action);
    match done {
        Action::Read { value: read, .. } if response.is_some() => {
            format!("read of {}", value(*read))
        }
        Action::Read { .. } => "read".to_owned(),
        Action::Write { value, .. } => format!("write of {value}"),
        Action::Swap {
            value: new, old, ..
        } if response.is_some() => {
            format!("swap from {} to {new}", value(*old))
        }
        Action::Swap { value, .. } => format!("swap to {value}"),
        Action::Cas {
            expected,
            value,
            swapped,
            ..
        } => {
            let failed = if response.is_some() && !swapped {
                "refused "
            } else {
                ""
            };
            format!("{failed}compare-and-set from {expected} to {value}")
        }
        Action::Txn { steps } => transaction(steps.iter().map(step)),
    }
}

fn step(step: &Step) -> String {
    match step {
        Step::Append { key, value } => format!("append {value} to {key}"),
        Step::Read {
            key,
            list: Some(read),
        } => format!("read {key} as {}", list(read)),
        Step::Read { key, list: None } => format!("read {key}"),
    }
}
