//! GROUP-ATOMIC and GROUP-ORDER: transactions that span several Raft groups.
//!
//! A strict serializable history satisfies both invariants. For any other history, each group's part of the
//! transactions is checked separately. If all parts are correct, the anomaly spans groups. Such an anomaly violates
//! atomicity if snapshot isolation would have prevented it, or if it involves an indeterminate write to several groups.
//! Otherwise it violates only GROUP-ORDER.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::Kind;
use keyquake_invariants::{Anomaly, Invariant};

use crate::finding::Finding;
use crate::judgement::{InvariantVerdict, Verdict};
use crate::run::{inconclusive, unexercised, valid};

/// The anomalies that violate snapshot isolation but not atomicity: no read observes only part of a transaction.
const FORKS: [Anomaly; 2] = [Anomaly::GNonadjacent, Anomaly::LongFork];

/// The transactions that span several groups.
#[derive(Default)]
pub(crate) struct CrossGroup {
    /// The number of acknowledged transactions that access several groups, and of those that write to several.
    accesses: u64,
    writes: u64,
    /// The invocation indices of the indeterminate writes to several groups. Such a transaction may have taken effect in
    /// only some of its groups. This can cause an anomaly even if no single read spans the groups, and checking each
    /// group separately can't detect it.
    indeterminate: BTreeSet<u64>,
    by_process: BTreeMap<u32, u64>,
}

impl CrossGroup {
    /// Processes the next event of a history. `steps` has the group of each step, and whether the step writes.
    pub(crate) fn add(
        &mut self,
        (index, process, kind): (u64, u32, Kind),
        steps: impl Iterator<Item = (u16, bool)>,
    ) {
        let (mut accessed, mut written) = (BTreeSet::new(), BTreeSet::new());
        for (group, writes) in steps {
            accessed.insert(group);
            written.extend(writes.then_some(group));
        }
        if kind == Kind::Ok {
            self.accesses += u64::from(accessed.len() > 1);
            self.writes += u64::from(written.len() > 1);
        }
        if kind == Kind::Invoke && written.len() > 1 {
            self.indeterminate.insert(index);
            self.by_process.insert(process, index);
        } else if let Some(invoked) = self.by_process.remove(&process)
            && kind != Kind::Info
        {
            self.indeterminate.remove(&invoked);
        }
    }

    /// Sets the number of transactions that exercised GROUP-ATOMIC or GROUP-ORDER.
    fn count(&self, verdict: InvariantVerdict) -> InvariantVerdict {
        let (count, missing) = if verdict.id == Invariant::GroupAtomic {
            (
                self.writes,
                "No acknowledged transaction wrote to several groups",
            )
        } else {
            (
                self.accesses,
                "No acknowledged transaction accessed several groups",
            )
        };
        if count == 0 && verdict.verdict == Verdict::Valid {
            return unexercised(verdict.id, missing);
        }
        verdict.exercised_by(count)
    }
}

/// A second check of a history that is not strict serializable.
#[derive(Clone, Copy)]
pub(crate) enum Recheck {
    /// Checks strict serializability, using only the transaction steps that access this group's keys.
    Group(u16),
    /// Checks snapshot isolation, using the complete history.
    Snapshots,
}

/// Splits `combined`, the verdict on a workload's transactions. On return, `combined` covers only anomalies within a
/// group, and the returned verdicts cover the cross-group anomalies.
///
/// `recheck` returns `None` if the model can't be split by group, as for bank accounts, where only the total is
/// checked.
pub(crate) fn split_verdict<E>(
    combined: &mut InvariantVerdict,
    workload: &str,
    groups: &[u16],
    recheck: impl Fn(Recheck) -> Result<Option<InvariantVerdict>, E>,
    cross_group: impl FnOnce() -> Result<CrossGroup, E>,
) -> Result<Vec<InvariantVerdict>, E> {
    let transactions = cross_group()?;
    let verdicts = attribute(
        combined,
        workload,
        groups,
        recheck,
        &transactions.indeterminate,
    )?;
    Ok(verdicts
        .into_iter()
        .map(|one| transactions.count(one))
        .collect())
}

fn attribute<E>(
    combined: &mut InvariantVerdict,
    workload: &str,
    groups: &[u16],
    recheck: impl Fn(Recheck) -> Result<Option<InvariantVerdict>, E>,
    open: &BTreeSet<u64>,
) -> Result<Vec<InvariantVerdict>, E> {
    let both = |verdict: fn(Invariant, String) -> InvariantVerdict, reason: &str| {
        let of = |invariant: Invariant| verdict(invariant, format!("{workload}: {reason}"));
        Ok(vec![of(Invariant::GroupAtomic), of(Invariant::GroupOrder)])
    };
    match combined.verdict {
        Verdict::Valid => {
            let reason = format!("Strict serializable across {} groups", groups.len());
            return both(valid, &reason);
        }
        Verdict::Inconclusive => return both(inconclusive, &combined.reason),
        Verdict::Violated => {}
    }
    let mut across = combined.clone();
    let mut parts = Vec::new();
    for &group in groups {
        parts.extend(recheck(Recheck::Group(group))?.map(|part| (group, part)));
    }
    let worst = parts.iter().map(|(_, part)| part.verdict).max();
    combined.verdict = worst.unwrap_or(Verdict::Valid);
    let reasons = parts
        .iter()
        .filter(|(_, part)| part.verdict == combined.verdict);
    let reasons = reasons.map(|(group, part)| format!("Within group {group}: {}", part.reason));
    combined.reason = match worst {
        Some(_) => Vec::from_iter(reasons).join("; "),
        None => format!("See {}", Invariant::GroupAtomic),
    };
    combined.findings = Vec::from_iter(parts.into_iter().flat_map(|(_, part)| part.findings));
    if combined.verdict == Verdict::Violated {
        let reason = "Cross-group consistency cannot be checked, because there are violations within a group";
        return both(inconclusive, reason);
    }
    let as_of = |invariant: Invariant, verdict: InvariantVerdict| InvariantVerdict {
        id: invariant.into(),
        reason: format!("{workload}: {}", verdict.reason),
        ..verdict
    };
    let mut atomic = recheck(Recheck::Snapshots)?.unwrap_or_else(|| across.clone());
    atomic.findings.retain(|one| !one.is_any(&FORKS));
    let is_open = |one: &Finding| one.ops.iter().any(|op| open.contains(op));
    if atomic.findings.is_empty() && across.findings.iter().any(is_open) {
        atomic = across.clone();
        atomic.findings.retain(is_open);
    }
    if !atomic.findings.is_empty() {
        // A partial transaction also has no place in any order, so report only the unrelated anomalies a second time.
        across.findings.retain(|one| {
            !is_open(one)
                && !atomic
                    .findings
                    .iter()
                    .any(|other| other.anomaly == one.anomaly || other.shares_operation(one))
        });
        let mut verdicts = vec![as_of(Invariant::GroupAtomic, atomic)];
        if !across.findings.is_empty() {
            verdicts.push(as_of(Invariant::GroupOrder, across));
        }
        return Ok(verdicts);
    }
    if atomic.verdict != Verdict::Inconclusive {
        atomic = valid(
            Invariant::GroupAtomic,
            "No partially applied transaction was observed".to_owned(),
        );
    }
    Ok(vec![
        as_of(Invariant::GroupAtomic, atomic),
        as_of(Invariant::GroupOrder, across),
    ])
}
