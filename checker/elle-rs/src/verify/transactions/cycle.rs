//! Verifies each edge of a cycle, and that the level forbids the cycle.

use std::collections::HashMap;

use super::history::{Access, History, Step, Transaction};
use crate::certificate::Hop;
use crate::levels::Level;

/// Checks that the cycle proves a violation of the level.
pub(super) fn refute(history: &History, level: Level, cycle: &[Hop]) -> Result<String, String> {
    if cycle.len() < 2 {
        return Err("a cycle needs at least two edges".to_owned());
    }
    for (at, hop) in cycle.iter().enumerate() {
        let next = &cycle[(at + 1) % cycle.len()];
        if hop.after != next.before {
            return Err(format!(
                "edge {at} of the cycle does not end at the transaction where the next edge starts"
            ));
        }
        holds(history, level, hop).map_err(|reason| {
            format!(
                "transaction {} does not precede transaction {}: {reason}",
                hop.before, hop.after
            )
        })?;
    }
    forbidden(level, cycle)?;
    Ok(format!(
        "all {} edges of the cycle match the history",
        cycle.len()
    ))
}

fn forbidden(level: Level, cycle: &[Hop]) -> Result<(), String> {
    let name = level.name();
    let session = name.starts_with("strong-session-");
    let strict = name == "strict-serializable" || (name.starts_with("strong-") && !session);
    let by = |what: &str| {
        cycle
            .iter()
            .any(|hop| hop.kind == what || hop.rule.as_deref() == Some(what))
    };
    if (by("realtime") && !strict) || (by("process") && !strict && !session) {
        return Err(format!(
            "{name} does not enforce the process or real-time order that the cycle uses"
        ));
    }
    let missed = |at: usize| cycle[at % cycle.len()].kind == "rw";
    let allowed = if name.ends_with("read-uncommitted") {
        cycle.iter().any(|hop| hop.kind == "rw" || hop.kind == "wr")
    } else if name.ends_with("read-committed") {
        (0..cycle.len()).any(missed)
    } else if name.ends_with("snapshot-isolation") {
        (0..cycle.len()).any(|at| missed(at) && missed(at + 1))
    } else {
        false
    };
    if allowed {
        return Err(format!("{name} allows this cycle"));
    }
    Ok(())
}

fn took_effect(history: &History, transaction: &Transaction) -> bool {
    transaction.is_ok()
        || (!transaction.failed
            && history.transactions.iter().any(|reader| {
                reader.steps.iter().any(|step| {
                    let saw = |value: i64| transaction.wrote(step.key, value);
                    match &step.did {
                        Access::List(list) => list.iter().any(|&value| saw(value)),
                        Access::Value(Some(value)) => saw(*value),
                        _ => false,
                    }
                })
            }))
}

fn holds(history: &History, level: Level, hop: &Hop) -> Result<(), String> {
    let (before, after) = (history.at(hop.before)?, history.at(hop.after)?);
    if !took_effect(history, before) || !took_effect(history, after) {
        return Err("one of the transactions did not take effect".to_owned());
    }
    match hop.kind.as_str() {
        "process" => {
            let in_order = before.process == after.process && before.invoked < after.invoked;
            in_order
                .then_some(())
                .ok_or("the transactions are not in process order".to_owned())
        }
        "realtime" => {
            let complete = before
                .completed
                .is_some_and(|completed| completed < after.invoked);
            complete
                .then_some(())
                .ok_or("the transactions overlap".to_owned())
        }
        "wr" | "ww" | "rw" => {
            let key = hop
                .key
                .ok_or("the dependency edge does not specify a key")?;
            data(history, level, hop, key, before, after)
        }
        other => Err(format!("unknown edge kind {other:?}")),
    }
}

/// Returns whether any of a transaction's reads of a key satisfies a condition. All reads are considered, because some
/// levels allow the reads of one transaction to differ.
fn some_read(transaction: &Transaction, key: i64, is_such: impl Fn(&Access) -> bool) -> bool {
    let mut steps = transaction.steps.iter().filter(|step| step.key == key);
    steps.any(|step| is_such(&step.did))
}

fn reads_register(transaction: &Transaction, key: i64, value: Option<i64>) -> bool {
    some_read(
        transaction,
        key,
        |did| matches!(did, Access::Value(read) if *read == value),
    )
}

/// Returns whether a transaction read `value` and then wrote `next` to the key.
fn overwrites(transaction: &Transaction, key: i64, value: i64, next: i64) -> bool {
    let on_key = |step: &&Step| step.key == key;
    let mut steps = transaction.steps.iter().filter(on_key);
    steps.any(|step| matches!(step.did, Access::Value(Some(read)) if read == value))
        && steps.any(|step| matches!(step.did, Access::Write(written) if written == next))
}

