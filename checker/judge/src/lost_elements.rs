//! Elements that were added for good, and that a node lacks at the end.
//!
//! The model of sets only says that no order explains the answers. Where elements are added and read, and nothing
//! else, the last read through each node tells which nodes have lost what.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_invariants::Anomaly;
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

use crate::finding::Finding;
use crate::run::count;

/// An acknowledged addition, by the positions of its invocation and its answer.
struct Addition {
    key: Key,
    element: u64,
    begun: u64,
    ended: u64,
}

/// The last read of a set through one node.
struct LastRead {
    begun: u64,
    elements: BTreeSet<u64>,
}

/// A finding for each node that lacks elements. There is none if the history has other operations than `add` and
/// `read`.
pub(crate) fn lost_elements(path: &Path) -> io::Result<Vec<Finding>> {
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
        let Some((asked, argument)) = open.remove(&entry.process) else {
            continue;
        };
        let (Some(key), Some(node), Kind::Ok) = (asked.key, asked.node, entry.kind) else {
            continue;
        };
        if let Some(element) = argument.as_u64() {
            additions.push(Addition {
                key,
                element,
                begun: asked.index,
                ended: entry.index,
            });
        } else if let Value::Array(elements) = entry.value() {
            let last = reads.entry(node).or_default().entry(key);
            let last = last.or_insert(LastRead {
                begun: asked.index,
                elements: BTreeSet::new(),
            });
            if last.begun <= asked.index {
                last.begun = asked.index;
                last.elements = elements.iter().filter_map(Value::as_u64).collect();
            }
        }
    }
    let findings = reads.iter().filter_map(|(node, reads)| {
        let lost = additions.iter().filter_map(|added| {
            let last = reads.get(&added.key)?;
            let is_lost = last.begun > added.ended && !last.elements.contains(&added.element);
            is_lost.then_some((added, last))
        });
        finding(node, &lost.collect::<Vec<_>>())
    });
    Ok(findings.collect())
}

fn finding(node: &str, lost: &[(&Addition, &LastRead)]) -> Option<Finding> {
    let (added, read) = lost.first()?;
    let Addition { key, element, .. } = added;
    Some(Finding {
        anomaly: Anomaly::LostElement.into(),
        key: Some(*key),
        ops: vec![added.begun, read.begun],
        explanation: format!(
            "{node} has lost {}, the first one {element} of set {key}: its addition (line {}) had completed before \
             the last read through {node} (line {})",
            count(lost.len(), "element"),
            added.begun + 1,
            read.begun + 1,
        ),
        places: Some(lost.len() as u64),
        ..Finding::default()
    })
}
