//! Counts the operations of any kind of history, and keeps those that findings refer to.

use std::collections::{BTreeSet, HashMap};

use crate::report::describe::timestamp;
use elle_rs::history::{Kind, Op};

use super::{Collected, OpKind, Workload};

/// Identifies an operation that a finding refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OperationId {
    /// The index of the object history that contains the operation, or `None` for `history.kqh`.
    pub history: Option<usize>,
    /// The index of the invocation in that history.
    pub index: u64,
}

/// The times and the outcome of a client operation that completed.
#[derive(Clone, Copy, Debug)]
pub struct Completion {
    pub began_ns: u64,
    pub ended_ns: u64,
    pub outcome: Kind,
}

/// Receives each completed client operation, with its workload and its error message.
pub type OnCompletion<'a> = dyn FnMut(Workload, Completion, Option<&str>) + 'a;

/// An operation that a finding refers to.
#[derive(Clone, Debug)]
pub struct Involved {
    pub index: u64,
    pub process: u32,
    pub node: Option<u16>,
    pub began_ns: u64,
    /// A description of the operation, including its result if the outcome is `ok`.
    pub action: String,
    /// The completion, or `None` if there was no response.
    pub completion: Option<Ending>,
}

#[derive(Clone, Debug)]
pub struct Ending {
    /// `ok`, `fail` or `info`.
    pub kind: Kind,
    pub time_ns: u64,
    /// The error message from the store or the client.
    pub error: Option<String>,
}

impl Involved {
    /// Describes the operation in one line: `1.204 s to 1.209 s on n2: read key 4 → 17 (ok)`.
    pub fn line(&self, node_name: impl Fn(u16) -> String) -> String {
        let node = self
            .node
            .map_or(String::new(), |node| format!(" on {}", node_name(node)));
        let (started, action) = (timestamp(self.began_ns), &self.action);
        let Some(completion) = &self.completion else {
            return format!("from {started}{node}: {action} (no response)");
        };
        let error = completion
            .error
            .as_ref()
            .map_or(String::new(), |error| format!(": {error}"));
        let outcome = match completion.kind {
            Kind::Ok => "ok",
            Kind::Fail => "failed",
            _ => "indeterminate",
        };
        format!(
            "{started} to {}{node}: {action} ({outcome}{error})",
            timestamp(completion.time_ns)
        )
    }

    /// Returns the outcome, or [`Kind::Invoke`] if the operation never completed.
    pub fn outcome(&self) -> Kind {
        self.completion
            .as_ref()
            .map_or(Kind::Invoke, |completion| completion.kind)
    }
}

/// An invocation or a completion from any kind of history.
pub(super) struct Entry<'a> {
    pub index: u64,
    pub time_ns: u64,
    pub process: u32,
    pub kind: Kind,
    pub node: Option<u16>,
    pub error: Option<&'a str>,
    pub operation: OpKind,
    /// Whether a client performed the operation. A history may also contain synthetic entries that only the checker's
    /// model needs, such as an expiry.
    pub is_client: bool,
}

impl<'a> Entry<'a> {
    pub fn of(op: &'a Op) -> Entry<'a> {
        Entry {
            index: op.index,
            time_ns: op.time_ns,
            process: op.process,
            kind: op.kind,
            node: op.node,
            error: op.error.as_deref(),
            operation: OpKind::of(&op.action),
            is_client: true,
        }
    }
}

/// An invocation that has not completed yet.
struct Open {
    index: u64,
    time_ns: u64,
    node: Option<u16>,
    operation: OpKind,
}

/// Reads the operations of one history at a time, starting with `history.kqh`.
pub(super) struct OneHistory<'a> {
    /// The index of the current object history, or `None` for `history.kqh`.
    history: Option<usize>,
    shown: &'a BTreeSet<OperationId>,
    on_completion: Option<&'a mut OnCompletion<'a>>,
    open: HashMap<u32, Open>,
}

