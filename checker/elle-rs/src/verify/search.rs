//! A simple breadth-first search to confirm that the conflicting operations have no valid order. The problem is
//! co-NP-complete in general, so the search is bounded, and a proof that exceeds the bound is rejected.

use std::collections::HashSet;

use super::history::History;
use super::operation::{Effect, Operation};
use super::replay::{self, Object};
use super::{Certificate, Proof, at, dequeue_range};
use crate::history::words::counted;

/// The maximum number of states that a search visits.
const SEARCH_STATES_MAX: usize = 5_000_000;

/// A search state: the in-flight operations that have already taken effect (sorted), and the state of the object.
type SearchState = (Vec<usize>, Object);

/// Verifies a proof that was found by search.
///
/// The first operation of the proof is the one with the impossible response. The proof must list every other update
/// that was invoked before that response, unless no listed operation uses the update's values. This is sound because a
/// linearizable history stays linearizable after removing reads, later operations, or all operations on a value.
pub(super) fn refute(
    certificate: &Certificate,
    history: &History,
    operations: &[Operation],
    proof: &Proof,
) -> Result<String, String> {
    let positions: Option<Vec<u64>> = proof.ops.iter().copied().collect();
    let positions = positions.ok_or("the proof has a null event index")?;
    let mut named = positions
        .iter()
        .map(|&position| at(operations, position).map(|first| dequeue_range(operations, first)))
        .collect::<Result<Vec<_>, String>>()?
        .into_iter()
        .flatten()
        .collect::<Vec<usize>>();
    let culprit = *named.first().ok_or("the proof lists no operations")?;
    let end = operations[culprit]
        .completed
        .ok_or("the first operation of the proof never completed")?;
    named.sort_unstable();
    named.dedup();
    let left_out: Vec<&Operation> = (0..)
        .zip(operations)
        .filter(|(id, operation)| {
            let may_matter = operation.invoked < end && !operation.did.looks();
            may_matter && named.binary_search(id).is_err()
        })
        .map(|(_, operation)| operation)
        .collect();
    let named: Vec<&Operation> = named
        .into_iter()
        .map(|id| &operations[id])
        .filter(|operation| operation.invoked < end)
        .collect();
    if let Some(first) = left_out.first()
        && !is_apart(&certificate.model, &left_out, &named)
    {
        return Err(format!(
            "the proof omits event {}, which may affect the result",
            first.invoked
        ));
    }
    let count = named.len();
    if is_possible(certificate, history, &named, end)? {
        Err("the operations listed in the proof are linearizable".to_owned())
    } else {
        Ok(format!(
            "an independent search of {} found no valid order",
            counted(count, "operation")
        ))
    }
}

/// Returns whether the omitted operations only involve values that no listed operation uses.
fn is_apart(model: &str, left_out: &[&Operation], named: &[&Operation]) -> bool {
    let mut consumed: HashSet<u32> = HashSet::new();
    let queue = match model {
        "register" | "cas-register" => false,
        "fifo-queue" | "unordered-queue" | "priority-queue" => true,
        _ => return false,
    };
    for operation in left_out {
        match (queue, &operation.did) {
            (false, Effect::Write(value) | Effect::Update(_, value)) => consumed.insert(*value),
            (true, Effect::Enqueue(value) | Effect::Dequeue(Some(value))) => {
                consumed.insert(*value)
            }
            _ => return false,
        };
    }
    let stays = |value: &u32| !consumed.contains(value);
    let known = |operation: &&Operation| match (queue, &operation.did) {
        (false, Effect::Read(value) | Effect::Write(value)) => stays(value),
        (false, Effect::Update(old, new)) => stays(old) && stays(new),
        (true, Effect::Enqueue(value) | Effect::Dequeue(Some(value))) => stays(value),
        (true, Effect::Dequeue(None)) => true,
        // An indeterminate dequeue may have taken one of the omitted values. Once that value is removed from the
        // history, the dequeue has to be optional, which it is only if it has no completion.
        (true, Effect::DequeueUnseen) => operation.completed.is_none(),
        _ => false,
    };
    named.iter().all(known)
}

