//! GROUP-ATOMIC and GROUP-ORDER: transactions that span several Raft groups.
//!
//! A strict serializable history satisfies both invariants. For any other history, each group's part of the
//! transactions is checked separately. If all parts are correct, the anomaly spans groups. Such an anomaly violates
//! atomicity if snapshot isolation would have prevented it, or if it involves an indeterminate write to several groups.
//! Otherwise it violates only GROUP-ORDER.
//!
//! If a group is incorrect by itself, the keys of its violations are omitted first. Omitting steps adds no dependency,
//! so each anomaly in the rest is real.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Key, Kind};
use elle_rs::levels::Level;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Verdict, Violation};

use crate::expectations::KeyGroups;
use crate::run::{inconclusive, unexercised, valid};

/// The anomalies that violate snapshot isolation but not atomicity: no read observes only part of a transaction.
const FORKS: [Anomaly; 2] = [Anomaly::GNonadjacent, Anomaly::LongFork];

/// The number of times that a group is checked with fewer and fewer keys, before all of its keys are omitted.
const ROUNDS_MAX: usize = 8;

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

/// Selects the keys whose steps are checked, or `None` for the complete history.
pub(crate) type KeyFilter<'a> = Option<&'a dyn Fn(Key) -> bool>;

/// A history of transactions that can be checked again.
pub(crate) trait Recheck {
    type Error;

    /// Returns `None` if the model can't omit keys, as for bank accounts, where only the total is checked.
    fn check(
        &self,
        level: Level,
        keys: KeyFilter<'_>,
    ) -> Result<Option<InvariantVerdict>, Self::Error>;

    /// Returns the keys that the transactions with these invocation indices access.
    fn keys(&self, ops: &BTreeSet<u64>) -> Result<Vec<Key>, Self::Error>;
}

/// Checks a level without the keys on which a single group violates it.
fn check_rest<H: Recheck>(
    history: &H,
    groups: &KeyGroups,
    violated: &[u16],
    level: Level,
) -> Result<Option<InvariantVerdict>, H::Error> {
    let mut omitted_keys = BTreeSet::<Key>::new();
    let mut omitted_groups = violated.to_vec();
    for &group in violated {
        for _ in 0..ROUNDS_MAX {
            let is_kept = |key: Key| groups.of(key) == group && !omitted_keys.contains(&key);
            let findings = history
                .check(level, Some(&is_kept))?
                .map_or(Vec::new(), |part| part.findings);
            if findings.is_empty() {
                omitted_groups.retain(|other| *other != group);
                break;
            }
            let ops = findings.iter().flat_map(|one| &one.ops).copied().collect();
            omitted_keys.extend(
                history
                    .keys(&ops)?
                    .into_iter()
                    .filter(|key| groups.of(*key) == group),
            );
        }
    }
    let is_kept =
        |key: Key| !omitted_keys.contains(&key) && !omitted_groups.contains(&groups.of(key));
    history.check(level, Some(&is_kept))
}

/// Splits `combined`, the verdict on a workload's transactions. On return, `combined` covers only anomalies within a
/// group, and the returned verdicts cover the cross-group anomalies.
pub(crate) fn split_verdict<H: Recheck>(
    combined: &mut InvariantVerdict,
    workload: &str,
    key_groups: &KeyGroups,
    history: &H,
    transactions: &CrossGroup,
) -> Result<Vec<InvariantVerdict>, H::Error> {
    let verdicts = attribute(
        combined,
        workload,
        key_groups,
        history,
        &transactions.indeterminate,
    )?;
    Ok(verdicts
        .into_iter()
        .map(|one| transactions.count(one))
        .collect())
}

fn attribute<H: Recheck>(
    combined: &mut InvariantVerdict,
    workload: &str,
    key_groups: &KeyGroups,
    history: &H,
    open: &BTreeSet<u64>,
) -> Result<Vec<InvariantVerdict>, H::Error> {
    let groups = key_groups.several().unwrap_or_default();
    let both = |verdict: fn(Invariant, String) -> InvariantVerdict, reason: &str| {
        let of = |invariant: Invariant| verdict(invariant, format!("{workload}: {reason}"));
        vec![of(Invariant::GroupAtomic), of(Invariant::GroupOrder)]
    };
    match combined.verdict {
        Verdict::Valid => {
            let reason = format!("Strict serializable across {} groups", groups.len());
            return Ok(both(valid, &reason));
        }
        Verdict::Inconclusive => return Ok(both(inconclusive, &combined.reason)),
        Verdict::Violated => {}
    }
    let across = combined.clone();
    let mut parts = Vec::new();
    for group in groups {
        let is_in_group = |key: Key| key_groups.of(key) == group;
        parts.extend(
            history
                .check(Level::StrictSerializable, Some(&is_in_group))?
                .map(|part| (group, part)),
        );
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
    let violated: Vec<u16> = parts
        .iter()
        .filter(|(_, part)| part.verdict == Verdict::Violated)
        .map(|(group, _)| *group)
        .collect();
    combined.findings = Vec::from_iter(parts.into_iter().flat_map(|(_, part)| part.findings));
    if violated.is_empty() {
        let snapshots = history.check(Level::SnapshotIsolation, None)?;
        return Ok(classify(workload, across, snapshots, open));
    }
    // The rest of the history can violate a cross-group invariant, but cannot show that it holds.
    let reason = "Cross-group consistency was only partly checked, because there are violations within a group";
    let mut verdicts = both(inconclusive, reason);
    let rest = |level| check_rest(history, key_groups, &violated, level);
    if let Some(across) = rest(Level::StrictSerializable)? {
        let found = classify(workload, across, rest(Level::SnapshotIsolation)?, open);
        for (verdict, found) in verdicts.iter_mut().zip(found) {
            if found.verdict == Verdict::Violated {
                *verdict = found;
            }
        }
    }
    Ok(verdicts)
}

/// Assigns cross-group anomalies to GROUP-ATOMIC and GROUP-ORDER, and returns the verdicts in that order. `across` is
/// the verdict on strict serializability, and `snapshots` the one on snapshot isolation.
fn classify(
    workload: &str,
    mut across: InvariantVerdict,
    snapshots: Option<InvariantVerdict>,
    open: &BTreeSet<u64>,
) -> Vec<InvariantVerdict> {
    let as_of = |invariant: Invariant, verdict: InvariantVerdict| InvariantVerdict {
        id: invariant.into(),
        reason: format!("{workload}: {}", verdict.reason),
        ..verdict
    };
    let mut atomic = snapshots.unwrap_or_else(|| across.clone());
    atomic.findings.retain(|one| !one.is_any(&FORKS));
    let is_open = |one: &Violation| one.ops.iter().any(|op| open.contains(op));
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
        return verdicts;
    }
    if atomic.verdict != Verdict::Inconclusive {
        atomic = valid(
            Invariant::GroupAtomic,
            "No partially applied transaction was observed".to_owned(),
        );
    }
    vec![
        as_of(Invariant::GroupAtomic, atomic),
        as_of(Invariant::GroupOrder, across),
    ]
}