impl<'a> OneHistory<'a> {
    pub fn new(
        shown: &'a BTreeSet<OperationId>,
        on_completion: Option<&'a mut OnCompletion<'a>>,
    ) -> OneHistory<'a> {
        OneHistory {
            history: None,
            shown,
            on_completion,
            open: HashMap::new(),
        }
    }

    /// Processes the next entry. The `action` callback returns a description of the entry. For a successful completion,
    /// the callback is passed the description of the invocation, if known.
    pub fn take(
        &mut self,
        all: &mut Collected,
        entry: Entry<'_>,
        action: impl FnOnce(Option<&str>) -> String,
    ) {
        match entry.kind {
            Kind::Invoke => self.invoke(all, entry, action),
            _ => self.complete(all, entry, action),
        }
    }

    /// Switches to the object history at this index.
    pub fn start_history(&mut self, position: usize) {
        self.history = Some(position);
        self.open.clear();
    }

    fn id(&self, index: u64) -> Option<OperationId> {
        let id = OperationId {
            history: self.history,
            index,
        };
        self.shown.contains(&id).then_some(id)
    }

    fn invoke(
        &mut self,
        all: &mut Collected,
        entry: Entry<'_>,
        action: impl FnOnce(Option<&str>) -> String,
    ) {
        if entry.is_client && self.on_completion.is_none() {
            all.invoked += 1;
            let stats = all.kinds.entry(entry.operation.clone()).or_default();
            stats.invoked += 1;
            // A workload gets a chart even if none of its operations ever completes.
            all.timelines.entry(entry.operation.workload()).or_default();
        }
        let open = Open {
            index: entry.index,
            time_ns: entry.time_ns,
            node: entry.node,
            operation: entry.operation,
        };
        if let Some(id) = self.id(entry.index) {
            let involved = Involved::started(&open, entry.process, action(None));
            all.involved.insert(id, involved);
        }
        self.open.insert(entry.process, open);
    }

    fn complete(
        &mut self,
        all: &mut Collected,
        entry: Entry<'_>,
        action: impl FnOnce(Option<&str>) -> String,
    ) {
        let open = self.open.remove(&entry.process);
        if entry.is_client && self.on_completion.is_none() {
            count(all, &entry, open.as_ref());
        }
        let Some(open) = open else { return };
        if entry.is_client
            && let Some(on_completion) = &mut self.on_completion
        {
            let completion = Completion {
                began_ns: open.time_ns,
                ended_ns: entry.time_ns,
                outcome: entry.kind,
            };
            on_completion(open.operation.workload(), completion, entry.error);
        }
        let invocation_id = self.id(open.index);
        // Corrupt-value findings stored by earlier versions refer to the completion instead of the invocation.
        let Some(id) = invocation_id.or_else(|| self.id(entry.index)) else {
            return;
        };
        let involved = all.involved.entry(id);
        let involved =
            involved.or_insert_with(|| Involved::started(&open, entry.process, String::new()));
        if entry.kind == Kind::Ok {
            let invocation =
                Some(involved.action.as_str()).filter(|invocation| !invocation.is_empty());
            involved.action = action(invocation);
        }
        involved.completion = Some(Ending {
            kind: entry.kind,
            time_ns: entry.time_ns,
            error: entry.error.map(str::to_owned),
        });
    }
}

fn count(all: &mut Collected, entry: &Entry<'_>, open: Option<&Open>) {
    // A completion without an invocation is still counted. The SELF-HISTORY invariant reports it as an error in the
    // history.
    let operation = open.map_or(&entry.operation, |open| &open.operation);
    let workload = operation.workload();
    all.totals.add(entry.kind);
    let timeline = all.timelines.entry(workload).or_default();
    timeline.totals.add(entry.kind);
    timeline.at(entry.time_ns).counts.add(entry.kind);
    let stats = all.kinds.entry(operation.clone()).or_default();
    stats.counts.add(entry.kind);
    if let (Kind::Ok, Some(open)) = (entry.kind, open) {
        let us = entry.time_ns.saturating_sub(open.time_ns).div_ceil(1000);
        stats.latency_us.saturating_record(us);
        // Latency is plotted at the start time, so that operations slowed down by a fault appear within that fault.
        timeline.at(open.time_ns).record_latency(us);
    }
    if entry.kind != Kind::Ok {
        all.errors.add(workload, entry);
    }
}

impl Involved {
    fn started(open: &Open, process: u32, action: String) -> Involved {
        Involved {
            index: open.index,
            process,
            node: open.node,
            began_ns: open.time_ns,
            action,
            completion: None,
        }
    }
}
