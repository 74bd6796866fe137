//! Lifetimes of expiring elements, widened by the errors of the nodes' clocks.
//!
//! One node's clock sets an element's deadline, and another one's tells whether that has passed. So the element may go
//! early or stay long by as much as the two clocks differ, and within that window it may be there on one node and not
//! on another. Before the window it must be there, and after the window it must be gone.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

use crate::expectations::WrongClock;

/// An element that expires, by its key and value.
type Element = (Option<Key>, u64);

/// The times of an element under right clocks, in nanoseconds since the run began.
#[derive(Clone, Copy)]
struct Lifetime {
    added_ns: u64,
    may_go_ns: u64,
    /// `u64::MAX` if the element need not go.
    must_go_ns: u64,
}

/// A client's read or removal of one element, by its lines, with its times.
struct OperationLines {
    element: Element,
    lines: [Option<u64>; 2],
    begun_ns: u64,
    ended_ns: u64,
}

/// The most by which two clocks can have differed between these times.
pub(crate) fn skew_ns(clocks: &[WrongClock], from_ns: u64, until_ns: u64) -> u64 {
    // A store may keep its time from going back. It then stays ahead after the fault, until the right time has caught up.
    let overlaps = |clock: &&WrongClock| {
        clock.from_ns <= until_ns && from_ns <= clock.until_ns.saturating_add(clock.ahead_ns)
    };
    let (ahead_ns, behind_ns) = clocks.iter().filter(overlaps).fold((0, 0), |most, clock| {
        (clock.ahead_ns.max(most.0), clock.behind_ns.max(most.1))
    });
    ahead_ns.saturating_add(behind_ns)
}

/// Whether wrong clocks allow either answer to this operation.
fn is_in_window(operation: &OperationLines, lifetime: Lifetime, clocks: &[WrongClock]) -> bool {
    let skew_ns = skew_ns(clocks, lifetime.added_ns, operation.ended_ns);
    skew_ns > 0
        && operation.ended_ns >= lifetime.may_go_ns.saturating_sub(skew_ns)
        && operation.begun_ns <= lifetime.must_go_ns.saturating_add(skew_ns)
}

/// The history without the operations to which wrong clocks allow either answer, and their number; `None` if there are
/// none. Their lines are empty, so that the others keep their numbers.
pub(crate) fn without_skewed_expiry(
    history: &Path,
    clocks: &[WrongClock],
) -> io::Result<Option<(Vec<u8>, usize)>> {
    if clocks.is_empty() {
        return Ok(None);
    }
    let (mut operations, lifetimes) = read(history)?;
    operations.retain(|operation| {
        let lifetime = lifetimes.get(&operation.element);
        lifetime.is_some_and(|lifetime| is_in_window(operation, *lifetime, clocks))
    });
    if operations.is_empty() {
        return Ok(None);
    }
    let mut left_out = Vec::from_iter(operations.iter().flat_map(|one| one.lines).flatten());
    left_out.sort_unstable();
    let text = std::fs::read_to_string(history)?;
    let lines = (0..).zip(text.split_inclusive('\n'));
    let lines = lines.map(|(number, line)| match left_out.binary_search(&number) {
        Ok(_) => "\n",
        Err(_) => line,
    });
    let rest = lines.collect::<String>().into_bytes();
    Ok(Some((rest, operations.len())))
}

/// The reads and removals of single elements, and the lifetimes of the elements that expire.
fn read(history: &Path) -> io::Result<(Vec<OperationLines>, HashMap<Element, Lifetime>)> {
    let mut operations: Vec<OperationLines> = Vec::new();
    let mut open: HashMap<u32, usize> = HashMap::new();
    let mut added: HashMap<Element, u64> = HashMap::new();
    let mut lifetimes: HashMap<Element, Lifetime> = HashMap::new();
    for entry in object_entries(history)? {
        let entry: ObjectEntry = entry?;
        if entry.kind != Kind::Invoke {
            if let Some(place) = open.remove(&entry.process) {
                operations[place].lines[1] = Some(entry.index);
                operations[place].ended_ns = entry.time_ns;
            }
            continue;
        }
        let Value::Number(element) = entry.value() else {
            continue;
        };
        let element = (entry.key, element.as_u64().unwrap_or_default());
        match (&entry.node, &*entry.function) {
            (Some(_), "add") => drop(added.insert(element, entry.time_ns)),
            (Some(_), _) => {
                open.insert(entry.process, operations.len());
                operations.push(OperationLines {
                    element,
                    lines: [Some(entry.index), None],
                    begun_ns: entry.time_ns,
                    ended_ns: entry.time_ns,
                });
            }
            // Entries without a node mark the lifetime: a removal from which on the element may be gone, then a read
            // from which on it must be.
            (None, "remove") => {
                let lifetime = Lifetime {
                    added_ns: added.get(&element).copied().unwrap_or_default(),
                    may_go_ns: entry.time_ns,
                    must_go_ns: u64::MAX,
                };
                lifetimes.insert(element, lifetime);
            }
            (None, _) => {
                if let Some(lifetime) = lifetimes.get_mut(&element) {
                    lifetime.must_go_ns = entry.time_ns;
                }
            }
        }
    }
    Ok((operations, lifetimes))
}
