//! SSER: the list-append transactions are strict serializable.

use std::collections::BTreeSet;

use elle_rs::history::{Action, Event, Key, Step};
use elle_rs::list_append::{Decision, Level, Malformed, Outcome, certificate, check_store};
use elle_rs::txn::{FromEvents, Store};
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Verdict, counted, grouped};

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::groups::{self, CrossGroup, KeyFilter, Recheck};
use crate::last_attempts::reopened;
use crate::recorded::Recorded;
use crate::run::{Checker, Run, Workload, anomalies, inconclusive, unexercised, valid, violated};
use crate::{half_transactions, invalid_values, survey};

const ID: Invariant = Invariant::Sser;

/// All transactions, in the compact form that the checker uses.
#[derive(Default)]
pub(crate) struct Transactions {
    store: FromEvents,
    malformed: Option<Malformed>,
}

impl Transactions {
    /// Returns the transactions, or an inconclusive verdict if the history is malformed.
    fn finish(self) -> Result<Store, InvariantVerdict> {
        let store = match self.malformed {
            None => self.store.finish(),
            Some(error) => Err(error),
        };
        store.map_err(|error| inconclusive(ID, format!("The history is malformed: {error}")))
    }
}

impl Checker for Transactions {
    fn event(&mut self, event: &Event) {
        if self.malformed.is_none() {
            self.malformed = self.store.event(event).err();
        }
    }

    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        _: &Expectations,
        certified: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        if !run.has(Workload::Append) {
            return None;
        }
        // Transactions can't be checked if invocations and completions can't be paired.
        let store = match run.malformed(ID) {
            None => self.finish(),
            Some(verdict) => Err(verdict),
        };
        let store = match store {
            Ok(store) => store,
            Err(verdict) => {
                certified.push(Certified::nothing(&verdict));
                return Some(verdict);
            }
        };
        let outcome = check_store(&store, Level::StrictSerializable);
        let verdict = verdict(&outcome);
        let transactions = store.len() as u64;
        certified.push(Certified::new(
            &verdict,
            run.stats,
            transactions,
            |entries| certificate(&store, &outcome, entries),
        ));
        Some(verdict)
    }
}

/// The list-append transactions of a history.
struct Lists<'a, H: ?Sized>(&'a H);

impl<H: Recorded + ?Sized> Recheck for Lists<'_, H> {
    type Error = H::Error;

    fn check(
        &self,
        level: Level,
        keys: KeyFilter<'_>,
    ) -> Result<Option<InvariantVerdict>, H::Error> {
        let mut transactions = Transactions::default();
        self.0.each(|event| {
            let mut event = reopened(event).into_owned();
            if let (Some(is_kept), Event::Op(op)) = (keys, &mut event)
                && let Action::Txn { steps } = &mut op.action
            {
                steps.retain(|(Step::Append { key, .. } | Step::Read { key, .. })| is_kept(*key));
                if steps.is_empty() {
                    return;
                }
            }
            transactions.event(&event);
        })?;
        Ok(Some(match transactions.finish() {
            Ok(store) => verdict(&check_store(&store, level)),
            Err(verdict) => verdict,
        }))
    }

    fn keys(&self, ops: &BTreeSet<u64>) -> Result<Vec<Key>, H::Error> {
        let mut keys = Vec::new();
        self.0.each(|event| {
            if let Event::Op(op) = event
                && ops.contains(&op.index)
            {
                keys.extend(survey::keys(&op.action));
            }
        })?;
        Ok(keys)
    }
}

/// With several Raft groups, restricts SSER to anomalies within a group, and adds the cross-group verdicts.
pub(crate) fn split_by_group<H: Recorded + ?Sized>(
    history: &H,
    expectations: &Expectations,
    invariants: &mut Vec<InvariantVerdict>,
    certified: &mut [Certified],
) -> Result<(), H::Error> {
    let key_groups = &expectations.key_groups;
    let position = invariants.iter().position(|one| one.id == ID);
    let (Some(position), Some(_)) = (position, key_groups.several()) else {
        return Ok(());
    };
    let mut transactions = CrossGroup::default();
    let access = |step: &Step| match step {
        Step::Append { key, .. } => (key_groups.of(*key), true),
        Step::Read { key, .. } => (key_groups.of(*key), false),
    };
    history.each(|event| {
        if let Event::Op(op) = &*reopened(event)
            && let Action::Txn { steps } = &op.action
        {
            transactions.add((op.index, op.process, op.kind), steps.iter().map(access));
        }
    })?;
    let combined = &mut invariants[position];
    let was_violated = combined.verdict == Verdict::Violated;
    let mut across = groups::split_verdict(
        combined,
        "append",
        key_groups,
        &Lists(history),
        &transactions,
    )?;
    if was_violated {
        // If an acknowledged transaction is missing from one group, that group is inconsistent by itself, and the
        // checks above attribute the anomaly to that group. Partially applied transactions therefore need a separate
        // search.
        let halves = half_transactions::find(history, key_groups)?;
        if !halves.is_empty() {
            let reason = "append: Some transactions were only partially applied".to_owned();
            for one in &mut across {
                one.findings
                    .retain(|found| !halves.iter().any(|half| half.shares_operation(found)));
            }
            let mut atomic = violated(Invariant::GroupAtomic, reason, halves);
            if let Some(other) = across.iter_mut().find(|one| one.id == atomic.id) {
                atomic.findings.append(&mut other.findings);
                atomic.exercised = atomic.exercised.max(other.exercised);
            }
            across.retain(|one| !one.findings.is_empty());
            across.insert(0, atomic);
        }
    }
    if was_violated && combined.verdict != Verdict::Violated {
        for one in certified.iter_mut().filter(|one| one.invariant == ID) {
            one.certificate = Err("each Raft group was checked separately".to_owned());
        }
    }
    invariants.splice(position + 1..position + 1, across);
    Ok(())
}

fn verdict(outcome: &Outcome) -> InvariantVerdict {
    let counts = outcome.counts;
    if counts.committed == 0 {
        return inconclusive(ID, "No transaction was acknowledged".to_owned());
    }
    let summary = format!(
        "{} on {} ({}; {}, {} of them never read), {} indeterminate ({} known to have committed)",
        counted(counts.committed, "transaction"),
        counted(counts.keys, "key"),
        counted(counts.reads, "read"),
        counted(counts.appends, "append"),
        grouped(counts.unread),
        grouped(counts.indeterminate),
        grouped(counts.seen),
    );
    match &outcome.decision {
        Decision::Valid if counts.reads == 0 => return unexercised(ID, "No list was read"),
        Decision::Valid => valid(ID, format!("Strict serializable: {summary}")),
        Decision::Undecided { reason } => {
            inconclusive(ID, format!("Undecided: {reason}; checked {summary}"))
        }
        Decision::Violated { findings } => {
            let reason = format!(
                "Not strict serializable ({}); checked {summary}",
                anomalies(findings)
            );
            let findings = findings.iter().cloned();
            let named = findings.map(invalid_values::without_sentinel);
            violated(ID, reason, named.collect::<Vec<_>>())
        }
    }
    .exercised_by(counts.committed)
}
