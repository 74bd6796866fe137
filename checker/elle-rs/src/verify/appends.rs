//! Converts string appends to register updates, using the prefixes of the strings that were read.
//!
//! A *fragment* is the string that one put or append writes. If several operations write the same fragment, it is
//! unknown which of them wrote a given occurrence. But if the text before that occurrence was the key's value only
//! once, then exactly one operation appended to it. A synthetic operation with unknown times represents that append.

use std::collections::BTreeMap;
use std::ops::Bound;

use rustc_hash::FxHashMap;

use super::history::History;
use super::operation::{Effect, NIL, Number, Operation};
use crate::history::stream::{Token, Value};

/// Identifies a string built by puts and appends.
#[derive(Clone, Copy, PartialEq)]
enum TextId {
    /// A string that the key held during only one interval of time, identified by its number.
    Once(Number),
    /// A string that the key may have held during several separate intervals.
    Unclear,
}

/// Returns the operations as register operations, identifying each string by the operation that wrote its last
/// fragment. The synthetic operations (`surrogates`) come last.
pub(super) fn as_updates(
    operations: &[Operation],
    history: &History,
) -> Result<Vec<Operation>, String> {
    let text = |number: Number| match Value::over(&history.values.all[number as usize]).token() {
        Token::Text(text) => Ok(history.symbols.spelling(text)),
        _ => Err("a put or appended value is not a string".to_owned()),
    };
    let mut fragments: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (id, operation) in operations.iter().enumerate() {
        if let Effect::Write(fragment) | Effect::Append(fragment) = operation.did {
            fragments.entry(text(fragment)?).or_default().push(id);
        }
    }
    for fragment in fragments.keys() {
        let mut following =
            fragments.range::<str, _>((Bound::Excluded(*fragment), Bound::Unbounded));
        let ambiguous = following
            .next()
            .is_some_and(|(next, _)| next.starts_with(fragment));
        if ambiguous || fragment.is_empty() {
            return Err(format!(
                "reads cannot be split into individual appends, because the written string {fragment:?} is empty or \
                 is a prefix of another written string"
            ));
        }
    }
    let first = history.values.all.len() as Number;
    let number = |id: usize| first + id as Number;
    // Maps each operation to the string that precedes its fragment in some read.
    let mut following: FxHashMap<usize, TextId> = FxHashMap::default();
    let mut surrogates: FxHashMap<(Number, &str), Number> = FxHashMap::default();
    let mut done: FxHashMap<Number, TextId> = FxHashMap::from_iter([(NIL, TextId::Once(NIL))]);
    let mut reads: BTreeMap<&str, Number> = BTreeMap::new();
    for operation in operations {
        if let Effect::Read(seen) = operation.did
            && seen != NIL
        {
            reads.insert(text(seen)?, seen);
        }
    }
    // If two reads disagree about the text before a fragment, the lexicographically smaller read wins.
    for (full_text, seen) in reads {
        // A string that cannot be split into known fragments keeps its original value number. No converted operation
        // writes that number, so the read appears to return a value that was never written.
        let (mut rest, mut now) = (full_text, TextId::Once(NIL));
        while !rest.is_empty() {
            let is_put = |id: &usize| matches!(operations[*id].did, Effect::Write(_));
            let found = fragments
                .range::<str, _>((Bound::Unbounded, Bound::Included(rest)))
                .next_back()
                .filter(|(fragment, ids)| {
                    let only_put = ids.iter().all(is_put);
                    rest.starts_with(**fragment) && !(only_put && rest.len() < full_text.len())
                });
            let Some((fragment, ids)) = found else {
                now = TextId::Once(seen);
                break;
            };
            now = match (&ids[..], now) {
                (&[id], _) => {
                    // Reads may disagree about the text before this fragment. A valid order must satisfy all of them,
                    // so using only the first cannot create a false violation.
                    following.entry(id).or_insert(now);
                    TextId::Once(number(id))
                }
                // Several operations write this fragment. If the text before it can occur more than once, as the empty
                // string can, then so can the combined string.
                (_, TextId::Unclear | TextId::Once(NIL)) => TextId::Unclear,
                (_, TextId::Once(old)) => {
                    let next = number(operations.len() + surrogates.len());
                    TextId::Once(*surrogates.entry((old, fragment)).or_insert(next))
                }
            };
            rest = &rest[fragment.len()..];
        }
        done.insert(seen, now);
    }
    let left_out = |id: usize| Operation {
        did: Effect::Write(number(id)),
        completed: None,
        ok: false,
        ..operations[id]
    };
    let mut updates = Vec::new();
    for (id, operation) in operations.iter().enumerate() {
        let did = match operation.did {
            Effect::Read(seen) => match done[&seen] {
                TextId::Once(value) => Effect::Read(value),
                TextId::Unclear => {
                    updates.push(left_out(id));
                    continue;
                }
            },
            Effect::Write(fragment) | Effect::Append(fragment)
                if fragments[text(fragment)?].len() > 1 =>
            {
                updates.push(left_out(id));
                continue;
            }
            Effect::Write(_) => Effect::Write(number(id)),
            Effect::Append(_) => match following.get(&id) {
                Some(&TextId::Once(old)) => Effect::Update(old, number(id)),
                Some(TextId::Unclear) | None => Effect::Write(number(id)),
            },
            _ => {
                return Err("the proof does not apply if appends are mixed with deletes or compare-and-sets".to_owned());
            }
        };
        updates.push(Operation { did, ..*operation });
    }
    let mut surrogates: Vec<(Number, Number)> = surrogates
        .into_iter()
        .map(|((old, _), value)| (value, old))
        .collect();
    surrogates.sort_unstable();
    updates.extend(surrogates.into_iter().map(|(value, old)| Operation {
        invoked: 0,
        nth: 0,
        completed: None,
        ok: false,
        did: Effect::Update(old, value),
    }));
    Ok(updates)
}
