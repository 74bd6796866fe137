//! SELF-HISTORY: the history is well-formed.
//!
//! Every completion has an invocation. A process has at most one operation in flight, and starts none after an
//! `info`. Indices increase, times never decrease, phases are in order, and the end marker is present. A history
//! without its end marker can prove a violation, but can never be valid.

use elle_rs::Finding;
use elle_rs::history::{Event, Kind, Phase, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, counted};
use rustc_hash::FxHashMap;

use crate::run::{Run, anomalies, inconclusive, seconds, valid, violated};

const ID: Invariant = Invariant::SelfHistory;

/// The maximum number of violations per anomaly, because a bug in the recorder tends to repeat thousands of times.
const FINDINGS_MAX: usize = 10;

impl Checks {
    /// Returns the verdict. Call it after all events have been processed.
    pub fn conclude(mut self, run: &Run<'_>) -> InvariantVerdict {
        // The per-event checks don't detect a response that does not match its request. That error only shows when
        // invocations are paired with completions.
        if let Err(error) = &run.pairs
            && self.findings.is_empty()
        {
            self.add(Anomaly::Malformed, Vec::new(), error.to_string());
        }
        let events = counted(run.stats.events, "event");
        if !self.findings.is_empty() {
            let reason = format!(
                "Malformed history: {} in {events} ({})",
                counted(self.found, "error"),
                anomalies(&self.findings)
            );
            return violated(ID, reason, self.findings);
        }
        if let Some(torn) = run.stats.torn {
            let reason = format!(
                "The history is truncated: discarded {} at offset {}; well-formed up to that point ({events})",
                counted(torn.bytes, "byte"),
                torn.offset
            );
            return inconclusive(ID, reason);
        }
        if !run.stats.complete {
            let last = seconds(run.stats.duration_ns);
            let reason = format!(
                "The run was interrupted: the history stops at {last} without an end marker; well-formed up to that \
                 point ({events})"
            );
            return inconclusive(ID, reason);
        }
        valid(ID, format!("Well-formed and complete: {events}"))
    }
}

#[derive(Clone, Default)]
pub(crate) struct Checks {
    findings: Vec<Finding>,
    found: usize,
    /// The index and time of the previous event.
    last: Option<(u64, u64)>,
    phase: Option<Phase>,
    processes: FxHashMap<u32, Process>,
}

#[derive(Clone)]
enum Process {
    Open(u64),
    Idle,
    /// The process's operation completed as `info` at this event index.
    Crashed(u64),
}

impl Checks {
    fn add(&mut self, anomaly: Anomaly, ops: Vec<u64>, explanation: String) {
        self.found += 1;
        let same = self.findings.iter().filter(|one| one.anomaly == anomaly);
        if same.count() < FINDINGS_MAX {
            self.findings.push(Finding {
                anomaly: anomaly.into(),
                key: None,
                ops,
                explanation,
            });
        }
    }

    pub fn event(&mut self, event: &Event) {
        let (index, time) = (event.index(), event.time_ns());
        if let Some((last_index, last_time)) = self.last {
            if index <= last_index {
                let explanation =
                    format!("event {index} is out of order: it follows event {last_index}");
                self.add(Anomaly::IndexOrder, Vec::new(), explanation);
            }
            if time < last_time {
                let explanation = format!(
                    "time goes backward: event {index} at {} follows an event at {}",
                    words::time(time),
                    words::time(last_time)
                );
                self.add(Anomaly::TimeOrder, Vec::new(), explanation);
            }
        }
        self.last = Some((index, time));
        match event {
            Event::Op(op) if op.kind == Kind::Invoke => self.invoke(op.process, index),
            Event::Op(op) => self.complete(op.process, index, op.kind),
            Event::Phase(phase) => self.phase(phase.phase, index),
            Event::Fault(_) | Event::Exit(_) | Event::Outcome(_) | Event::Outage(_) => {}
        }
    }

    fn invoke(&mut self, process: u32, index: u64) {
        match self.processes.insert(process, Process::Open(index)) {
            Some(Process::Open(open)) => {
                let explanation = format!(
                    "process {process} started operation {index} while its operation {open} was still in flight"
                );
                self.add(Anomaly::TwoOpen, vec![open, index], explanation);
            }
            Some(Process::Crashed(info)) => {
                let explanation = format!(
                    "process {process} started operation {index} after its previous operation had completed as `info` \
                     (indeterminate) at event {info}"
                );
                self.add(Anomaly::ProcessAfterInfo, vec![index], explanation);
            }
            Some(Process::Idle) | None => {}
        }
    }

    fn complete(&mut self, process: u32, index: u64, kind: Kind) {
        let next = if kind == Kind::Info {
            Process::Crashed(index)
        } else {
            Process::Idle
        };
        let before = self.processes.insert(process, next);
        if !matches!(before, Some(Process::Open(_))) {
            let explanation = format!(
                "event {index} completes an operation that process {process} never invoked"
            );
            self.add(Anomaly::UnmatchedCompletion, Vec::new(), explanation);
        }
    }

    fn phase(&mut self, phase: Phase, index: u64) {
        let order = |phase: Phase| phase as u8;
        if self.phase.is_some_and(|last| order(phase) <= order(last)) {
            let explanation = format!(
                "event {index} starts phase {phase:?} after phase {:?}",
                self.phase.unwrap_or(phase)
            );
            self.add(Anomaly::PhaseOrder, Vec::new(), explanation);
        }
        self.phase = Some(phase);
    }
}
