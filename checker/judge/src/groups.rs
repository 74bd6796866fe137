//! GROUP-ATOMIC and GROUP-ORDER: transactions over several Raft groups.
//!
//! A history that is strict serializable as a whole holds both. Otherwise each group's part of the transactions is judged
//! alone. If those parts are right, the anomaly lies between the groups: it breaks atomicity if a snapshot would have
//! prevented it, or if it involves a write to several groups that was never answered. Else it breaks only the order.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::Kind;
use keyquake_invariants::{Anomaly, Invariant};

use crate::judgement::{InvariantVerdict, Verdict};
use crate::run::{inconclusive, valid};

/// Anomalies that snapshot isolation forbids although every transaction is seen whole.
const FORKS: [Anomaly; 2] = [Anomaly::GNonadjacent, Anomaly::LongFork];

/// The transactions that write to several groups and have no answer. One of them may have taken effect in part without
/// any read that shows both parts, and its groups can't tell.
#[derive(Default)]
pub(crate) struct OpenWrites {
    /// By the index of the invocation.
    all: BTreeSet<u64>,
    by_process: BTreeMap<u32, u64>,
}

impl OpenWrites {
    /// Takes the next event of a history, with the groups that its operation writes to.
    pub(crate) fn see(&mut self, (index, process, kind): (u64, u32, Kind), written: BTreeSet<u16>) {
        if kind == Kind::Invoke && written.len() > 1 {
            self.all.insert(index);
            self.by_process.insert(process, index);
        } else if let Some(invoked) = self.by_process.remove(&process)
            && kind != Kind::Info
        {
            self.all.remove(&invoked);
        }
    }
}

/// A second check of a history that is not strict serializable.
#[derive(Clone, Copy)]
pub(crate) enum Recheck {
    /// The steps on this group's keys, for strict serializability.
    Group(u16),
    /// All of it, for snapshot isolation.
    Snapshots,
}

/// Leaves in `whole`, the verdict on a workload's transactions, what happened within a group, and gives the verdicts on
/// what happened between them. `recheck` gives `None` where the model has no parts: accounts have only their total.
pub(crate) fn tell_apart<E>(
    whole: &mut InvariantVerdict,
    workload: &str,
    groups: &[u16],
    recheck: impl Fn(Recheck) -> Result<Option<InvariantVerdict>, E>,
    open_writes: impl FnOnce() -> Result<OpenWrites, E>,
) -> Result<Vec<InvariantVerdict>, E> {
    let both = |verdict: fn(Invariant, String) -> InvariantVerdict, reason: &str| {
        let of = |invariant: Invariant| verdict(invariant, format!("{workload}: {reason}"));
        Ok(vec![of(Invariant::GroupAtomic), of(Invariant::GroupOrder)])
    };
    match whole.verdict {
        Verdict::Valid => {
            let reason = format!("strict serializable over {} groups", groups.len());
            return both(valid, &reason);
        }
        Verdict::Inconclusive => return both(inconclusive, &whole.reason),
        Verdict::Violated => {}
    }
    let across = whole.clone();
    let mut parts = Vec::new();
    for &group in groups {
        parts.extend(recheck(Recheck::Group(group))?.map(|part| (group, part)));
    }
    let worst = parts.iter().map(|(_, part)| part.verdict).max();
    whole.verdict = worst.unwrap_or(Verdict::Valid);
    let reasons = parts
        .iter()
        .filter(|(_, part)| part.verdict == whole.verdict);
    let reasons = reasons.map(|(group, part)| format!("within group {group}: {}", part.reason));
    whole.reason = match worst {
        Some(_) => Vec::from_iter(reasons).join("; "),
        None => format!("judged by {}", Invariant::GroupAtomic),
    };
    whole.findings = Vec::from_iter(parts.into_iter().flat_map(|(_, part)| part.findings));
    if whole.verdict == Verdict::Violated {
        let reason =
            "transactions are wrong within a group, so what lies between the groups can't be told";
        return both(inconclusive, reason);
    }
    let as_of = |invariant: Invariant, verdict: InvariantVerdict| InvariantVerdict {
        id: invariant.into(),
        reason: format!("{workload}: {}", verdict.reason),
        ..verdict
    };
    let mut atomic = recheck(Recheck::Snapshots)?.unwrap_or_else(|| across.clone());
    atomic.findings.retain(|one| !one.is_any(&FORKS));
    if !atomic.findings.is_empty() {
        return Ok(vec![as_of(Invariant::GroupAtomic, atomic)]);
    }
    let open = open_writes()?.all;
    let mut findings = across.findings.iter();
    if findings.any(|one| one.ops.iter().any(|op| open.contains(op))) {
        return Ok(vec![as_of(Invariant::GroupAtomic, across)]);
    }
    if atomic.verdict != Verdict::Inconclusive {
        atomic = valid(
            Invariant::GroupAtomic,
            "no transaction was seen in part".to_owned(),
        );
    }
    Ok(vec![
        as_of(Invariant::GroupAtomic, atomic),
        as_of(Invariant::GroupOrder, across),
    ])
}
