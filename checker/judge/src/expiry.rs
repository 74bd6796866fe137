//! Widens the lifetimes of expiring elements by the clock skew between nodes.
//!
//! One node's clock sets an element's deadline, and another node's clock decides whether the deadline has passed. The
//! element may therefore expire early or late by the difference between the two clocks. Within that window, it may be
//! present on one node and absent on another. It must be present before the window, and absent after it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_record::{EARLY_EXPIRY, ObjectEntry, object_entries};
use serde_json::Value;

use crate::expectations::WrongClock;

/// An expiring element, identified by its key and value.
type Element = (Option<Key>, u64);

/// The lifetime that an element has when clocks are correct, in nanoseconds since the start of the run.
#[derive(Clone, Copy)]
struct Lifetime {
    added_ns: u64,
    may_go_ns: u64,
    /// `u64::MAX` if the element is not required to expire.
    must_go_ns: u64,
}

/// A client's read or removal of one element, with its line numbers in the history and its timestamps.
struct OperationLines {
    element: Element,
    lines: [Option<u64>; 2],
    started_ns: u64,
    end_ns: u64,
    is_removal: bool,
    is_ok: bool,
}

/// Returns the largest possible difference between two clocks in this period.
pub(crate) fn skew_ns(clocks: &[WrongClock], from_ns: u64, until_ns: u64) -> u64 {
    // A store may never let its clock go backward. After a forward skew, its clock then stays ahead until real time
    // catches up.
    let overlaps = |clock: &&WrongClock| {
        clock.from_ns <= until_ns && from_ns <= clock.until_ns.saturating_add(clock.ahead_ns)
    };
    let (ahead_ns, behind_ns) = clocks.iter().filter(overlaps).fold((0, 0), |most, clock| {
        (clock.ahead_ns.max(most.0), clock.behind_ns.max(most.1))
    });
    ahead_ns.saturating_add(behind_ns)
}

/// Returns whether this operation is so close to the expiry that clock skew allows the element to be either present or
/// absent.
fn is_in_window(operation: &OperationLines, lifetime: Lifetime, clocks: &[WrongClock]) -> bool {
    let skew_ns = skew_ns(clocks, lifetime.added_ns, operation.end_ns);
    skew_ns > 0
        && operation.end_ns >= lifetime.may_go_ns.saturating_sub(skew_ns)
        && operation.started_ns <= lifetime.must_go_ns.saturating_add(skew_ns)
}

/// Removes the operations that are so close to an expiry that clock skew allows their element to be either present or
/// absent. Returns the remaining history and the number of operations removed, or `None` if nothing was removed.
/// Removed lines are left empty to preserve line numbers.
pub(crate) fn without_skewed_expiry(
    history: &Path,
    clocks: &[WrongClock],
) -> io::Result<Option<(Vec<u8>, usize)>> {
    if clocks.is_empty() {
        return Ok(None);
    }
    let (mut operations, lifetimes) = read(history)?;
    // If a removal is excluded from the check, also exclude concurrent operations on its element. The removal may be
    // the only explanation for why they did not find the element.
    let mut removed_from: HashMap<Element, u64> = HashMap::new();
    operations.sort_by_key(|operation| Reverse(operation.end_ns));
    operations.retain(|operation| {
        let lifetime = lifetimes.get(&operation.element);
        let removal_ns = removed_from.get(&operation.element).copied();
        // Keep operations that did not complete `ok`. They can't violate the model, but may explain the results of
        // other operations.
        let is_excluded = operation.is_ok
            && (lifetime.is_some_and(|lifetime| is_in_window(operation, *lifetime, clocks))
                || removal_ns.is_some_and(|removal_ns| operation.end_ns >= removal_ns));
        if is_excluded && operation.is_removal {
            let earliest = operation.started_ns.min(removal_ns.unwrap_or(u64::MAX));
            removed_from.insert(operation.element, earliest);
        }
        is_excluded
    });
    if operations.is_empty() {
        return Ok(None);
    }
    let mut excluded = Vec::from_iter(operations.iter().flat_map(|one| one.lines).flatten());
    excluded.sort_unstable();
    let text = std::fs::read_to_string(history)?;
    let lines = (0..).zip(text.split_inclusive('\n')).map(|(number, line)| {
        match excluded.binary_search(&number) {
            Ok(_) => "\n",
            Err(_) => line,
        }
    });
    let rest = lines.collect::<String>().into_bytes();
    Ok(Some((rest, operations.len())))
}

/// Returns the reads and removals of single elements, and the lifetimes of the expiring elements.
fn read(history: &Path) -> io::Result<(Vec<OperationLines>, HashMap<Element, Lifetime>)> {
    let mut operations: Vec<OperationLines> = Vec::new();
    let mut open: HashMap<u32, usize> = HashMap::new();
    let mut added: HashMap<Element, u64> = HashMap::new();
    let mut lifetimes: HashMap<Element, Lifetime> = HashMap::new();
    for entry in object_entries(history)? {
        let entry: ObjectEntry = entry?;
        if entry.kind != Kind::Invoke {
            if let Some(position) = open.remove(&entry.process) {
                operations[position].lines[1] = Some(entry.index);
                operations[position].end_ns = entry.time_ns;
                operations[position].is_ok = entry.kind == Kind::Ok;
            }
            continue;
        }
        let Value::Number(element) = entry.value() else {
            continue;
        };
        let element = (entry.key, element.as_u64().unwrap_or_default());
        if entry.node.is_some() && entry.function == "add" {
            added.insert(element, entry.time_ns);
        }
        let unbounded = Lifetime {
            added_ns: added.get(&element).copied().unwrap_or_default(),
            may_go_ns: u64::MAX,
            must_go_ns: u64::MAX,
        };
        // A node with a skewed clock may expire the element before a TTL change reaches it, so use the earliest
        // deadline. Such a node may also accept a TTL change after the element should have expired.
        if let Some(lifetime_ms) = entry.lifetime_ms {
            let lifetime = lifetimes.entry(element).or_insert(unbounded);
            lifetime.must_go_ns = u64::MAX;
            if lifetime_ms > 0 {
                let least_ns = lifetime_ms
                    .saturating_sub(EARLY_EXPIRY.as_millis() as u64)
                    .saturating_mul(1_000_000);
                lifetime.may_go_ns = lifetime
                    .may_go_ns
                    .min(entry.time_ns.saturating_add(least_ns));
            }
        }
        match (&entry.node, &*entry.function) {
            (_, "add") => {}
            (Some(_), _) => {
                open.insert(entry.process, operations.len());
                operations.push(OperationLines {
                    element,
                    lines: [Some(entry.index), None],
                    started_ns: entry.time_ns,
                    end_ns: entry.time_ns,
                    is_removal: entry.function == "remove",
                    is_ok: false,
                });
            }
            // Entries without a node are synthetic markers of the element's lifetime. A removal marks when the element
            // may expire, and a later read marks when it must have expired.
            (None, "remove") => {
                let lifetime = lifetimes.entry(element).or_insert(unbounded);
                lifetime.may_go_ns = lifetime.may_go_ns.min(entry.time_ns);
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
