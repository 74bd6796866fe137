//! Elements that a collection holds several times, though a client added each of them once.
//!
//! The model of a set knows nothing of it: to it, a length that counts such an element is another set. So the
//! lengths of these collections are left out, and what is broken without them is told beside it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use keyquake_invariants::Anomaly;
use keyquake_record::legacy;
use serde_json::Value;

use crate::finding::Finding;

/// The class of a client's note on such a response, followed by the element: `duplicate-elements 5: …`.
const ANOMALY: Anomaly = Anomaly::DuplicateElements;

/// The findings on answers in which an element is there several times: one for each element.
#[derive(Default)]
pub(crate) struct Duplicates {
    found: BTreeMap<(Option<u64>, String), Finding>,
}

impl Duplicates {
    /// Takes a client's note on the answer to an operation; `false` if it is about something else.
    pub fn take(&mut self, key: Option<u64>, note: &str, operation: u64) -> bool {
        let tagged = note.split_once(": ").and_then(|(class, what)| {
            let element = class.strip_prefix(ANOMALY.as_str())?.strip_prefix(' ')?;
            Some((element, what))
        });
        let Some((element, what)) = tagged.or_else(|| legacy::duplicate_element(note)) else {
            return false;
        };
        let new = || Finding {
            anomaly: ANOMALY.into(),
            key,
            ops: vec![operation],
            explanation: what.to_owned(),
            ..Finding::default()
        };
        self.found
            .entry((key, element.to_owned()))
            .or_insert_with(new);
        true
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub fn into_findings(self) -> impl Iterator<Item = Finding> {
        self.found.into_values()
    }

    /// The history with the lengths of these collections as questions that were never answered.
    pub fn without_lengths(&self, history: &Path) -> io::Result<Vec<u8>> {
        let keys: BTreeSet<Option<u64>> = self.found.keys().map(|(key, _)| *key).collect();
        let is_length =
            |value: &Value| value["f"] == "size" && keys.contains(&value["key"].as_u64());
        unanswered(history, is_length)
    }
}

/// A history of objects with these operations as questions that were never answered.
pub(crate) fn unanswered(
    history: &Path,
    is_left_out: impl Fn(&Value) -> bool,
) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for line in BufReader::new(File::open(history)?).lines() {
        let line = line?;
        // A last line that was cut off stays so.
        match serde_json::from_str::<Value>(&line) {
            Ok(mut value) if value["type"] == "ok" && is_left_out(&value) => {
                value["type"] = "fail".into();
                lines.extend(value.to_string().into_bytes());
            }
            _ => lines.extend(line.into_bytes()),
        }
        lines.push(b'\n');
    }
    Ok(lines)
}
