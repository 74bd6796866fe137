//! Indexes the successful operations of all histories by time.

use std::ops::Range;

use elle_rs::history::Kind;
use keyquake_plan::Plan;
use keyquake_record::{RecordedOperation, RecordedRun};
use keyquake_workloads::object_history;

pub(super) struct Acknowledged {
    /// Sorted by completion.
    operations: Vec<Operation>,
    /// When the first write that may have succeeded was sent, or `u64::MAX` if there is none.
    pub first_write_ns: u64,
}

struct Operation {
    invoked_ns: u64,
    completed_ns: u64,
    node: Option<u16>,
    has_written: bool,
}

impl Acknowledged {
    pub fn read(plan: &Plan, run: &RecordedRun) -> Self {
        let mut all = Acknowledged {
            operations: Vec::new(),
            first_write_ns: u64::MAX,
        };
        let object_histories = (0..plan.workloads.len() as u16)
            .map(|position| format!("histories/{}", object_history(position)))
            .filter(|name| run.path.with_file_name(name).exists());
        for history in object_histories.map(Some).chain([None]) {
            if run
                .operations(history.as_deref(), |one| all.add(&one))
                .is_err()
            {
                // The unreadable part may contain earlier writes.
                all.first_write_ns = 0;
            }
        }
        all.operations.sort_by_key(|one| one.completed_ns);
        all
    }

    fn add(&mut self, operation: &RecordedOperation) {
        if operation.changes && operation.outcome != Kind::Fail {
            self.first_write_ns = self.first_write_ns.min(operation.invoked_ns);
        }
        if operation.outcome == Kind::Ok {
            // Object histories list no keys.
            let changes_object = operation.changes && operation.keys.is_empty();
            self.operations.push(Operation {
                invoked_ns: operation.invoked_ns,
                completed_ns: operation.last_ns(),
                node: operation.node,
                has_written: changes_object || !operation.written.is_empty(),
            });
        }
    }

    /// Returns whether a write was sent and acknowledged within a period.
    pub fn has_write(&self, period: Range<u64>) -> bool {
        self.within(period).any(|one| one.has_written)
    }

    /// Returns whether a node received and acknowledged an operation within a period.
    pub fn has_response(&self, node: u16, period: Range<u64>) -> bool {
        self.within(period).any(|one| one.node == Some(node))
    }

    fn within(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = &Operation> {
        let first = self
            .operations
            .partition_point(|one| one.completed_ns < start);
        self.operations[first..]
            .iter()
            .take_while(move |one| one.completed_ns < end)
            .filter(move |one| one.invoked_ns >= start)
    }
}