fn data(
    history: &History,
    level: Level,
    hop: &Hop,
    key: i64,
    before: &Transaction,
    after: &Transaction,
) -> Result<(), String> {
    if hop.kind == "wr" {
        let value = hop
            .value
            .ok_or("the dependency edge does not specify a value")?;
        let read = some_read(after, key, |did| match did {
            Access::List(list) => list.contains(&value),
            Access::Value(read) => *read == Some(value),
            Access::Write(_) | Access::Unknown => false,
        });
        let shown = before.wrote(key, value) && read && only_writer(history, key, value);
        return shown.then_some(()).ok_or(
            "the second transaction did not read a value that only the first one wrote".to_owned(),
        );
    }
    let next = hop.next.ok_or(
        "the dependency edge does not specify the value that the second transaction wrote",
    )?;
    if !after.wrote(key, next) || !only_writer(history, key, next) {
        return Err(format!(
            "the second transaction is not the only writer of {next}"
        ));
    }
    if hop.kind == "ww" {
        let value = hop
            .value
            .ok_or("the dependency edge does not specify a value")?;
        if !before.wrote(key, value) || !only_writer(history, key, value) {
            return Err(format!(
                "the first transaction is not the only writer of {value}"
            ));
        }
    }
    if history.lists {
        let shown = match hop.kind.as_str() {
            "rw" => some_read(
                before,
                key,
                |did| matches!(did, Access::List(list) if !list.contains(&next)),
            ),
            _ => reads_of(history, key).any(|list| {
                let at = list.iter().position(|&read| Some(read) == hop.value);
                at.is_some_and(|at| !list[..at].contains(&next))
            }),
        };
        return shown
            .then_some(())
            .ok_or("no read of the list proves this order".to_owned());
    }
    if hop.kind == "rw" && !reads_register(before, key, hop.value) {
        return Err(
            "the first transaction did not read the value that the edge specifies".to_owned(),
        );
    }
    let later = match (hop.value, hop.rule.as_deref()) {
        (None, _) => true,
        (Some(value), Some("growing")) => history.growing && value < next,
        (Some(value), Some("writes-follow-reads")) => overwrites(after, key, value, next),
        (Some(value), Some(rule)) => by_others(history, level, rule, key, value, next),
        _ => false,
    };
    later.then_some(()).ok_or(
        "the history does not prove that the edge's two values were written in this order"
            .to_owned(),
    )
}

fn reads_of(history: &History, key: i64) -> impl Iterator<Item = &[i64]> {
    let steps = history.transactions.iter().flat_map(|t| &t.steps);
    steps
        .filter(move |step| step.key == key)
        .filter_map(|step| match &step.did {
            Access::List(list) => Some(&list[..]),
            _ => None,
        })
}

fn only_writer(history: &History, key: i64, value: i64) -> bool {
    let writers = history
        .transactions
        .iter()
        .filter(|t| !t.failed && t.wrote(key, value));
    writers.count() == 1
}

/// Returns whether the transactions that read or wrote the two values prove that `next` is later than `value`.
fn by_others(history: &History, level: Level, rule: &str, key: i64, value: i64, next: i64) -> bool {
    let all = || history.transactions.iter().filter(|t| !t.failed);
    let has_observed =
        |t: &Transaction, value: i64| t.wrote(key, value) || reads_register(t, key, Some(value));
    if rule == "atomic-visibility" {
        let Some(writer) = all().find(|t| t.wrote(key, value)) else {
            return false;
        };
        return all()
            .filter(|t| t.is_ok() && has_observed(t, next))
            .any(|witness| {
                witness.steps.iter().any(|step| match step.did {
                    Access::Value(Some(read)) => {
                        reads_register(witness, step.key, Some(read))
                            && writer.wrote(step.key, read)
                            && witness.invoked != writer.invoked
                    }
                    _ => false,
                })
            });
    }
    let name = level.name();
    let known = name.ends_with("serializable") || name.ends_with("snapshot-isolation");
    // For each process, the earliest completion of a transaction that wrote or read `value`. The entry for `None` is
    // the earliest across all processes.
    let mut ends: HashMap<Option<i64>, u64> = HashMap::new();
    for transaction in all().filter(|t| has_observed(t, value)) {
        let Some(end) = transaction.completed else {
            continue;
        };
        for process in [None, Some(transaction.process)] {
            let first = ends.entry(process).or_insert(end);
            *first = end.min(*first);
        }
    }
    let shows = |t: &Transaction| {
        let process = match rule {
            "realtime" => None,
            "process" => Some(t.process),
            _ => return false,
        };
        ends.get(&process).is_some_and(|&end| end < t.invoked)
    };
    known && all().filter(|t| has_observed(t, next)).any(shows)
}
