//! Executes a schedule: waits until each entry is due, resolves its target, and runs the fault.
//!
//! All entries run concurrently ([`Runner::entry`]), and [`ScheduleProgress`] makes them wait for each other.
//! [`Runner::perform`] does not depend on the order of entries. It handles a single fault, and tolerates links that
//! other faults have cut.

mod life;
mod log;
mod pace;
mod progress;
mod replay;
mod resolve_target;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::stream::{FuturesUnordered, StreamExt};
use keyquake_cluster::Cluster;
use keyquake_record::{FaultStep, StoreProgress};
use tokio::sync::watch;
use tokio::time::Instant;

use self::log::FaultLog;
use self::pace::Pace;
use self::progress::{EntryState, ScheduleProgress};
use self::replay::ReplayPace;
use crate::active::ActiveFaults;
use crate::fault::{Context, Fault, Health, LeaderFinder, Supervisor};
use crate::planned::PlannedFault;
use crate::record::{FAILED_HEALS_MAX, FaultOutcome, FaultSink, ScheduleReport};
use crate::trigger::armed::ArmedTrigger;
use crate::trigger::timeout::Timeout;
use crate::trigger::{Fired, Watcher, When};

/// The store-specific components that a schedule needs to query and restart nodes.
#[derive(Clone, Copy)]
pub struct Probes<'a> {
    pub leader: &'a dyn LeaderFinder,
    pub health: &'a dyn Health,
    /// Restarts nodes and creates steps.
    pub supervisor: &'a dyn Supervisor,
    /// Provides the state that triggers poll.
    pub watcher: &'a dyn Watcher,
}

/// Executes a schedule, starting now. Every record goes to `sink`, and `active` lists the active faults. When `stop`
/// becomes true or its sender is dropped, active faults are healed immediately and no further fault starts.
pub async fn run(
    schedule: &[PlannedFault],
    cluster: Arc<Cluster>,
    probes: Probes<'_>,
    sink: &dyn FaultSink,
    active: &ActiveFaults,
    stop: watch::Receiver<bool>,
) -> ScheduleReport {
    let progress = ScheduleProgress::of(schedule);
    let runner = Runner {
        context: Context {
            cluster: &cluster,
            leader: probes.leader,
            health: probes.health,
            supervisor: probes.supervisor,
            sink,
            active,
            fault: 0,
        },
        watcher: probes.watcher,
        progress: &progress,
        pace: Pace::start(&progress),
        replay: ReplayPace::new(probes.watcher),
        failed_heals: AtomicUsize::new(0),
        is_leaderless: AtomicBool::new(false),
        sink,
        active,
    };
    let mut reached = tokio::select! {
        biased;
        reached = runner.all(stop) => reached,
        never = runner.limit_writes(schedule) => match never {},
    };
    probes.watcher.limit_writes(None);
    reached.sort_by_key(|outcome| outcome.fault);
    ScheduleReport {
        not_reached: (schedule.len() - reached.len()) as u32,
        faults: reached,
    }
}

/// Waits until `time`. Returns true if the run was stopped first.
async fn stopped_before(time: Instant, stop: &mut watch::Receiver<bool>) -> bool {
    tokio::select! {
        biased;
        _ = stop.wait_for(|&stop| stop) => true,
        () = tokio::time::sleep_until(time) => false,
    }
}

/// A fault with a description of its target and its first node, or the reason why the target could not be resolved.
type ResolvedFault<'a> = Result<(Box<dyn Fault + 'a>, String, Option<u16>), String>;

/// An entry that is ready to run, because its start time has been reached, or its trigger has fired or timed out.
struct ReadyEntry<'a> {
    /// The fault with its resolved target, or `None` if the trigger failed to fire before the target was resolved.
    resolved: Option<ResolvedFault<'a>>,
    /// The trigger that fired, if the entry has one, or the reason why it did not fire.
    fired: Result<Option<Fired>, String>,
}

struct Runner<'a> {
    context: Context<'a>,
    watcher: &'a dyn Watcher,
    progress: &'a ScheduleProgress<'a>,
    pace: Pace<'a>,
    replay: ReplayPace<'a>,
    failed_heals: AtomicUsize,
    /// Whether no leader has been found since a search for one ran out of time.
    is_leaderless: AtomicBool,
    sink: &'a dyn FaultSink,
    active: &'a ActiveFaults,
}

