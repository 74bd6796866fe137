//! Pairs the invocations and completions of both history formats.

use elle_rs::history::{Action, Event, Key, Kind, Step};
use rustc_hash::FxHashMap;

use crate::node::node_position;
use crate::object_entry::ObjectEntry;

/// The error class that clients report when a response does not match its request. Histories store errors as `class:
/// text`.
pub const MALFORMED_RESPONSE_CLASS: &str = "malformed";

/// The error class of a read that fails because the client's watcher missed changes that were compacted.
pub const COMPACTED_CLASS: &str = "compacted";

/// The error class of a command that the store does not implement.
pub const UNSUPPORTED_CLASS: &str = "unsupported";

/// The classes of a store's errors that no election, conflict, overload or configured size limit explains.
pub const REJECTION_CLASSES: [&str; 7] = [
    "exec-abort",
    "invalid-request",
    "overflow",
    "unexpected",
    "unknown",
    UNSUPPORTED_CLASS,
    "wrong-type",
];

/// The size of each workload's key range. The workload at index `p` of a plan starts at key `p * KEYS_PER_WORKLOAD`,
/// so workloads never share keys.
pub const KEYS_PER_WORKLOAD: Key = 10_000_000;

/// An operation of either history format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedOperation {
    /// The index of the invocation in its history.
    pub index: u64,
    pub invoked_ns: u64,
    /// The time of the completion, or `None` if the operation never completed.
    pub completed_ns: Option<u64>,
    /// The outcome, or [`Kind::Invoke`] if the operation never completed.
    pub outcome: Kind,
    /// The index of the node that received the request.
    pub node: Option<u16>,
    /// Whether the operation may write.
    pub changes: bool,
    /// The keys that the operation accesses. Empty for an operation of an object history.
    pub keys: Vec<Key>,
    /// The keys that the operation changes if it succeeds.
    pub written: Vec<Key>,
    /// The error class and message.
    pub error: Option<String>,
}

impl RecordedOperation {
    /// Returns the time of the operation's last event.
    pub fn last_ns(&self) -> u64 {
        self.completed_ns.unwrap_or(self.invoked_ns)
    }
}

/// The pending operation of each process.
pub(crate) struct OpenOperations<F> {
    open: FxHashMap<u32, RecordedOperation>,
    visit: F,
}

impl<F: FnMut(RecordedOperation)> OpenOperations<F> {
    pub fn new(visit: F) -> Self {
        let open = FxHashMap::default();
        Self { open, visit }
    }

    pub fn event(&mut self, event: &Event) {
        match event {
            Event::Op(op) if op.kind == Kind::Invoke => {
                let changes = changes(&op.action);
                let operation = self.invoke(op.process, op.index, op.time_ns, op.node, changes);
                (operation.keys, operation.written) = (keys(&op.action), written(&op.action));
            }
            Event::Op(op) => self.complete(op.process, op.kind, op.time_ns, op.error.clone()),
            _ => {}
        }
    }

    pub fn entry(&mut self, entry: ObjectEntry) {
        if entry.kind == Kind::Invoke {
            let node = entry.node.as_deref().and_then(node_position);
            let changes = changes_object(&entry);
            self.invoke(entry.process, entry.index, entry.time_ns, node, changes);
        } else {
            self.complete(entry.process, entry.kind, entry.time_ns, entry.error);
        }
    }

    fn invoke(
        &mut self,
        process: u32,
        index: u64,
        time_ns: u64,
        node: Option<u16>,
        changes: bool,
    ) -> &mut RecordedOperation {
        let operation = RecordedOperation {
            index,
            invoked_ns: time_ns,
            completed_ns: None,
            outcome: Kind::Invoke,
            node,
            changes,
            keys: Vec::new(),
            written: Vec::new(),
            error: None,
        };
        if let Some(incomplete) = self.open.remove(&process) {
            (self.visit)(incomplete);
        }
        self.open.entry(process).or_insert(operation)
    }

    fn complete(&mut self, process: u32, outcome: Kind, time_ns: u64, error: Option<String>) {
        if let Some(invoked) = self.open.remove(&process) {
            (self.visit)(RecordedOperation {
                completed_ns: Some(time_ns),
                outcome,
                error,
                ..invoked
            });
        }
    }

    pub fn finish(self) {
        self.open.into_values().for_each(self.visit);
    }
}

/// Returns whether an action may write.
pub fn changes(action: &Action) -> bool {
    match action {
        Action::Read { .. } => false,
        Action::Write { .. } | Action::Swap { .. } | Action::Cas { .. } => true,
        Action::Txn { steps } => steps.iter().any(|step| matches!(step, Step::Append { .. })),
    }
}

fn keys(action: &Action) -> Vec<Key> {
    let key = |(Step::Append { key, .. } | Step::Read { key, .. }): &Step| *key;
    match action {
        Action::Txn { steps } => steps.iter().map(key).collect(),
        single => Vec::from_iter(single.key()),
    }
}

fn written(action: &Action) -> Vec<Key> {
    let appended = |step: &Step| match step {
        Step::Append { key, .. } => Some(*key),
        Step::Read { .. } => None,
    };
    match action {
        Action::Txn { steps } => steps.iter().filter_map(appended).collect(),
        Action::Write { .. } | Action::Swap { .. } => keys(action),
        // A compare-and-set can complete without a change.
        Action::Read { .. } | Action::Cas { .. } => Vec::new(),
    }
}

fn changes_object(entry: &ObjectEntry) -> bool {
    match &*entry.function {
        "read" | "contains" | "size" => entry.lifetime_ms.is_some(),
        // [["r", 1, null], ["w", 1, 5]]
        "txn" => {
            let value = entry.value();
            let mut steps = value.as_array().into_iter().flatten();
            steps.any(|step| step[0] != "r")
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Op;

    use super::*;

    #[test]
    fn visits_each_operation_once_with_its_completion() {
        use Kind::{Info, Invoke, Ok};
        let mut seen = Vec::new();
        let mut open = OpenOperations::new(|one: RecordedOperation| {
            assert!(one.changes && one.node == Some(2));
            seen.push((one.index, one.completed_ns, one.error));
        });
        // The first operation of process 2 never completes.
        let events = [
            (1, Invoke),
            (2, Invoke),
            (1, Ok),
            (2, Invoke),
            (2, Info),
            (1, Invoke),
        ];
        for (index, (process, kind)) in (0..).zip(events) {
            open.event(&Event::Op(Op {
                index,
                time_ns: index * 10,
                process,
                kind,
                action: Action::Write { key: 1, value: 2 },
                node: Some(2),
                error: (kind == Info).then(|| "timeout".to_owned()),
            }));
        }
        open.finish();
        let timeout = Some("timeout".to_owned());
        let expected = [
            (0, Some(20), None),
            (1, None, None),
            (3, Some(40), timeout),
            (5, None, None),
        ];
        assert_eq!(seen, expected);
    }
}
