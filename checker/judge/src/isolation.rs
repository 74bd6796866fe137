//! SSER: the list-append transactions are strict serializable.

use elle_rs::history::{Action, Event, Step};
use elle_rs::list_append::{Decision, Level, Malformed, Outcome, certificate, check_store};
use elle_rs::txn::{FromEvents, Store};
use keyquake_invariants::Invariant;

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::groups::{self, OpenWrites, Recheck};
use crate::judgement::{InvariantVerdict, Verdict};
use crate::last_tries::reopened;
use crate::recorded::Recorded;
use crate::run::{Judge, Run, Workload, anomalies, inconclusive, valid, violated};
use crate::{half_transactions, no_value};

const ID: Invariant = Invariant::Sser;

/// All transactions, in the compact form of their checker.
#[derive(Default)]
pub(crate) struct Transactions {
    store: FromEvents,
    malformed: Option<Malformed>,
}

impl Transactions {
    /// The transactions, or the verdict on a history that is malformed.
    fn finish(self) -> Result<Store, InvariantVerdict> {
        let store = match self.malformed {
            None => self.store.finish(),
            Some(error) => Err(error),
        };
        store.map_err(|error| inconclusive(ID, format!("the history is malformed: {error}")))
    }
}

impl Judge for Transactions {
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
        // What can't be paired is no history of transactions either.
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

/// With several Raft groups, leaves to SSER what happened within one, and adds the verdicts on all of them together.
pub(crate) fn tell_groups_apart<H: Recorded + ?Sized>(
    history: &H,
    expectations: &Expectations,
    invariants: &mut Vec<InvariantVerdict>,
    certified: &mut [Certified],
) -> Result<(), H::Error> {
    let key_groups = &expectations.key_groups;
    let position = invariants.iter().position(|one| one.id == ID);
    let (Some(position), Some(groups)) = (position, key_groups.several()) else {
        return Ok(());
    };
    let recheck = |recheck| {
        let mut transactions = Transactions::default();
        history.each(|event| {
            let mut event = reopened(event).into_owned();
            if let (Recheck::Group(group), Event::Op(op)) = (recheck, &mut event)
                && let Action::Txn { steps } = &mut op.action
            {
                steps.retain(|(Step::Append { key, .. } | Step::Read { key, .. })| {
                    key_groups.of(*key) == group
                });
                if steps.is_empty() {
                    return;
                }
            }
            transactions.event(&event);
        })?;
        let level = match recheck {
            Recheck::Group(_) => Level::StrictSerializable,
            Recheck::Snapshots => Level::SnapshotIsolation,
        };
        Ok(Some(match transactions.finish() {
            Ok(store) => verdict(&check_store(&store, level)),
            Err(verdict) => verdict,
        }))
    };
    let open_writes = || {
        let mut open = OpenWrites::default();
        let group = |step: &Step| match step {
            Step::Append { key, .. } => Some(key_groups.of(*key)),
            Step::Read { .. } => None,
        };
        history.each(|event| {
            if let Event::Op(op) = &*reopened(event)
                && let Action::Txn { steps } = &op.action
            {
                open.see(
                    (op.index, op.process, op.kind),
                    steps.iter().filter_map(group).collect(),
                );
            }
        })?;
        Ok(open)
    };
    let whole = &mut invariants[position];
    let was_violated = whole.verdict == Verdict::Violated;
    let mut across = groups::tell_apart(whole, "append", &groups, recheck, open_writes)?;
    if was_violated {
        // The group that lacks an acknowledged half is wrong by itself too, so the checker can't tell these apart.
        let halves = half_transactions::find(history, key_groups)?;
        if !halves.is_empty() {
            let reason = "append: transactions have stayed half done".to_owned();
            across = vec![violated(Invariant::GroupAtomic, reason, halves)];
        }
    }
    if was_violated && whole.verdict != Verdict::Violated {
        for one in certified.iter_mut().filter(|one| one.invariant == ID) {
            one.certificate = Err("each Raft group was judged by itself".to_owned());
        }
    }
    invariants.splice(position + 1..position + 1, across);
    Ok(())
}

fn verdict(outcome: &Outcome) -> InvariantVerdict {
    let counts = outcome.counts;
    if counts.committed == 0 {
        return inconclusive(ID, "no transaction was acknowledged".to_owned());
    }
    let rests_on = format!(
        "{} transactions on {} keys, {} reads and {} appends ({} of them never read), and {} \
         pending transactions ({} of them seen)",
        counts.committed,
        counts.keys,
        counts.reads,
        counts.appends,
        counts.unread,
        counts.indeterminate,
        counts.seen,
    );
    match &outcome.decision {
        Decision::Valid => valid(
            ID,
            format!("one order in real time explains all; it rests on {rests_on}"),
        ),
        Decision::Undecided { reason } => {
            inconclusive(ID, format!("undecided: {reason}; looked at {rests_on}"))
        }
        Decision::Violated { findings } => {
            let reason = format!(
                "not strict serializable ({}); looked at {rests_on}",
                anomalies(findings)
            );
            let findings = findings.iter().cloned();
            let named = findings.map(|one| no_value::name_as("what is no value", one));
            violated(ID, reason, named.collect::<Vec<_>>())
        }
    }
}
