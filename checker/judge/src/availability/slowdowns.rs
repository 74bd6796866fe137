//! Selects the times whose latencies are compared, and decides whether the store is at fault for a slowdown.

use elle_rs::history::Op;
use keyquake_record::{Leadership, Violation};

use super::latency::{LatencyTracker, Slowdown};
use super::requirements::{Activity, Requirements};
use super::starvation::too_busy;
use super::times::Times;
use crate::expectations::Expectations;
use crate::run::Run;

/// How much time to skip at the start of a fault-free period, when requests delayed by the fault are still completing
/// and new connections are slow.
const SETTLED_NS: u64 = 1_000_000_000;

pub(super) struct Slowdowns {
    fault_free: LatencyTracker,
    /// Like `fault_free`, but without the times at which the host was busy.
    on_idle_host: LatencyTracker,
    /// Includes operator steps. A slow store also delays the steps, which can then fill the rest of the run.
    with_steps: LatencyTracker,
    /// The times at which faults and steps ended.
    changes: Vec<u64>,
    busy: Times,
    starved: Times,
    /// The times at which a rising load exceeded the capacity of the store.
    saturated: Times,
}

impl Slowdowns {
    pub fn new(required: &Requirements, run: &Run<'_>, expectations: &Expectations) -> Slowdowns {
        let main_ns = run.timeline.main_ns.unwrap_or_default();
        // A workload that starts late adds load, so earlier latencies are not comparable.
        let loaded_ns = main_ns.saturating_add(expectations.last_workload_start_ns);
        let settled = |times: &Times| {
            let parts = times.within(main_ns..u64::MAX);
            Times::from_iter(
                parts.map(|time| time.start.saturating_add(SETTLED_NS).max(loaded_ns)..time.end),
            )
        };
        let fault_free = required.fault_free();
        let busy = Times::from(&run.observed.busy[..]);
        let idle_host = settled(&fault_free.without(&required.starved)).without(&busy);
        let with_steps = required.times(|period| period.activity != Activity::Fault);
        let reduced_load = Times::from_iter(expectations.reduced_load_ns.iter().cloned());
        let tracker = |times| LatencyTracker::new(times, reduced_load.clone());
        Slowdowns {
            fault_free: tracker(settled(&fault_free)),
            on_idle_host: tracker(idle_host),
            with_steps: tracker(settled(&with_steps)),
            changes: fault_free.iter().map(|time| time.start).collect(),
            busy,
            starved: required.starved.clone(),
            saturated: if expectations.has_rising_load {
                reduced_load
            } else {
                Times::default()
            },
        }
    }

    pub fn operation(&mut self, op: &Op) {
        self.fault_free.operation(op);
        self.on_idle_host.operation(op);
        self.with_steps.operation(op);
    }

    /// Returns the violations or, for a slowdown that may not be the store's fault, the reason for doubt.
    pub fn finish(&self, leaders: &[Leadership]) -> (Vec<Violation>, Option<String>) {
        let all = self.fault_free.slowdowns(&self.changes, leaders);
        if !all.iter().any(|one| one.is_certain) {
            let possible = all
                .into_iter()
                .next()
                .or_else(|| self.with_steps.slowdown_during_steps());
            return (Vec::new(), possible.as_ref().map(Slowdown::doubt));
        }
        let mut confirmed = self.on_idle_host.slowdowns(&self.changes, leaders);
        confirmed.retain(|one| one.is_certain);
        if confirmed.is_empty() {
            // A host that was busy only in the faster period makes the slowdown look smaller than it is.
            confirmed = all;
            confirmed.retain(|one| {
                one.is_certain && !one.overlaps(&self.busy) && !one.overlaps(&self.starved)
            });
        }
        let doubt = confirmed
            .is_empty()
            .then(|| too_busy("The store became slower during the run", &self.busy));
        let (queueing, confirmed): (Vec<_>, Vec<_>) = confirmed
            .into_iter()
            .partition(|one| one.may_be_queueing(&self.saturated));
        let doubt = doubt.or(queueing.first().map(|one| {
            format!(
                "Possible slowdown: {}. The rising load exceeded the store's capacity, which can cause this too; \
                 repeat the run with `load = \"steady\"`",
                one.violation().explanation
            )
        }));
        (confirmed.iter().map(Slowdown::violation).collect(), doubt)
    }
}
