//! Supports stores that allow a former leader to serve stale reads until it learns of the new leader.
//!
//! If a history has stale reads, it is checked again without the reads that completed during faults. Writes must
//! still be visible to all later reads.

use std::borrow::Cow;
use std::collections::BTreeMap;

use elle_rs::history::file::TornTail;
use elle_rs::history::{Action, Event, FaultStep, Kind, Op, Phase, Step};
use keyquake_invariants::{Anomaly, Invariant};

use crate::certified::Judged;
use crate::finding::Finding;
use crate::judgement::{InvariantVerdict, Verdict};
use crate::recorded::Recorded;
use crate::stale_read::LOST_UPDATE;

/// The note added to a verdict when reads during faults were excluded from the check.
const EXCLUDED_NOTE: &str =
    "reads during faults were not checked, because a former leader may serve stale values";

/// The periods in which a former leader may exist.
pub(crate) struct FaultTimes {
    /// How long the store may take to recover from a fault.
    recovery_ns: u64,
    /// The start and end of each period, keyed by fault number.
    times: BTreeMap<u32, (u64, u64)>,
    /// Whether the final phase has started, by which time all faults have ended.
    is_over: bool,
}

impl FaultTimes {
    pub fn new(recovery_ns: u64) -> Self {
        FaultTimes {
            recovery_ns,
            times: BTreeMap::new(),
            is_over: false,
        }
    }

    pub fn event(&mut self, event: &Event) {
        match event {
            Event::Fault(fault) if !self.is_over => {
                let time = self.times.entry(fault.fault);
                let (from, until) = time.or_insert((fault.time_ns, u64::MAX));
                if matches!(fault.step, FaultStep::Healed | FaultStep::HealFailed) {
                    // TCP backs off exponentially, so after a link is healed, a connection can stay stalled for up to
                    // the duration of the cut.
                    let grace_ns = self.recovery_ns.max(fault.time_ns.saturating_sub(*from));
                    *until = fault.time_ns.saturating_add(grace_ns);
                }
            }
            Event::Phase(phase) if phase.phase == Phase::Final => {
                self.is_over = true;
                for (_, until) in self.times.values_mut() {
                    *until = phase.time_ns.min(*until);
                }
            }
            _ => {}
        }
    }

    pub fn has(&self, time_ns: u64) -> bool {
        let mut times = self.times.values();
        times.any(|(from, until)| (*from..*until).contains(&time_ns))
    }

    /// Returns the event to check. A successful read during a fault is turned into a failed read.
    fn discard_responses<'a>(&self, event: &'a Event) -> Cow<'a, Event> {
        match event {
            Event::Op(op) if op.kind == Kind::Ok && reads(&op.action) && self.has(op.time_ns) => {
                Cow::Owned(Event::Op(Op {
                    kind: Kind::Fail,
                    ..op.clone()
                }))
            }
            _ => Cow::Borrowed(event),
        }
    }
}

/// Returns whether an operation only observed values, and wrote none.
fn reads(action: &Action) -> bool {
    match action {
        Action::Read { .. } => true,
        Action::Cas { swapped, .. } => !swapped,
        Action::Txn { steps } => steps.iter().all(|step| matches!(step, Step::Read { .. })),
        Action::Write { .. } | Action::Swap { .. } => false,
    }
}

/// Returns whether a finding is about the order of operations, which a stale read can violate.
fn is_about_order(finding: &Finding) -> bool {
    let name = finding.anomaly.as_str();
    finding.is_any(&[Anomaly::StaleRead, Anomaly::Nonlinearizable])
        || name.ends_with("-realtime")
        || name.ends_with("-process")
}

/// Returns whether stale reads could explain any finding of a verdict.
pub(crate) fn may_explain(verdict: &InvariantVerdict) -> bool {
    verdict.findings.iter().any(is_about_order)
}

/// Combines the verdicts with and without the reads during faults. Those reads may be stale, but their other anomalies
/// remain violations.
pub(crate) fn without_late_reads(
    first: &InvariantVerdict,
    mut again: InvariantVerdict,
) -> InvariantVerdict {
    for finding in &first.findings {
        // The second check finds these too, unless they rest on a stale response.
        let is_rechecked =
            is_about_order(finding) || ["false-refusal", LOST_UPDATE].contains(&&*finding.anomaly);
        let is_same =
            |other: &Finding| (&other.anomaly, other.key) == (&finding.anomaly, finding.key);
        if !is_rechecked && !again.findings.iter().any(is_same) {
            again.findings.push(finding.clone());
            (again.verdict, again.exercised) = (Verdict::Violated, first.exercised);
            again.reason.clone_from(&first.reason);
        }
    }
    again.reason += &format!("; {EXCLUDED_NOTE}");
    again
}

/// A view of a history in which the reads during faults are marked as failed.
pub(crate) struct WithoutLateReads<'a, H: ?Sized> {
    history: &'a H,
    times: FaultTimes,
}

impl<'a, H: Recorded + ?Sized> WithoutLateReads<'a, H> {
    pub fn new(history: &'a H, recovery_ns: u64) -> Result<Self, H::Error> {
        let mut times = FaultTimes::new(recovery_ns);
        history.each(|event| times.event(event))?;
        Ok(WithoutLateReads { history, times })
    }
}

impl<H: Recorded + ?Sized> Recorded for WithoutLateReads<'_, H> {
    type Error = H::Error;

    fn each(&self, mut take: impl FnMut(&Event)) -> Result<Option<TornTail>, H::Error> {
        self.history
            .each(|event| take(&self.times.discard_responses(event)))
    }
}

/// Checks registers and transactions again if stale reads could explain any of their findings.
pub(crate) fn check_again<E>(
    checked: &mut Judged,
    again: impl FnOnce() -> Result<Judged, E>,
) -> Result<(), E> {
    let ids = [Invariant::Lin, Invariant::Sser];
    let is_about = |one: &InvariantVerdict| Invariant::is_among(&one.id, &ids) && may_explain(one);
    if !checked.judgement.invariants.iter().any(is_about) {
        return Ok(());
    }
    let again = again()?.judgement;
    for one in &mut checked.judgement.invariants {
        if let Some(second) = again.invariant(&one.id).filter(|_| is_about(one)) {
            *one = without_late_reads(one, second.clone());
            let mut certified = checked.certified.iter_mut();
            if let Some(certified) = certified.find(|certified| certified.invariant == one.id) {
                certified.certificate = Err(EXCLUDED_NOTE.to_owned());
            }
        }
    }
    checked.judgement.total();
    Ok(())
}

#[cfg(test)]
mod tests {
    use elle_rs::history::FaultEvent;

    use super::*;

    #[test]
    fn grace_period_is_the_longer_of_recovery_time_and_fault_duration() {
        for (healed_ns, end_ns) in [(12, 17), (30, 50)] {
            let mut times = FaultTimes::new(5);
            for (time_ns, step) in [(10, FaultStep::Armed), (healed_ns, FaultStep::Healed)] {
                times.event(&Event::Fault(FaultEvent {
                    index: time_ns,
                    time_ns,
                    fault: 0,
                    name: "partition-one".to_owned(),
                    nodes: vec![0],
                    step,
                    evidence: String::new(),
                }));
            }
            assert!(!times.has(9) && times.has(end_ns - 1) && !times.has(end_ns));
        }
    }
}
