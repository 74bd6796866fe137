//! An exact checker for registers with unique writes. It runs in O(n log n) time regardless of concurrency.
//!
//! The values force some operations to be adjacent (`blocks`), and real time determines whether the resulting blocks
//! can be ordered (`zones`). Failed compare-and-sets are then inserted into that order (`refused`, `repair`). If they
//! don't fit, or if a read returned a value that was written twice, the general search takes over.

mod appends;
mod blocks;
mod explain;
mod refused;
mod register;
mod repair;
mod window;
mod zones;

use super::describe::Describe;
use super::model::NEVER;
use super::ops::{Op, OpKind};
use super::part::Part;
use super::values::{NIL, ValueId, Values};
use crate::Finding;
use crate::certificate::Proof;
use blocks::{Cause, Id, NONE};
pub(super) use explain::unexplained;
use register::{Effect, Operation};

/// The result of the value-based check of one part of a history.
pub(super) enum Decision {
    Order(Vec<u32>),
    /// The part is not linearizable, with the finding and its proof.
    Broken(Finding, Proof),
    /// The values are not enough to decide, for the given reason.
    Nothing(String),
}

/// Checks a part that consists of reads, writes, updates and appends.
pub(super) fn decide(
    part: &Part,
    initial: ValueId,
    values: &Values,
    describe: &Describe<'_>,
) -> Decision {
    let appends = part
        .entries
        .iter()
        .any(|entry| entry.op.verb == OpKind::Append);
    let register = match appends {
        true if initial == NIL => appended(part, describe),
        true => None,
        false => as_register(part, initial, values).map(|register| (register, true)),
    };
    let Some((register, is_all)) = register else {
        return Decision::Nothing(
            "the history has deletes, ambiguous appends, or writes of the initial value".to_owned(),
        );
    };
    match order(&register) {
        Ok(_) if !is_all => Decision::Nothing(
            "a string was put or appended more than once, or reads disagree about the text that precedes it"
                .to_owned(),
        ),
        Ok(order) => match refused::place(&register, order) {
            Some(order) => Decision::Order(order),
            None => Decision::Nothing(
                "a failed compare-and-set does not fit into the order derived from the values"
                    .to_owned(),
            ),
        },
        Err(Cause::Ambiguous { value }) => Decision::Nothing(format!(
            "value {} was read and has more than one writer",
            explain::value(describe, value)
        )),
        Err(cause) if !names_only(&cause, part.entries.len()) => {
            Decision::Nothing("a string was put or appended more than once".to_owned())
        }
        Err(cause) => Decision::Broken(
            explain::finding(describe, &cause),
            explain::proof(part, &cause),
        ),
    }
}

/// Returns a linearization of all operations except failed compare-and-sets.
fn order(register: &[Operation]) -> Result<Vec<Id>, Cause> {
    let clusters = blocks::clusters(register)?;
    let blocks = blocks::blocks(register, &clusters.clusters)?;
    let blocks = zones::order(register, &clusters, blocks)?;
    Ok(zones::witness(register, &clusters, &blocks))
}

/// Translates a part with appends to register operations. Also returns whether the translation captures everything that
/// the reads reveal.
fn appended(part: &Part, describe: &Describe<'_>) -> Option<(Vec<Operation>, bool)> {
    let effects = appends::effects(part, describe.operations)?;
    let operations = (0..).zip(part.entries.iter().zip(effects.each)).map(
        |(id, (entry, effect))| match effect {
            Some(effect) => Operation {
                start: entry.start,
                finish: entry.finish,
                effect,
            },
            // The translation omits ambiguous puts and appends. Represent each as an indeterminate write of a value
            // that is never read.
            None => Operation {
                start: entry.start,
                finish: NEVER,
                effect: Effect::Write {
                    value: appends::value(id),
                },
            },
        },
    );
    let first = part.entries.first().map_or(NEVER, |entry| entry.start);
    let others = effects.others.into_iter().map(|effect| Operation {
        start: first,
        finish: NEVER,
        effect,
    });
    Some((operations.chain(others).collect(), effects.is_all))
}

/// Returns whether a cause involves only operations from the history, and none of the synthetic ones added by
/// `appended`.
fn names_only(cause: &Cause, operations: usize) -> bool {
    let is_known = |&id: &Id| id == NONE || (id as usize) < operations;
    explain::pattern(cause).1.iter().all(is_known)
}

/// Translates a part to operations on a register whose initial value is `nil`.
fn as_register(part: &Part, initial: ValueId, values: &Values) -> Option<Vec<Operation>> {
    // Porcupine reads a missing key as an empty string.
    let is_empty =
        |value: ValueId| value == initial || (initial == NIL && values.is_empty_text(value));
    let seen = |value: ValueId| (!is_empty(value)).then_some(u64::from(value));
    let effect = |op: Op| match op.verb {
        OpKind::Read => Some(Effect::Read { value: seen(op.a) }),
        OpKind::Write => seen(op.a).map(|value| Effect::Write { value }),
        OpKind::Update => seen(op.b).map(|value| Effect::Update {
            old: seen(op.a),
            value,
        }),
        OpKind::Refused => seen(op.a).map(|expected| Effect::Refused { expected }),
        _ => None,
    };
    let operations = part.entries.iter().map(|entry| {
        Some(Operation {
            start: entry.start,
            finish: entry.finish,
            effect: effect(entry.op)?,
        })
    });
    operations.collect()
}
