//! DUR: acknowledged data can still be read. For an encrypted store, a read error is how a lost key looks.
//!
//! A key is unreadable if no final read of it succeeded, and every serving node kept returning an error. A node
//! counts as serving if it read another key of the same workload and Raft group in the meantime. That rules out an
//! outage of the node, the protocol or the group.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fmt, io};

use elle_rs::history::{Key, Kind, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{
    InvariantVerdict, ObjectEntry, Timeline, Violation, counted, node_position, object_entries,
};

use crate::expectations::Expectations;
use crate::run::{first_few, inconclusive, seconds, violated, workload_of};

/// The classes of the errors that may concern the stored data. All other classes identify a cause such as a timeout, a
/// missing leader, a lock or overload.
const DATA_ERRORS: [&str; 6] = [
    "truncated",
    "unknown",
    "unexpected",
    "refused",
    "wrong-type",
    "no-resource",
];
/// How long the errors must persist.
pub(crate) const PERSISTS_NS: u64 = 5_000_000_000;

/// What a final read asks for. Findings are sorted in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Object {
    List(Key),
    Register(Key),
    /// A key of an object history.
    Other(Key),
    /// All accounts of a bank, which are only read together. The only other object in their history is an unused bank
    /// in the same Raft groups.
    Accounts,
}

impl Object {
    pub fn key(self) -> Option<Key> {
        match self {
            Object::List(key) | Object::Register(key) | Object::Other(key) => Some(key),
            Object::Accounts => None,
        }
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::List(key) => write!(f, "list {key}"),
            Object::Register(key) => write!(f, "register {key}"),
            Object::Other(key) => write!(f, "key {key}"),
            Object::Accounts => f.write_str("the bank"),
        }
    }
}

/// A completed read of the final phase.
#[derive(Clone)]
pub(crate) struct FinalRead {
    /// The index of the invocation.
    pub index: u64,
    pub node: u16,
    pub started_ns: u64,
    pub completed_ns: u64,
    /// The error as `class: text`, or `None` if the read succeeded.
    pub error: Option<String>,
}

impl FinalRead {
    /// Returns the store's message, if the error may concern the stored data.
    pub fn data_error(&self) -> Option<&str> {
        let (class, text) = self.error.as_ref()?.split_once(": ")?;
        DATA_ERRORS.contains(&class).then_some(text)
    }
}

/// The final reads of one history.
#[derive(Default)]
pub(crate) struct FinalReads(BTreeMap<Object, Vec<FinalRead>>);

impl FinalReads {
    pub fn add(&mut self, object: Object, read: FinalRead) {
        self.0.entry(object).or_default().push(read);
    }

    pub fn all(&self) -> impl Iterator<Item = &FinalRead> {
        self.0.values().flatten()
    }

    pub fn of(&self, object: Object) -> &[FinalRead] {
        self.0.get(&object).map_or(&[], Vec::as_slice)
    }

    /// Returns the verdict on objects that have acknowledged writes but no successful final read, if there are any.
    pub fn verdict(
        &self,
        unread: &[Object],
        expectations: &Expectations,
    ) -> Option<InvariantVerdict> {
        if unread.is_empty() {
            return None;
        }
        // A node may return errors for files that a fault damaged, and other nodes may forward their reads to it.
        let findings: Vec<Violation> = unread
            .iter()
            .filter(|_| expectations.damaged_nodes.is_empty())
            .filter_map(|object| self.unreadable(*object, expectations))
            .collect();
        let mut reason = format!("No final read succeeded for {}", first_few(unread));
        let reads = unread.iter().flat_map(|object| self.of(*object));
        let quoted = reads.max_by_key(|read| (read.data_error().is_some(), read.index));
        if let Some(error) = quoted.and_then(|read| read.data_error().or(read.error.as_deref())) {
            reason += &format!(" ({error})");
        }
        Some(if findings.is_empty() {
            inconclusive(Invariant::Dur, reason)
        } else {
            violated(Invariant::Dur, reason, findings)
        })
    }