/// Returns whether some order explains the responses of all operations that complete by `end`.
fn is_possible(
    certificate: &Certificate,
    history: &History,
    operations: &[&Operation],
    end: u64,
) -> Result<bool, String> {
    let initial = history.initial;
    let mut events: Vec<(u64, usize, bool)> = Vec::new();
    for (id, operation) in operations.iter().enumerate() {
        events.push((operation.invoked, id, false));
        if let Some(completed) = operation.completed.filter(|&completed| completed <= end) {
            events.push((completed, id, true));
        }
    }
    events.sort_unstable();
    let nothing: SearchState = (Vec::new(), replay::object(certificate, history)?);
    let mut ways: HashSet<SearchState> = HashSet::from([nothing]);
    let texts = texts(operations, history);
    let mut open: Vec<usize> = Vec::new();
    let mut examined = 0;
    // The dequeues of a drain take effect in order. Completed operations are no longer in `open`.
    let is_next = |done: &[usize], open: &[usize], id: usize| {
        let before = id.checked_sub(1).filter(|&before| {
            operations[id].nth > 0 && operations[before].invoked == operations[id].invoked
        });
        before.is_none_or(|before| is_done(done, before) || !open.contains(&before))
    };
    // A read does not change the state, so it is safe to apply it as soon as its result matches, without branching.
    let apply_reads = |way: SearchState, looking: &[usize], open: &[usize]| -> SearchState {
        let (mut done, mut object) = way;
        for &id in looking {
            let did = &operations[id].did;
            if did.looks()
                && !is_done(&done, id)
                && is_next(&done, open, id)
                && replay::step(&mut object, did, history, initial)
            {
                insert(&mut done, id);
            }
        }
        (done, object)
    };
    for (_, id, returns) in events {
        if !returns {
            open.push(id);
            if operations[id].did.looks() {
                ways = ways
                    .into_iter()
                    .map(|way| apply_reads(way, &[id], &open))
                    .collect();
            }
            continue;
        }
        let mut stack: Vec<SearchState> = ways.drain().collect();
        let mut visited: HashSet<SearchState> = stack.iter().cloned().collect();
        while let Some((mut done, object)) = stack.pop() {
            if let Ok(at) = done.binary_search(&id) {
                done.remove(at);
                ways.insert((done, object));
                continue;
            }
            examined += 1;
            if examined > SEARCH_STATES_MAX {
                return Err(format!(
                    "the search exceeded its limit of {SEARCH_STATES_MAX} states"
                ));
            }
            for &next in &open {
                let is_twin = |&other: &usize| {
                    other < next
                        && !is_done(&done, other)
                        && operations[other].did == operations[next].did
                        && operations[other].completed.is_none()
                };
                let is_pending = operations[next].completed.is_none();
                // Reads are skipped because `apply_reads` has already applied those that are possible.
                if is_done(&done, next)
                    || !is_next(&done, &open, next)
                    || operations[next].did.looks()
                    || (is_pending && open.iter().any(is_twin))
                {
                    continue;
                }
                for mut object in outcomes(&object, &operations[next].did, history, initial) {
                    forget(&mut object, &texts);
                    let mut done = done.clone();
                    insert(&mut done, next);
                    let way = apply_reads((done, object), &open, &open);
                    if visited.insert(way.clone()) {
                        stack.push(way);
                    }
                }
            }
        }
        open.retain(|&other| other != id);
        if ways.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns, in sorted order, the strings that operations read or compare against.
fn texts(operations: &[&Operation], history: &History) -> Vec<Vec<u8>> {
    let found = operations
        .iter()
        .filter_map(|operation| match operation.did {
            Effect::Read(value) | Effect::Refused(value) | Effect::Update(value, _) => Some(value),
            _ => None,
        });
    let mut texts: Vec<Vec<u8>> = found.map(|value| replay::text(history, value)).collect();
    texts.sort_unstable();
    texts.dedup();
    texts
}

/// A byte that no string starts with.
const UNOBSERVABLE: u8 = 0xfe;

/// Replaces the object's string with a placeholder unless it is a prefix of one of the `texts` that operations observe.
/// No sequence of appends can make such a string match a read, so all of these states are equivalent.
fn forget(object: &mut Object, texts: &[Vec<u8>]) {
    let Object::Text(Some(text)) = object else {
        return;
    };
    let at = texts.partition_point(|other| other < text);
    if !texts.get(at).is_some_and(|other| other.starts_with(text)) {
        *text = vec![UNOBSERVABLE];
    }
}

fn is_done(done: &[usize], id: usize) -> bool {
    done.binary_search(&id).is_ok()
}

fn insert(done: &mut Vec<usize>, id: usize) {
    if let Err(at) = done.binary_search(&id) {
        done.insert(at, id);
    }
}

/// Returns the states that an operation can result in.
fn outcomes(object: &Object, did: &Effect, history: &History, initial: u32) -> Vec<Object> {
    if let (Object::Bag(now), Effect::DequeueUnseen) = (object, did) {
        let without = |value: &u32| {
            let mut bag = object.clone();
            replay::step(&mut bag, &Effect::Dequeue(Some(*value)), history, initial);
            bag
        };
        return now.keys().map(without).collect();
    }
    let mut after = object.clone();
    if replay::step(&mut after, did, history, initial) {
        return vec![after];
    }
    Vec::new()
}
