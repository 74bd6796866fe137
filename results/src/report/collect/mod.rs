//! Collects the data for a report in one pass over the histories of a run. Memory use does not grow with the number
//! of operations, except for pending operations, of which there is one per client.

mod bins;
mod errors;
mod kinds;
mod objects;
mod operations;

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Event, Kind};
use keyquake_judge::{ObjectHistory, Violation};
use keyquake_record::{Facts, FaultInterval, Timeline};

use super::describe::action;
pub use bins::{Bin, TimeSeries};
pub use errors::{ErrorGroup, Errors};
pub use kinds::{KindStats, OpKind, Workload};
pub use operations::{Completion, Involved, OnCompletion};
use operations::{Entry, OneHistory, OperationId};

/// The maximum number of operations shown per finding.
pub const OPERATIONS_PER_FINDING: usize = 12;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
}

impl Counts {
    pub fn add(&mut self, kind: Kind) {
        match kind {
            Kind::Invoke => {}
            Kind::Ok => self.ok += 1,
            Kind::Fail => self.fail += 1,
            Kind::Info => self.info += 1,
        }
    }

    pub fn total(&self) -> u64 {
        self.ok + self.fail + self.info
    }
}

/// The data that a report shows from the histories of a run.
#[derive(Debug, Default)]
pub struct Collected {
    /// The time of the last event.
    pub end_ns: u64,
    pub totals: Counts,
    pub invoked: u64,
    /// Throughput and latency over time.
    pub timelines: BTreeMap<Workload, TimeSeries>,
    /// Counts and latencies by kind of operation.
    pub kinds: BTreeMap<OpKind, KindStats>,
    /// Error messages with their counts.
    pub errors: Errors,
    /// The phases, faults and steps.
    pub events: Timeline,
    /// The workloads that have separate history files.
    pub objects: Vec<ObjectHistory>,
    /// The operations that findings refer to.
    involved: BTreeMap<OperationId, Involved>,
    /// The histories that could not be read, each with its error.
    pub unread: Vec<String>,
}

impl Collected {
    /// Reads each history once: first the main history of registers and lists, then those of the other workloads.
    ///
    /// `wanted` lists the operations to keep for [`Self::operation`], each as a finding and an event index. If
    /// `on_completion` is given, each completed operation is passed to it instead of being added to the latency
    /// histograms, which are expensive. The totals, timelines, kinds and errors then stay empty.
    pub fn read<'a>(
        events: impl Iterator<Item = Event>,
        facts: &Facts,
        objects: &[ObjectHistory],
        wanted: impl Iterator<Item = (&'a Violation, u64)>,
        on_completion: Option<&mut OnCompletion<'_>>,
    ) -> Self {
        let mut all = Collected {
            objects: objects.to_vec(),
            ..Collected::default()
        };
        let shown: BTreeSet<OperationId> = wanted
            .filter_map(|(finding, index)| all.operation_id(finding, index))
            .collect();
        let mut operations = OneHistory::new(&shown, on_completion.map(|callback| callback as _));
        let mut frame = Vec::new();
        for event in events {
            all.end_ns = all.end_ns.max(event.time_ns());
            match event {
                Event::Op(op) => operations.take(&mut all, Entry::of(&op), |_| action(&op)),
                other => frame.push(other),
            }
        }
        all.events = Timeline::of(&frame, facts);
        for (position, history) in objects.iter().enumerate() {
            operations.start_history(position);
            if let Err(error) = objects::read(&mut all, history, &mut operations) {
                all.unread.push(format!("{}: {error}", history.name));
            }
        }
        all
    }

    /// Returns the operation at this event index in the finding's history, if it exists and [`Self::read`] was asked to
    /// keep it.
    pub fn operation(&self, finding: &Violation, index: u64) -> Option<&Involved> {
        self.involved.get(&self.operation_id(finding, index)?)
    }

    /// Returns the operations of a finding that are shown on pages, in invocation order.
    pub fn counterexample(&self, finding: &Violation) -> Vec<&Involved> {
        let mut operations: Vec<&Involved> = (finding.ops.iter().take(OPERATIONS_PER_FINDING))
            .filter_map(|index| self.operation(finding, *index))
            .collect();
        operations.sort_by_key(|operation| operation.index);
        operations
    }

    fn operation_id(&self, finding: &Violation, index: u64) -> Option<OperationId> {
        let history = ObjectHistory::position(&self.objects, finding);
        // If the finding's history was not read, the index would refer to an unrelated operation in `history.kqh`.
        (history.is_some() || finding.history.is_none()).then_some(OperationId { history, index })
    }

    pub fn faults(&self) -> impl ExactSizeIterator<Item = &FaultInterval> {
        self.events.faults.values()
    }

    /// Returns the number of faults that were observed both to take effect and to be healed.
    pub fn proven_faults(&self) -> usize {
        self.faults().filter(|fault| fault.is_proven()).count()
    }

    /// Returns the number of invocations that never completed.
    pub fn incomplete(&self) -> u64 {
        self.invoked.saturating_sub(self.totals.total())
    }
}