impl Runner<'_> {
    /// Runs all entries. An entry's future is not created until its group is due, so the overhead at any moment is the
    /// same for a week-long schedule as for a one-minute schedule.
    async fn all(&self, mut stop: watch::Receiver<bool>) -> Vec<FaultOutcome> {
        let mut reached = Vec::new();
        let mut under_way = FuturesUnordered::new();
        let mut first = 0;
        'groups: while let Some((at, group)) = self.progress.group_from(first) {
            let mut start_timer = pin!(self.pace.reach(at));
            loop {
                if self.is_abandoned() {
                    break 'groups;
                }
                tokio::select! {
                    biased;
                    _ = stop.wait_for(|&stop| stop) => break 'groups,
                    Some(outcome) = under_way.next() => reached.extend(outcome),
                    () = &mut start_timer => break,
                }
            }
            first = group.end;
            under_way.extend(group.map(|number| self.entry(number, stop.clone())));
        }
        while let Some(outcome) = under_way.next().await {
            reached.extend(outcome);
        }
        reached
    }

    /// Keeps the workloads from passing the `progress` of the next entry before that entry is due.
    async fn limit_writes(&self, schedule: &[PlannedFault]) -> Infallible {
        for (number, planned) in schedule.iter().enumerate() {
            if planned.when.is_none() && planned.progress.writes.is_some() {
                self.progress.wait_for_previous_group(number).await;
                self.watcher.limit_writes(self.replay.write_limit(planned));
                self.pace.reach(planned.at).await;
                self.watcher.limit_writes(None);
            }
        }
        std::future::pending().await
    }

    /// Runs one entry. Returns `None` if the run was stopped, or too many faults failed to heal, before it started.
    async fn entry(&self, number: usize, mut stop: watch::Receiver<bool>) -> Option<FaultOutcome> {
        let _guard = self.progress.guard(number);
        let ready = tokio::select! {
            biased;
            _ = stop.wait_for(|&stop| stop) => return None,
            ready = self.ready(number) => ready,
        };
        if self.is_abandoned() {
            return None;
        }
        let outcome = self.perform(number, ready, &mut stop).await;
        if !outcome.healed {
            self.failed_heals.fetch_add(1, Ordering::Relaxed);
        }
        Some(outcome)
    }

    fn is_abandoned(&self) -> bool {
        self.failed_heals.load(Ordering::Relaxed) >= FAILED_HEALS_MAX
    }

    fn context_of(&self, fault: u32) -> Context<'_> {
        Context {
            fault,
            ..self.context
        }
    }

    /// Waits until an entry is due.
    async fn ready(&self, number: usize) -> ReadyEntry<'_> {
        let planned = self.progress.planned(number);
        match &planned.when {
            Some(when) => self.ready_when(number, when).await,
            None => {
                self.pace.wait_for_turn(number).await;
                let delay = self.watcher.recovery_delay(number);
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                let is_overlapping = self.active.now().iter().any(|fault| !fault.kind.step);
                self.replay.wait_for(planned, is_overlapping).await;
                // A triggered step may have started in the meantime.
                self.progress.wait_for_predecessors(number).await;
                self.progress.set_state(number, EntryState::Armed);
                self.progress.wait_for_armed_triggers(number).await;
                let resolved = self.resolve_target(number).await;
                self.pace.record_start(number);
                self.progress.set_state(number, EntryState::Running);
                ReadyEntry {
                    resolved: Some(resolved),
                    fired: Ok(None),
                }
            }
        }
    }

    async fn ready_when(&self, number: usize, when: &When) -> ReadyEntry<'_> {
        self.progress.wait_for_group(number).await;
        let mut resolved = None;
        if when.trigger.resolves_target_early() {
            resolved = Some(self.resolve_target(number).await);
        }
        let flight = self.progress.flight_of_call(number);
        let target = resolved.iter().flatten().find_map(|(_, _, first)| *first);
        let watched = when.trigger.node().or(target);
        let target = target.map(|node| (node, self.context.supervisor.sidecar(node)));
        let armed =
            ArmedTrigger::arm(when, self.context.cluster, target, self.watcher, &flight).await;
        self.progress.set_state(number, EntryState::Armed);
        let timeout = Timeout::start(when.waits_at_most(), self.active, watched);
        let after = self.progress.planned(number).at;
        let fired = armed.reach(after, timeout, self.pace.is_delayed()).await;
        self.progress.set_state(number, EntryState::Running);
        if fired.is_ok() && resolved.is_none() {
            resolved = Some(self.resolve_target(number).await);
        }
        ReadyEntry {
            resolved,
            fired: fired.map(Some),
        }
    }

    /// Runs an entry that is due.
    async fn perform(
        &self,
        number: usize,
        ready: ReadyEntry<'_>,
        stop: &mut watch::Receiver<bool>,
    ) -> FaultOutcome {
        self.active.mark_started(number as u32);
        let planned = self.progress.planned(number);
        let mut log = FaultLog {
            sink: self.sink,
            fault: number as u32,
            kind: planned.kind,
            title: planned.title(),
            has_options: planned.has_options(),
            nodes: vec![],
            first: None,
        };
        let resolved = match ready.resolved {
            Some(Ok((fault, how, first))) => {
                log.first = first;
                log.nodes = fault.nodes();
                log.record(FaultStep::Armed, how);
                Ok(fault)
            }
            other => {
                log.record(FaultStep::Armed, format!("target: {}", planned.target));
                // If the target was never resolved, the trigger did not fire. The error is left empty, because the
                // trigger's own error is reported below.
                Err(other.and_then(Result::err).unwrap_or_default())
            }
        };
        let progress = StoreProgress {
            node: log.first,
            ..self.watcher.store_progress()
        };
        self.sink.started(log.fault, progress);
        let missed = |reason| format!("the trigger did not fire: {reason}");
        let fault_and_trigger = match (ready.fired.map_err(missed), resolved) {
            (Err(reason), _) | (_, Err(reason)) => Err(reason),
            (Ok(fired), Ok(fault)) => {
                let hold = self.progress.hold(number, &fault.claimed_nodes());
                hold.map(|()| (fault, fired))
            }
        };
        match fault_and_trigger {
            Ok((fault, fired)) => self.live(fault, &log, planned, fired, stop).await,
            Err(reason) => {
                log.record(FaultStep::Ineffective, reason);
                log.record(FaultStep::Healed, "nothing was applied".into());
                log.outcome(false, true)
            }
        }
    }
}
