//! Converts appends to register updates, using the prefixes of the strings that were read.
//!
//! If several operations put or append the same fragment, it is unknown which of them wrote a given occurrence. But
//! if the occurrence follows a string that existed only once, exactly one of them wrote it. A synthetic operation
//! with unknown times represents that write.

use std::collections::BTreeMap;
use std::ops::Bound;

use rustc_hash::FxHashMap;

use super::history::History;
use super::operation::{Effect, NIL, Number, Operation};
use crate::history::stream::{Token, Value};

/// Identifies a string built by puts and appends.
#[derive(Clone, Copy, PartialEq)]
enum TextId {
    /// The number of a string that existed only once.
    Once(Number),
    /// A string that may have existed several times.
    Unclear,
}

/// Returns the operations as register operations, identifying each string by the operation that wrote its last
/// fragment. The synthetic operations (`stand_ins`) come last.
pub(super) fn as_updates(
    operations: &[Operation],
    history: &History,
) -> Result<Vec<Operation>, String> {
    let text = |number: Number| match Value::over(&history.values.all[number as usize]).token() {
        Token::Text(text) => Ok(history.symbols.spelling(text)),
        _ => Err("a put or appended value is not a string".to_owned()),
    };
    let mut pieces: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (id, operation) in operations.iter().enumerate() {
        if let Effect::Write(piece) | Effect::Append(piece) = operation.did {
            pieces.entry(text(piece)?).or_default().push(id);
        }
    }
    for piece in pieces.keys() {
        let mut behind = pieces.range::<str, _>((Bound::Excluded(*piece), Bound::Unbounded));
        let ambiguous = behind
            .next()
            .is_some_and(|(next, _)| next.starts_with(piece));
        if ambiguous || piece.is_empty() {
            return Err(format!("the string {piece:?} may be a prefix of another"));
        }
    }
    let first = history.values.all.len() as Number;
    let number = |id: usize| first + id as Number;
    // Maps each operation to the string that precedes its fragment in some read.
    let mut behind: FxHashMap<usize, TextId> = FxHashMap::default();
    let mut stand_ins: FxHashMap<(Number, &str), Number> = FxHashMap::default();
    let mut done: FxHashMap<Number, TextId> = FxHashMap::from_iter([(NIL, TextId::Once(NIL))]);
    let mut reads: BTreeMap<&str, Number> = BTreeMap::new();
    for operation in operations {
        if let Effect::Read(seen) = operation.did
            && seen != NIL
        {
            reads.insert(text(seen)?, seen);
        }
    }
    // The reads are sorted. If two disagree about what precedes a fragment, the first one wins.
    for (whole, seen) in reads {
        // A string with a suffix that no operation wrote keeps its own number, which has no writer.
        let (mut rest, mut now) = (whole, TextId::Once(NIL));
        while !rest.is_empty() {
            let is_put = |id: &usize| matches!(operations[*id].did, Effect::Write(_));
            let found = pieces
                .range::<str, _>((Bound::Unbounded, Bound::Included(rest)))
                .next_back()
                .filter(|(piece, ids)| {
                    let begins = ids.iter().all(is_put);
                    rest.starts_with(**piece) && !(begins && rest.len() < whole.len())
                });
            let Some((piece, ids)) = found else {
                now = TextId::Once(seen);
                break;
            };
            now = match (&ids[..], now) {
                (&[id], _) => {
                    // Any observed prefix of the fragment is a valid constraint, so one is enough.
                    behind.entry(id).or_insert(now);
                    TextId::Once(number(id))
                }
                // The initial state can recur, and so can a string that follows it.
                (_, TextId::Unclear | TextId::Once(NIL)) => TextId::Unclear,
                (_, TextId::Once(old)) => {
                    let next = number(operations.len() + stand_ins.len());
                    TextId::Once(*stand_ins.entry((old, piece)).or_insert(next))
                }
            };
            rest = &rest[piece.len()..];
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
            Effect::Write(piece) | Effect::Append(piece) if pieces[text(piece)?].len() > 1 => {
                updates.push(left_out(id));
                continue;
            }
            Effect::Write(_) => Effect::Write(number(id)),
            Effect::Append(_) => match behind.get(&id) {
                Some(&TextId::Once(old)) => Effect::Update(old, number(id)),
                Some(TextId::Unclear) | None => Effect::Write(number(id)),
            },
            _ => {
                return Err("the history mixes appends with deletes or compare-and-sets".to_owned());
            }
        };
        updates.push(Operation { did, ..*operation });
    }
    let mut stand_ins: Vec<(Number, Number)> = stand_ins
        .into_iter()
        .map(|((old, _), value)| (value, old))
        .collect();
    stand_ins.sort_unstable();
    updates.extend(stand_ins.into_iter().map(|(value, old)| Operation {
        invoked: 0,
        nth: 0,
        completed: None,
        ok: false,
        did: Effect::Update(old, value),
    }));
    Ok(updates)
}
