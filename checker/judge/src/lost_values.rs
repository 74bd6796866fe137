//! Finds the counters and registers of an object history that end with an older value than was acknowledged.
//!
//! Their models only report that the history is not linearizable, as they do for a stale read.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_invariants::{Anomaly, ObjectModel};
use keyquake_record::{ObjectEntry, Violation, counted, object_entries};

/// An acknowledged write, with the positions of its invocation and completion.
#[derive(Clone, Copy)]
struct Write {
    value: i64,
    started: u64,
    end: u64,
}

#[derive(Default)]
struct KeyHistory {
    writes: Vec<Write>,
    /// The invocation and the result of each final read.
    reads: Vec<(u64, Option<i64>)>,
}

/// Returns a violation for each key whose final reads all missed its last write.
pub(crate) fn lost_values(
    path: &Path,
    model: ObjectModel,
    final_ns: Option<u64>,
) -> io::Result<Vec<Violation>> {
    let (ObjectModel::Counter | ObjectModel::LongFork | ObjectModel::Rmw, Some(final_ns)) =
        (model, final_ns)
    else {
        return Ok(Vec::new());
    };
    let (mut keys, mut open) = (BTreeMap::<Key, KeyHistory>::new(), HashMap::new());
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind == Kind::Invoke {
            open.insert(entry.process, (entry.index, entry.time_ns));
            continue;
        }
        let is_sound = entry.kind == Kind::Ok && entry.error.is_none();
        let Some((started, started_ns)) = open.remove(&entry.process).filter(|_| is_sound) else {
            continue;
        };
        for (key, is_read, value) in accesses(&entry) {
            let (history, end) = (keys.entry(key).or_default(), entry.index);
            match value {
                _ if is_read && started_ns >= final_ns => history.reads.push((started, value)),
                Some(value) if !is_read && entry.time_ns < final_ns => {
                    history.writes.push(Write {
                        value,
                        started,
                        end,
                    });
                }
                _ => {}
            }
        }
    }
    let is_counter = model == ObjectModel::Counter;
    let lost = keys
        .iter()
        .filter_map(|(key, history)| history.loss(*key, is_counter));
    Ok(lost.collect())
}

/// Returns the key of each step, whether it is a read, and the value after it.
fn accesses(entry: &ObjectEntry) -> Vec<(Key, bool, Option<i64>)> {
    match entry.key {
        Some(key) => vec![(key, entry.function == "read", entry.value().as_i64())],
        None => entry.steps(),
    }
}

impl KeyHistory {
    fn loss(&self, key: Key, is_counter: bool) -> Option<Violation> {
        let last = self.writes.iter().max_by_key(|write| write.started)?;
        let is_older = |value: i64| {
            let mut writes = self.writes.iter();
            is_counter && value < last.value
                || !is_counter
                    && writes.any(|write| write.value == value && write.end < last.started)
        };
        let &(read, found) = self.reads.first()?;
        let is_lost = self
            .reads
            .iter()
            .all(|(_, value)| value.is_none_or(is_older));
        is_lost.then(|| Violation {
            anomaly: Anomaly::Lost.into(),
            key: Some(key),
            ops: vec![last.started, read],
            explanation: format!(
                "key {key} lost the acknowledged value {}: its {} returned only older values, such as {}",
                last.value,
                counted(self.reads.len(), "final read"),
                found.map_or("nil".to_owned(), |value| value.to_string())
            ),
            ..Violation::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lost keys of sequential operations, of which those from the third on are final reads.
    fn lost(model: ObjectModel, operations: &[&str]) -> Vec<Key> {
        let lines = operations.iter().enumerate().flat_map(|(time, fields)| {
            ["invoke", "ok"].map(|kind| {
                format!(r#"{{"process": 0, "time": {time}, "type": "{kind}", {fields}}}"#)
            })
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, Vec::from_iter(lines).join("\n") + "\n").unwrap();
        let found = lost_values(file.path(), model, Some(2)).unwrap();
        found.iter().filter_map(|one| one.key).collect()
    }

    #[test]
    fn a_value_is_lost_only_if_no_final_read_has_it() {
        let [five, six] =
            [5, 6].map(|count| format!(r#""f": "add-and-get", "key": 1, "value": {count}"#));
        let [old, new] = [5, 6].map(|count| format!(r#""f": "read", "key": 1, "value": {count}"#));
        assert_eq!(lost(ObjectModel::Counter, &[&five, &six, &old, &old]), [1]);
        assert!(lost(ObjectModel::Counter, &[&five, &six, &old, &new]).is_empty());

        let write = |value| {
            format!(
                r#""f": "txn", "value": [["w", 1, {value}], ["w", 2, {value}], ["w", 3, {value}]]"#
            )
        };
        let read = r#""f": "txn", "value": [["r", 1, null], ["r", 2, 7], ["r", 3, 8]]"#;
        assert_eq!(
            lost(ObjectModel::Rmw, &[&write(7), &write(8), read]),
            [1, 2]
        );
    }
}
