//! The lifecycle of a fault: it is injected, verified, kept in effect for its duration, healed, and verified again.

use std::time::Duration;

use keyquake_record::{FaultFacts, FaultStep, UnrecoveredNode, fault_number};
use tokio::sync::watch;
use tokio::time::Instant;

use super::log::FaultLog;
use super::progress::EntryState;
use super::{Runner, stopped_before};
use crate::fault::Fault;
use crate::planned::PlannedFault;
use crate::record::FaultOutcome;
use crate::trigger::{Fired, Held};
use crate::until::{IsolatedNode, Until};

const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// How long an isolated node may take to catch up before the evidence notes that it has not.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
const QUERY_INTERVAL: Duration = Duration::from_millis(50);

impl Runner<'_> {
    pub(super) async fn live(
        &self,
        mut fault: Box<dyn Fault + '_>,
        log: &FaultLog<'_>,
        planned: &PlannedFault,
        fired: Option<Fired>,
        stop: &mut watch::Receiver<bool>,
    ) -> FaultOutcome {
        let shown = self
            .active
            .show(log.as_active(fault.claimed_nodes(), fault.cuts()));
        let hold = planned.hold;
        let after_trigger = fired.as_ref().map(|fired| fired.since.elapsed());
        let offset = match fired.as_ref().zip(after_trigger) {
            Some((fired, delay)) => {
                format!("{:.1} ms after {}: ", delay.as_secs_f64() * 1e3, fired.what)
            }
            None => String::new(),
        };
        let held = fired.and_then(|fired| fired.held);
        let held_at = held.as_ref().and_then(Held::disk_operation);
        let (mut state, evidence) = self.apply(log.fault, fault.as_mut()).await;
        // Release the process that was blocked by the trigger.
        drop(held);
        let facts = FaultFacts {
            cuts: fault.cuts(),
            impaired: fault.impaired(),
            held_at,
            rotation: fault.rotation(),
            ..fault.facts()
        };
        log.record_with(state, after_trigger, facts, offset + &evidence);
        // Without the nodes' log indexes, the fault lasts for its whole duration.
        let until = planned.until.filter(|_| self.watcher.reports_progress());
        let mut isolated = until.map(|_| {
            let node = log.first.unwrap_or_default();
            IsolatedNode::new(self.watcher, self.context.cluster, node, hold)
        });
        let mut to_the_end = String::new();
        // Keep the fault in effect for its duration. Steps have no duration, so they skip this.
        if state == FaultStep::Effective && !hold.is_zero() {
            match self
                .hold(fault.as_mut(), log, planned, isolated.as_mut(), stop)
                .await
            {
                Ok(evidence) => to_the_end = format!("until healed: {evidence}; healed: "),
                Err(reason) => {
                    state = FaultStep::Ineffective;
                    log.record(state, reason);
                }
            }
        }
        let context = self.context_of(log.fault);
        self.progress.starts_nodes(log.fault as usize);
        let mut healed = fault.heal(&context).await;
        let isolated = isolated.filter(IsolatedNode::is_past);
        if let (Some(isolated), Ok(evidence), FaultStep::Effective) = (isolated, &mut healed, state)
        {
            evidence.push_str(&wait_for_return(&isolated).await);
            self.pace.record_early_end(log.fault as usize);
        }
        drop(shown);
        let outcome = log.outcome(state == FaultStep::Effective, healed.is_ok());
        let (state, recovery, unrecovered) = match healed {
            Ok(evidence) => (FaultStep::Healed, evidence, Vec::new()),
            Err(reason) => (
                FaultStep::HealFailed,
                reason,
                context.unrecovered(fault.nodes()).await,
            ),
        };
        let evidence = to_the_end + &recovery;
        let failed_start = unrecovered.iter().find_map(|one| match one {
            UnrecoveredNode::Exited { node, log_line } => Some((*node, log_line.clone()?)),
            UnrecoveredNode::Running { .. } => None,
        });
        let facts = FaultFacts {
            recovery: Some(recovery),
            failed_start,
            unrecovered,
            undo_failed: fault.facts().undo_failed,
            ..FaultFacts::default()
        };
        log.record_with(state, None, facts, evidence);
        outcome
    }

    async fn apply(&self, number: u32, fault: &mut (dyn Fault + '_)) -> (FaultStep, String) {
        let context = self.context_of(number);
        let applied = match fault.apply(&context).await {
            Ok(applied) => applied,
            Err(reason) => return (FaultStep::Ineffective, reason),
        };
        self.progress
            .set_state(number as usize, EntryState::Applied);
        match fault.check(&context).await {
            Ok(seen) => (FaultStep::Effective, format!("{applied}; {seen}")),
            Err(reason) => (FaultStep::Ineffective, format!("{applied}; {reason}")),
        }
    }

    /// Keeps a fault in effect for its duration, checking it periodically and once more at the end.
    async fn hold(
        &self,
        fault: &mut (dyn Fault + '_),
        log: &FaultLog<'_>,
        planned: &PlannedFault,
        mut isolated: Option<&mut IsolatedNode<'_>>,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<String, String> {
        let (number, since) = (log.fault as usize, Instant::now());
        let heal_time = || self.pace.heal_time(number, since);
        loop {
            let now = Instant::now();
            // The heal time moves up to the planned one as soon as an overlapping entry has started.
            let ends = [since + planned.hold, heal_time()].into_iter();
            let next = ends
                .filter(|end| *end > now)
                .fold(now + CHECK_INTERVAL, Instant::min);
            let stopped = stopped_before(next, stop).await;
            let seen = fault
                .check(&self.context_of(log.fault))
                .await
                .map_err(|reason| format!("the fault lost its effect: {reason}"))?;
            let steps_are_over = self.progress.planned_steps_are_over(number);
            if let Some(isolated) = isolated.as_mut()
                && let Some(description) = isolated.poll(steps_are_over).await
            {
                return Ok(format!("{seen}; {description}"));
            }
            let awaits_snapshot = planned.until == Some(Until::Snapshot)
                && isolated.as_ref().is_some_and(|node| node.needs_more_time());
            if stopped || Instant::now() >= heal_time() && !awaits_snapshot {
                if !stopped && let Some(late) = self.progress.pending_overlap(number) {
                    return Err(format!(
                        "fault {} was planned to overlap this one, but was still waiting for an earlier entry",
                        fault_number(late as u32)
                    ));
                }
                return match isolated {
                    None => Ok(seen),
                    Some(isolated) if planned.until == Some(Until::SnapshotOrTime) => {
                        Ok(format!("{seen}; {}", isolated.not_yet()))
                    }
                    Some(isolated) => Err(format!(
                        "the fault was too short to force a snapshot: {}",
                        isolated.not_yet()
                    )),
                };
            }
        }
    }
}

/// Waits briefly for an isolated node to catch up, and returns a note for the evidence.
async fn wait_for_return(isolated: &IsolatedNode<'_>) -> String {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        match isolated.is_back().await {
            Some(description) => return format!("; {description}"),
            None if Instant::now() >= deadline => {
                return format!(
                    "; the node did not catch up from a snapshot within {} s",
                    CATCH_UP_TIMEOUT.as_secs()
                );
            }
            None => tokio::time::sleep(QUERY_INTERVAL).await,
        }
    }
}
