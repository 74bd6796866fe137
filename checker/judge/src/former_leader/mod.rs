//! Supports stores that allow a former leader to serve stale reads until it learns of the new leader.
//!
//! If a history has stale reads, it is checked again without the reads that a former leader may have served. Writes
//! must still be visible to all other reads.

mod windows;

use std::borrow::Cow;

use elle_rs::history::file::TornTail;
use elle_rs::history::{Action, Event, Kind, Op, Step};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Verdict, Violation, counted};

use self::windows::Windows;
use crate::certified::Judged;
use crate::expectations::Expectations;
use crate::recorded::Recorded;
use crate::run::{Run, Workload, percent};
use crate::stale_read::LOST_UPDATE;
use crate::survey::FirstWrites;

/// The note added to a verdict when stale reads were tolerated.
const EXCLUDED_NOTE: &str = "the reads that a former leader may have served were excluded";

/// The reads that may be stale. There are none unless the store allows them.
#[derive(Default)]
pub(crate) struct FormerLeaders {
    of_registers: Windows,
    of_others: Windows,
}

impl FormerLeaders {
    pub fn of(
        run: &Run<'_>,
        writes: &FirstWrites,
        nodes: u16,
        expectations: &Expectations,
    ) -> Self {
        let promises = &expectations.promises;
        if !promises.former_leaders_answer {
            return FormerLeaders::default();
        }
        let windows = |is_known: bool| {
            let leaders = if is_known {
                &run.observed.leaders[..]
            } else {
                &[]
            };
            Windows::of(run, writes, leaders, nodes, expectations)
        };
        FormerLeaders {
            of_registers: windows(promises.reports_leader),
            of_others: windows(promises.reports_leader && promises.register_stream.is_none()),
        }
    }

    /// Returns whether a former leader may have served a read that completed at this time.
    pub fn may_serve(&self, is_register: bool, node: Option<u16>, time_ns: u64) -> bool {
        let windows = if is_register {
            &self.of_registers
        } else {
            &self.of_others
        };
        windows.contains(node, time_ns)
    }

    /// Returns whether a successful read may be stale, or `None` for any other event.
    fn is_exempt(&self, op: &Op) -> Option<bool> {
        let is_register = Workload::of(&op.action) == Workload::Register;
        (op.kind == Kind::Ok && reads(&op.action))
            .then(|| self.may_serve(is_register, op.node, op.time_ns))
    }

    /// Returns the event to check. A read that may be stale is turned into a failed read.
    fn discard_responses<'a>(&self, event: &'a Event) -> Cow<'a, Event> {
        match event {
            Event::Op(op) if self.is_exempt(op) == Some(true) => Cow::Owned(Event::Op(Op {
                kind: Kind::Fail,
                ..op.clone()
            })),
            _ => Cow::Borrowed(event),
        }
    }

    /// Adds the share of exempt reads to the verdicts on registers and transactions.
    pub fn state_shares<H: Recorded + ?Sized>(
        &self,
        history: &H,
        verdicts: &mut [InvariantVerdict],
    ) -> Result<(), H::Error> {
        let mut shares = [ExemptReads::default(); 2];
        history.each(|event| {
            if let Event::Op(op) = event
                && let Some(is_exempt) = self.is_exempt(op)
            {
                shares[Workload::of(&op.action) as usize].add(is_exempt);
            }
        })?;
        for (workload, id) in Workload::ALL
            .into_iter()
            .zip([Invariant::Lin, Invariant::Sser])
        {
            if let Some(verdict) = verdicts.iter_mut().find(|one| one.id == id) {
                verdict
                    .unchecked
                    .extend(shares[workload as usize].describe(workload.name()));
            }
        }
        Ok(())
    }
}

/// Counts the successful reads of a workload, and those that may be stale.
#[derive(Clone, Copy, Default)]
pub(crate) struct ExemptReads {
    all: u64,
    exempt: u64,
}

impl ExemptReads {
    pub fn add(&mut self, is_exempt: bool) {
        self.all += 1;
        self.exempt += u64::from(is_exempt);
    }

    pub fn describe(self, workload: &str) -> Option<String> {
        (self.exempt > 0).then(|| {
            format!(
                "the staleness of {} of {} (a former leader may have served them)",
                percent(self.exempt, self.all),
                counted(self.all, &format!("{workload} read"))
            )
        })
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

/// Returns whether a violation is about the order of operations, which a stale read can violate.
fn is_about_order(violation: &Violation) -> bool {
    let name = violation.anomaly.as_str();
    violation.is_any(&[Anomaly::StaleRead, Anomaly::Nonlinearizable])
        || name.ends_with("-realtime")
        || name.ends_with("-process")
}

/// Returns whether stale reads could explain any violation of a verdict.
pub(crate) fn may_explain(verdict: &InvariantVerdict) -> bool {
    verdict.findings.iter().any(is_about_order)
}

/// Combines the verdicts with and without the exempt reads. Those reads may be stale, but their other anomalies
/// remain violations.
pub(crate) fn without_late_reads(
    first: &InvariantVerdict,
    mut again: InvariantVerdict,
) -> InvariantVerdict {
    for violation in &first.findings {
        // The second check finds these too, unless they are caused by a stale response.
        let is_rechecked = is_about_order(violation)
            || ["false-refusal", LOST_UPDATE].contains(&&*violation.anomaly);
        let is_same =
            |other: &Violation| (&other.anomaly, other.key) == (&violation.anomaly, violation.key);
        if !is_rechecked && !again.findings.iter().any(is_same) {
            again.findings.push(violation.clone());
            (again.verdict, again.exercised) = (Verdict::Violated, first.exercised);
            again.reason.clone_from(&first.reason);
        }
    }
    again.reason += &format!("; {EXCLUDED_NOTE}");
    again
}

/// A view of a history in which the exempt reads are marked as failed.
pub(crate) struct WithoutLateReads<'a, H: ?Sized> {
    pub history: &'a H,
    pub former_leaders: &'a FormerLeaders,
}

impl<H: Recorded + ?Sized> Recorded for WithoutLateReads<'_, H> {
    type Error = H::Error;

    fn each(&self, mut take: impl FnMut(&Event)) -> Result<Option<TornTail>, H::Error> {
        self.history
            .each(|event| take(&self.former_leaders.discard_responses(event)))
    }
}

/// Checks registers and transactions again if stale reads could explain any of their violations.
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
