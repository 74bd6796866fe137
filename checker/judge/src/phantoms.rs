//! Separates the elements that a set contains although no operation added them.
//!
//! The set model reports one violation per set, so such a phantom and a stale response would hide each other. A
//! linearizable set stays linearizable when elements are omitted, so the phantoms and the other elements can be checked
//! separately.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::Key;
use keyquake_invariants::Anomaly;
use keyquake_record::Violation;
use serde_json::Value;

/// A line of a set's history.
struct Line {
    entry: Value,
    key: Option<Key>,
    /// The argument of the operation.
    element: Option<u64>,
}

/// Returns histories of the sets that have phantoms, or nothing if no set does. Each kind of phantom gets one, and
/// the last has all other elements. Line numbers are preserved.
pub(crate) fn split(history: &[u8]) -> Vec<Vec<u8>> {
    let lines = parse(history);
    // For each element, the number of additions that may have taken effect.
    let mut additions = BTreeMap::<_, i64>::new();
    let (mut observed, mut repeated) = (BTreeSet::new(), BTreeSet::new());
    for Line {
        entry,
        key,
        element,
    } in &lines
    {
        let own = (*key, *element);
        match (entry["f"].as_str(), entry["type"].as_str(), &entry["value"]) {
            (Some("add"), Some("invoke"), _) => *additions.entry(own).or_default() += 1,
            (Some("add"), Some("fail"), _) => *additions.entry(own).or_default() -= 1,
            (Some("add"), Some("ok"), Value::Bool(false)) => {
                *additions.entry(own).or_default() -= 1;
                observed.insert(own);
                repeated.insert(own);
            }
            (Some("contains"), Some("ok"), Value::Bool(true)) => {
                observed.insert(own);
            }
            (Some("read"), Some("ok"), Value::Array(elements)) => {
                observed.extend(elements.iter().map(|one| (*key, one.as_u64())))
            }
            _ => {}
        }
    }
    let phantoms: BTreeSet<_> = observed
        .into_iter()
        .filter(|one| additions.get(one).is_none_or(|count| *count == 0))
        .collect();
    if phantoms.is_empty() {
        return Vec::new();
    }
    let sets = BTreeSet::from_iter(phantoms.iter().map(|(key, _)| *key));
    // An addition that finds its own element was applied twice. That is a different defect.
    let unwritten = &phantoms - &repeated;
    vec![
        project(&lines, &sets, &["add"], |key, element| {
            phantoms.contains(&(key, element))
        }),
        project(&lines, &sets, &["read", "contains"], |key, element| {
            unwritten.contains(&(key, element))
        }),
        project(
            &lines,
            &sets,
            &["read", "contains", "add", "remove"],
            |key, element| !phantoms.contains(&(key, element)),
        ),
    ]
}

/// Renames the violations in which an addition found its own element, although no other operation added it.
pub(crate) fn name_duplicate_writes(history: &[u8], findings: &mut [Violation]) {
    let additions: BTreeSet<u64> = (0..)
        .zip(parse(history))
        .filter(|(_, line)| line.entry["f"] == "add")
        .map(|(position, line)| line.entry["index"].as_u64().unwrap_or(position))
        .collect();
    for violation in findings {
        if violation.anomaly == Anomaly::ThinAir
            && matches!(violation.ops[..], [op] if additions.contains(&op))
        {
            violation.anomaly = Anomaly::DuplicateWrite.into();
        }
    }
}

fn parse(history: &[u8]) -> Vec<Line> {
    let mut open = BTreeMap::new();
    history
        .split(|byte| *byte == b'\n')
        // Only the last line can be truncated.
        .map_while(|line| serde_json::from_slice(line).ok().filter(Value::is_object))
        .map(|entry: Value| {
            let process = entry["process"].as_u64();
            if entry["type"] == "invoke" {
                open.insert(process, (entry["key"].as_u64(), entry["value"].as_u64()));
            }
            let (key, element) = open.get(&process).copied().unwrap_or_default();
            Line {
                entry,
                key,
                element,
            }
        })
        .collect()
}

/// Keeps the given sets, functions and elements, and marks all other operations as failed.
fn project(
    lines: &[Line],
    sets: &BTreeSet<Option<Key>>,
    functions: &[&str],
    is_kept: impl Fn(Option<Key>, Option<u64>) -> bool,
) -> Vec<u8> {
    let mut history = Vec::new();
    for line in lines {
        let mut entry = line.entry.clone();
        let is_selected = sets.contains(&line.key)
            && functions.iter().any(|name| entry["f"] == *name)
            && (entry["f"] == "read" || is_kept(line.key, line.element));
        if !is_selected && entry["type"] != "invoke" {
            entry["type"] = "fail".into();
        } else if let Some(Value::Array(elements)) = entry.get_mut("value") {
            elements.retain(|one| is_kept(line.key, one.as_u64()));
        }
        history.extend(entry.to_string().bytes().chain(*b"\n"));
    }
    history
}
