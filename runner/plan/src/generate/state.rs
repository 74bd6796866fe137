//! Varies the state that the store is in when a trial's faults are injected. This covers which workloads are running,
//! and whether the store is empty or saturated.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, SeededRng};
use keyquake_workloads::{Load, WATCH, WorkloadOptions};

use super::draft::Draft;
use super::options::PlanOptions;
use super::variety::is_register_or_append;
use crate::{Encryption, Plan};

const KEY: [u8; 32] = *b"keyquake state   ________ plan 1";
/// The maximum number of default workloads in a trial.
const WORKLOADS_MAX: u64 = 3;
/// In trials shorter than this, the workloads are left unchanged, because they would otherwise complete too few
/// operations to check.
pub const LONG_ENOUGH: Duration = Duration::from_secs(20);
/// The maximum factor by which a workload's rate is raised. At higher rates, contended transactions starve each other.
const RATE_FACTOR_MAX: f64 = 3.0;
/// The rate of a workload that saturates the store, in operations per second. Few stores reach it on a test host, so
/// the number of clients limits the throughput.
pub const FULL_SPEED: f64 = 5_000.0;
const FULL_SPEED_CLIENTS: u32 = 32;

/// Changes the workloads of a plan, except for the settings that the user chose.
pub struct LoadChanges<'a> {
    pub plan: &'a mut Plan,
    pub options: &'a PlanOptions,
    pub rng: SeededRng,
}

impl<'a> LoadChanges<'a> {
    /// Adds the extra watchers. Returns `None` if the trial is too short for other changes.
    pub fn start(draft: &'a mut Draft<'_>) -> Option<LoadChanges<'a>> {
        let (plan, options) = (&mut draft.plan, draft.request.options);
        add_watchers(plan);
        let rng = SeededRng::new(KEY, plan.seed);
        (plan.time >= LONG_ENOUGH).then_some(LoadChanges { plan, options, rng })
    }

    /// Keeps a few workloads, which sometimes start late or saturate the store.
    pub fn vary(draft: &'a mut Draft<'_>) {
        let Some(mut load) = LoadChanges::start(draft) else {
            return;
        };
        load.concentrate(false);
        match load.rng.below(5) {
            0 => start_late(load.plan),
            1 => load.saturate(is_register_or_append),
            _ => {}
        }
    }

    /// Keeps only a few workloads, and raises their rates to make up for the dropped ones.
    pub fn concentrate(&mut self, needs_backlog: bool) {
        self.concentrate_from(self.plan.workloads.len(), needs_backlog);
    }

    /// Like [`Self::concentrate`], for a plan that had `all` workloads at first.
    pub fn concentrate_from(&mut self, all: usize, needs_backlog: bool) {
        let LoadChanges { plan, options, rng } = self;
        if !options.workload.is_empty() {
            return;
        }
        plan.workloads = rng.shuffled(&plan.workloads);
        if plan.cluster.encryption != Encryption::Off || needs_backlog {
            // Always keep a register or list workload. The disk audit needs values that remain on disk until the end, and
            // these workloads produce a backlog fastest.
            let lasting = plan.workloads.iter().position(is_register_or_append);
            plan.workloads.swap(0, lasting.unwrap_or_default());
        }
        plan.workloads
            .truncate(1 + rng.below(WORKLOADS_MAX) as usize);
        if options.rate.is_none() {
            let factor = all as f64 / plan.workloads.len() as f64;
            // Workloads with large values keep their rate, because the disk limits it.
            for workload in plan.workloads.iter_mut().filter(|one| !one.large_values) {
                workload.rate = (workload.rate * factor.min(RATE_FACTOR_MAX)).ceil();
            }
        }
    }

    /// Runs the first suitable workload as fast as the store allows.
    pub fn saturate(&mut self, suits: fn(&WorkloadOptions) -> bool) {
        if self.options.rate.is_none() && !self.options.is_light {
            saturate(self.plan, suits);
        }
    }
}

/// Runs all workloads and the availability probe without pauses, so that every outage is measured.
pub fn keep_steady(plan: &mut Plan) {
    add_watchers(plan);
    plan.probe = true;
    for workload in &mut plan.workloads {
        workload.load = Load::Steady;
    }
}

fn add_watchers(plan: &mut Plan) {
    for workload in &mut plan.workloads {
        workload.extra_watchers = workload.name == &WATCH;
        workload.slow_watcher = workload.extra_watchers;
    }
}

/// Starts the workloads after a quarter of the run, so that the first faults hit an empty store.
fn start_late(plan: &mut Plan) {
    let start = Duration::from_secs(plan.time.as_secs() / 4);
    // Delay the workloads only if all earlier faults work on an idle store. Operator steps and untriggered faults that
    // isolate a node do, but the others need client traffic to take effect.
    let works_when_idle = |fault: &PlannedFault| {
        fault.when.is_none() && fault.kind.isolates.is_some() || fault.kind.step
    };
    let is_early = |fault: &&PlannedFault| fault.at <= start;
    if plan.faults.iter().filter(is_early).all(works_when_idle) {
        plan.probe = false;
        for workload in &mut plan.workloads {
            workload.starts_at = start;
        }
    }
}

fn saturate(plan: &mut Plan, suits: fn(&WorkloadOptions) -> bool) {
    let mut workloads = plan.workloads.iter_mut();
    let Some(workload) = workloads.find(|one| suits(one)) else {
        return;
    };
    workload.rate = FULL_SPEED;
    // The other workloads keep their clients, because their operations span keys and would mostly conflict.
    if is_register_or_append(workload) {
        workload.clients = FULL_SPEED_CLIENTS;
        // Use at least one key per client, because concurrent operations on the same key are expensive to check.
        workload.keys = workload.keys.max(FULL_SPEED_CLIENTS);
    }
    workload.load = Load::Steady;
    workload.readers = 0;
    for other in &mut plan.workloads {
        // The overload is intended, and a workload that backed off would be starved by the fast one.
        other.backoff = false;
        // On a saturated store, a rising load increases latency but not throughput, which AVAIL reports as a slowdown.
        if other.load == Load::Ramp {
            other.load = Load::Steady;
        }
    }
}
