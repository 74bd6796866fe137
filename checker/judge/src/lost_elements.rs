//! Finds elements that were added and never removed, but are missing from a node at the end of the run.
//!
//! The set model only reports that the history is not linearizable. If a workload only adds and reads elements, the
//! last read on each node shows which elements that node has lost.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_invariants::Anomaly;
use keyquake_record::{ObjectEntry, Violation, counted, object_entries};
use serde_json::Value;

/// An acknowledged addition, with the positions of its invocation and completion.
struct Addition {
    key: Key,
    element: u64,
    started: u64,
    end: u64,
}

/// The last read of a set on one node.
struct LastRead {
    started: u64,
    elements: BTreeSet<u64>,
}

/// Returns a violation for each node that is missing elements. Returns no violations if the history has operations other
/// than `add` and `read`.
pub(crate) fn lost_elements(path: &Path) -> io::Result<Vec<Violation>> {
    let mut open: HashMap<u32, (ObjectEntry, Value)> = HashMap::new();
    let mut additions = Vec::new();
    let mut reads: BTreeMap<String, BTreeMap<Key, LastRead>> = BTreeMap::new();
    for entry in object_entries(path)? {
        let entry = entry?;
        if !matches!(&*entry.function, "add" | "read") {
            return Ok(Vec::new());
        }
        if entry.kind == Kind::Invoke {
            let value = entry.value();
            open.insert(entry.process, (entry, value));
            continue;
        }
        let Some((invocation, argument)) = open.remove(&entry.process) else {
            continue;
        };
        let (Some(key), Some(node), Kind::Ok) = (invocation.key, invocation.node, entry.kind)
        else {
            continue;
        };
        if let Some(element) = argument.as_u64() {
            additions.push(Addition {
                key,
                element,
                started: invocation.index,
                end: entry.index,
            });
        } else if let Value::Array(elements) = entry.value() {
            let last = reads.entry(node).or_default().entry(key);
            let last = last.or_insert(LastRead {
                started: invocation.index,
                elements: BTreeSet::new(),
            });
            if last.started <= invocation.index {
                last.started = invocation.index;
                last.elements = elements.iter().filter_map(Value::as_u64).collect();
            }
        }
    }
    let findings = reads.iter().filter_map(|(node, reads)| {
        let lost = additions.iter().filter_map(|added| {
            let last = reads.get(&added.key)?;
            let is_lost = last.started > added.end && !last.elements.contains(&added.element);
            is_lost.then_some((added, last))
        });
        violation(node, &lost.collect::<Vec<_>>())
    });
    Ok(findings.collect())
}

fn violation(node: &str, lost: &[(&Addition, &LastRead)]) -> Option<Violation> {
    let (added, read) = lost.first()?;
    let Addition { key, element, .. } = added;
    Some(Violation {
        anomaly: Anomaly::LostElement.into(),
        key: Some(*key),
        ops: vec![added.started, read.started],
        explanation: format!(
            "{node} lost {}, starting with element {element} of set {key}. It was added before the last \
             read on {node}",
            counted(lost.len(), "element"),
        ),
        places: Some(lost.len() as u64),
        ..Violation::default()
    })
}
