//! Reads the requests that clients sent, from the main history and the object histories.

use std::collections::BTreeMap;

use elle_rs::history::{Key, Kind};
use keyquake_plan::Plan;
use keyquake_record::{
    KEYS_PER_WORKLOAD, ObjectEntry, RecordedOperation, RecordedRun, node_position, object_entries,
};
use keyquake_results::RunDir;
use keyquake_workloads::{COMMANDS, ClientErrorKind, HISTORIES, Protocol, object_history};

/// The errors with which a client can fail before it sends the operation.
const UNSENT: [ClientErrorKind; 8] = [
    ClientErrorKind::ConnectFailed,
    ClientErrorKind::Unsupported,
    ClientErrorKind::Adapter,
    ClientErrorKind::ClientBug,
    ClientErrorKind::Aborted("no-resource"),
    ClientErrorKind::Aborted("no-stream"),
    ClientErrorKind::Aborted("no-upload"),
    ClientErrorKind::Aborted("too-large"),
];

/// A completed operation of any workload.
pub(super) struct Request {
    pub protocol: Protocol,
    pub node: u16,
    pub invoked_ns: u64,
    pub completed_ns: u64,
    pub outcome: Kind,
    pub is_write: bool,
    /// The keys that a transaction writes, possibly with repetitions.
    pub written: Vec<Key>,
    error: Option<String>,
}

impl Request {
    pub fn failed_with(&self, kind: ClientErrorKind) -> bool {
        let parts = self.error.as_ref().and_then(|error| error.split_once(':'));
        parts.is_some_and(|(class, _)| class == kind.class())
    }

    fn was_sent(&self) -> bool {
        self.outcome == Kind::Ok || !UNSENT.iter().any(|kind| self.failed_with(*kind))
    }

    fn of_operation(plan: &Plan, operation: RecordedOperation) -> Option<Self> {
        let workload = operation.keys.first()? / KEYS_PER_WORKLOAD;
        Some(Self {
            protocol: plan.workloads.get(workload as usize)?.protocol,
            node: operation.node?,
            invoked_ns: operation.invoked_ns,
            completed_ns: operation.completed_ns?,
            outcome: operation.outcome,
            is_write: operation.changes,
            written: operation.written,
            error: operation.error,
        })
    }

    /// Returns `None` for a synthetic operation, such as an expiry.
    fn of_entries(
        protocol: Protocol,
        invocation: &ObjectEntry,
        completion: ObjectEntry,
    ) -> Option<Self> {
        let written = written_keys(invocation);
        let is_write = match &*invocation.function {
            "read" | "contains" | "size" | "receive" => invocation.lifetime_ms.is_some(),
            "txn" => !written.is_empty(),
            _ => true,
        };
        Some(Self {
            protocol,
            node: node_position(invocation.node.as_ref()?)?,
            invoked_ns: invocation.time_ns,
            completed_ns: completion.time_ns,
            outcome: completion.kind,
            is_write,
            written,
            error: completion.error,
        })
    }
}

fn written_keys(invocation: &ObjectEntry) -> Vec<Key> {
    match &*invocation.function {
        // [["r", 1, null], ["w", 1, 5]]
        "txn" => {
            let value = invocation.value();
            let steps = value.as_array().into_iter().flatten();
            steps
                .filter(|step| step[0] != "r")
                .filter_map(|step| step[1].as_u64())
                .collect()
        }
        "transfer" => {
            let value = invocation.value();
            ["from", "to"]
                .iter()
                .filter_map(|account| value[account].as_u64())
                .collect()
        }
        _ => Vec::new(),
    }
}

/// Visits the requests that were sent to a node. Those of one workload are visited in the order of their completion.
pub(super) fn each_sent(
    dir: &RunDir,
    plan: &Plan,
    run: &RecordedRun,
    mut visit: impl FnMut(&Request),
) {
    let mut visit_sent = |request: Option<Request>| {
        if let Some(request) = request.filter(Request::was_sent) {
            visit(&request);
        }
    };
    // The operations before a damaged part of the history are still evidence.
    let _ = run.operations(None, |operation| {
        visit_sent(Request::of_operation(plan, operation))
    });
    // The history of a script does not distinguish reads from writes.
    for (position, workload) in (0..)
        .zip(&plan.workloads)
        .filter(|(_, workload)| workload.name != &COMMANDS)
    {
        let path = dir.path().join(HISTORIES).join(object_history(position));
        let Ok(entries) = object_entries(&path) else {
            continue;
        };
        let mut pending = BTreeMap::new();
        for entry in entries.map_while(Result::ok) {
            if entry.kind == Kind::Invoke {
                pending.insert(entry.process, entry);
            } else if let Some(invocation) = pending.remove(&entry.process) {
                visit_sent(Request::of_entries(workload.protocol, &invocation, entry));
            }
        }
    }
}
