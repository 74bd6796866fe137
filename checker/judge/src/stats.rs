//! Computes the statistics of a run in one pass over its history.

use std::collections::BTreeMap;
use std::hash::Hash;

use elle_rs::history::file::TornTail;
use elle_rs::history::{Action, Event, FaultEvent, FaultStep, Key, Kind, Phase, Step};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::expectations::Expectations;
use crate::judgement::{FaultStats, Stats, WorkloadStats};
use crate::run::Workload;

#[derive(Default)]
pub(crate) struct Counter {
    counting: [Counting<Key>; 2],
    faults: BTreeMap<u32, Vec<FaultStep>>,
    finished: bool,
    events: u64,
    duration_ns: u64,
}

impl Counter {
    pub fn event(&mut self, event: &Event) {
        self.events += 1;
        self.duration_ns = event.time_ns();
        match event {
            Event::Op(op) => {
                let counting = &mut self.counting[Workload::of(&op.action) as usize];
                let effect = match op.kind {
                    Kind::Ok => reads_and_writes(&op.action),
                    _ => (false, false),
                };
                counting.entry((op.process, op.kind), || keys(&op.action), effect);
            }
            Event::Fault(FaultEvent { fault, step, .. }) => {
                self.faults.entry(*fault).or_default().push(*step);
            }
            Event::Phase(phase) => self.finished |= phase.phase == Phase::End,
            Event::Exit(_) | Event::Outcome(_) | Event::Outage(_) => {}
        }
    }

    pub fn finish(self, torn: Option<&TornTail>, expectations: &Expectations) -> Stats {
        let with = |step: FaultStep| {
            let faults = self.faults.values().filter(|steps| steps.contains(&step));
            u32::try_from(faults.count()).unwrap_or(u32::MAX)
        };
        let to_the_end = |steps: &&Vec<FaultStep>| {
            steps.contains(&FaultStep::Effective) && !steps.contains(&FaultStep::Ineffective)
        };
        let effective = self.faults.values().filter(to_the_end).count();
        let faults = FaultStats {
            planned: expectations.planned_faults,
            armed: with(FaultStep::Armed),
            effective: u32::try_from(effective).unwrap_or(u32::MAX),
            ineffective: with(FaultStep::Ineffective),
            healed: with(FaultStep::Healed),
            heal_failed: with(FaultStep::HealFailed),
        };
        let workloads = Workload::ALL
            .into_iter()
            .zip(self.counting)
            .filter(|(_, counting)| counting.has_events)
            .map(|(workload, counting)| (workload.name().to_owned(), counting.finish()))
            .collect();
        Stats {
            events: self.events,
            duration_ns: self.duration_ns,
            complete: self.finished && torn.is_none(),
            torn: torn.copied(),
            workloads,
            faults,
            encryption: None,
        }
    }
}

/// Counts the operations of one workload, for any key type.
#[derive(Default)]
pub(crate) struct Counting<K> {
    stats: WorkloadStats,
    /// Whether the history has any event of this workload.
    has_events: bool,
    /// `open` holds the keys of each process's current operation. `open_on` counts the operations in flight on each
    /// key.
    open: FxHashMap<u32, Vec<K>>,
    open_on: FxHashMap<K, u64>,
}

impl<K: Copy + Eq + Hash> Counting<K> {
    /// Processes an invocation with its keys, or a completion. `observed` and `changed` only matter for a successful
    /// completion.
    pub fn entry(
        &mut self,
        (process, kind): (u32, Kind),
        keys: impl FnOnce() -> Vec<K>,
        (observed, changed): (bool, bool),
    ) {
        self.has_events = true;
        match kind {
            Kind::Invoke => return self.invoke(process, keys()),
            Kind::Ok => {
                self.stats.ok += 1;
                self.stats.ok_reads += u64::from(observed);
                self.stats.ok_writes += u64::from(changed);
            }
            Kind::Fail => self.stats.fail += 1,
            Kind::Info => self.stats.info += 1,
        }
        for key in self.open.remove(&process).unwrap_or_default() {
            if let Some(open) = self.open_on.get_mut(&key) {
                *open -= 1;
            }
        }
    }

    fn invoke(&mut self, process: u32, keys: Vec<K>) {
        self.stats.invoked += 1;
        let mut contended = false;
        for &key in &keys {
            let open = self.open_on.entry(key).or_default();
            contended |= *open > 0;
            *open += 1;
        }
        self.stats.contended += u64::from(contended);
        self.open.insert(process, keys);
        self.stats.concurrency = self.stats.concurrency.max(self.open.len() as u64);
    }

    pub fn finish(mut self) -> WorkloadStats {
        self.stats.open = self.open.len() as u64;
        self.stats.keys = self.open_on.len() as u64;
        self.stats
    }
}

/// Returns the distinct keys that an action accesses.
fn keys(action: &Action) -> Vec<Key> {
    match action {
        Action::Read { key, .. }
        | Action::Write { key, .. }
        | Action::Swap { key, .. }
        | Action::Cas { key, .. } => vec![*key],
        Action::Txn { steps } => {
            let keys = steps.iter().map(|step| match step {
                Step::Append { key, .. } | Step::Read { key, .. } => *key,
            });
            let mut seen = FxHashSet::default();
            keys.filter(|&key| seen.insert(key)).collect()
        }
    }
}

/// Returns whether a successful action read a value, and whether it wrote one.
fn reads_and_writes(action: &Action) -> (bool, bool) {
    match action {
        Action::Read { .. } => (true, false),
        Action::Write { .. } => (false, true),
        Action::Swap { .. } => (true, true),
        Action::Cas { swapped, .. } => (!swapped, *swapped),
        Action::Txn { steps } => (
            steps.iter().any(|step| matches!(step, Step::Read { .. })),
            steps.iter().any(|step| matches!(step, Step::Append { .. })),
        ),
    }
}
