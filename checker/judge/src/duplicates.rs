//! Finds elements that occur several times in a collection even though each was added only once.
//!
//! The set model does not allow duplicates, so a size query that counts a duplicate would be reported as a second
//! violation. The history is therefore checked again without the size queries on these collections, and any remaining
//! violations are reported too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use keyquake_invariants::Anomaly;
use keyquake_record::{ObjectEntry, Violation, upgrade};
use serde_json::Value;

/// The prefix of the note that a client attaches to a response with duplicates. The element follows it:
/// `duplicate-elements 5: …`.
const ANOMALY: Anomaly = Anomaly::DuplicateElements;

/// The violations for responses with duplicate elements, one per element.
#[derive(Default)]
pub(crate) struct Duplicates {
    found: BTreeMap<(Option<u64>, String), Violation>,
}

impl Duplicates {
    /// Records a violation if a client's note on a response reports a duplicate. Returns whether the note reports one.
    pub fn take(&mut self, key: Option<u64>, note: &str, operation: u64) -> bool {
        let Some((element, what)) = parse_note(note) else {
            return false;
        };
        let new = || Violation {
            anomaly: ANOMALY.into(),
            key,
            ops: vec![operation],
            explanation: what.to_owned(),
            ..Violation::default()
        };
        self.found
            .entry((key, element.to_owned()))
            .or_insert_with(new);
        true
    }

    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub fn into_findings(self) -> impl Iterator<Item = Violation> {
        self.found.into_values()
    }

    /// Returns a copy of the history in which size queries on collections with duplicates are marked as failed.
    pub fn without_lengths(&self, history: &Path) -> io::Result<Vec<u8>> {
        let keys: BTreeSet<Option<u64>> = self.found.keys().map(|(key, _)| *key).collect();
        let is_length =
            |value: &Value| value["f"] == "size" && keys.contains(&value["key"].as_u64());
        discard_responses(history, is_length)
    }
}

/// Splits a note about a duplicate into the element and the description.
fn parse_note(note: &str) -> Option<(&str, &str)> {
    let tagged = note.split_once(": ").and_then(|(class, what)| {
        let element = class.strip_prefix(ANOMALY.as_str())?.strip_prefix(' ')?;
        Some((element, what))
    });
    tagged.or_else(|| upgrade::duplicate_element(note))
}

/// Returns the element that a response contained several times. The history lists each element only once.
pub fn duplicate_element(response: &ObjectEntry) -> Option<u64> {
    let (element, _) = parse_note(response.error.as_ref()?)?;
    element.parse().ok()
}

/// Returns an object history in which the selected operations are marked as failed, so that checkers ignore their
/// responses.
pub(crate) fn discard_responses(
    history: &Path,
    is_excluded: impl Fn(&Value) -> bool,
) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for line in BufReader::new(File::open(history)?).lines() {
        let line = line?;
        // A truncated last line is copied unchanged.
        match serde_json::from_str::<Value>(&line) {
            Ok(mut value) if value["type"] == "ok" && is_excluded(&value) => {
                value["type"] = "fail".into();
                lines.extend(value.to_string().into_bytes());
            }
            _ => lines.extend(line.into_bytes()),
        }
        lines.push(b'\n');
    }
    Ok(lines)
}