    fn unreadable(&self, object: Object, expectations: &Expectations) -> Option<Violation> {
        let errors = || {
            self.of(object)
                .iter()
                .filter(|read| read.data_error().is_some())
        };
        let (first, last) = (errors().next()?, errors().next_back()?);
        let lasted_ns = last.completed_ns.saturating_sub(first.completed_ns);
        if lasted_ns < PERSISTS_NS {
            return None;
        }
        let scope = |object: Object| {
            object
                .key()
                .map(|key| (workload_of(key), expectations.key_groups.of(key)))
        };
        let served: Vec<&FinalRead> = self
            .0
            .iter()
            .filter(|(other, _)| object == Object::Accounts || scope(**other) == scope(object))
            .flat_map(|(_, reads)| reads)
            .filter(|read| read.error.is_none() && read.started_ns >= first.completed_ns)
            .collect();
        // Successes at the start alone could precede an outage.
        if !served
            .iter()
            .any(|read| read.started_ns >= first.completed_ns + lasted_ns / 2)
        {
            return None;
        }
        let mut nodes_by_error: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in BTreeSet::from_iter(served.iter().map(|read| read.node)) {
            let mut of_node = errors().filter(|read| read.node == node);
            let (before, after) = (of_node.next()?, of_node.next_back()?);
            served.iter().find(|read| {
                read.node == node
                    && before.completed_ns <= read.started_ns
                    && read.completed_ns <= after.started_ns
            })?;
            nodes_by_error
                .entry(after.data_error()?)
                .or_default()
                .push(words::node(node).to_string());
        }
        let quotes = nodes_by_error
            .iter()
            .map(|(error, nodes)| format!("{} returned `{error}`", nodes.join(", ")));
        Some(Violation {
            anomaly: Anomaly::Unreadable.into(),
            key: object.key(),
            ops: vec![first.index],
            explanation: format!(
                "{object} has acknowledged writes, but can no longer be read: {}. All {} failed over {}, while reads of \
                 other keys succeeded",
                Vec::from_iter(quotes).join("; "),
                counted(self.of(object).len(), "final read"),
                seconds(lasted_ns)
            ),
            time_ns: Some(first.completed_ns),
            ..Violation::default()
        })
    }
}

/// Returns a verdict if the store responded to the final reads of an object history's key with errors, and none succeeded.
pub(crate) fn of_objects(
    path: &Path,
    timeline: &Timeline,
    expectations: &Expectations,
) -> io::Result<Option<InvariantVerdict>> {
    let Some(final_ns) = timeline.final_ns else {
        return Ok(None);
    };
    let (mut reads, mut written, mut open) =
        (FinalReads::default(), BTreeSet::new(), BTreeMap::new());
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind == Kind::Invoke {
            open.insert(entry.process, entry);
            continue;
        }
        let node = entry.node.as_deref().and_then(node_position);
        let (Some(invocation), Some(node)) = (open.remove(&entry.process), node) else {
            continue;
        };
        let read = FinalRead {
            index: invocation.index,
            node,
            started_ns: invocation.time_ns,
            completed_ns: entry.time_ns,
            error: (entry.kind != Kind::Ok).then(|| entry.error.unwrap_or_default()),
        };
        for (object, is_read) in accesses(&invocation) {
            if is_read && read.started_ns >= final_ns {
                reads.add(object, read.clone());
            } else if !is_read && entry.kind == Kind::Ok {
                written.insert(object);
            }
        }
    }
    written.retain(|object| {
        let reads = reads.of(*object);
        reads.iter().all(|read| read.error.is_some())
            && reads.iter().any(|read| read.data_error().is_some())
    });
    Ok(reads.verdict(&Vec::from_iter(written), expectations))
}

/// Returns the objects that an operation accesses, each with whether the access is a read.
fn accesses(entry: &ObjectEntry) -> Vec<(Object, bool)> {
    if entry.function != "txn" {
        let is_read = matches!(&*entry.function, "read" | "contains" | "size" | "receive");
        return vec![(entry.key.map_or(Object::Accounts, Object::Other), is_read)];
    }
    let steps = entry.steps().into_iter();
    Vec::from_iter(steps.map(|(key, is_read, _)| (Object::Other(key), is_read)))
}
