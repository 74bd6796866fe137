//! Corrects the names of cycles that depend on an inferred version order.
//!
//! An inference rule holds only at the levels that imply it. A cycle of inferred write-write edges resembles a G0, but
//! does not rule out read uncommitted. It proves a G1c if writes must follow reads, and a G-single if transactions must
//! be visible atomically.

use crate::levels::Level;
use crate::txn::{Decision, Outcome, Proof};

/// Returns the suffix of a G0 or G1c anomaly, such as `-realtime`, or `None` for any other anomaly.
fn suffix(anomaly: &str) -> Option<&str> {
    anomaly
        .strip_prefix("G0")
        .or_else(|| anomaly.strip_prefix("G1c"))
}

fn rename(anomaly: &mut String, kind: &str) {
    if let Some(suffix) = suffix(anomaly) {
        *anomaly = format!("{kind}{suffix}");
    }
}

/// Replaces the G0 and G1c findings with those that `check` confirms at the weakest levels that forbid them.
pub(crate) fn reclassify(outcome: &mut Outcome, check: impl Fn(Level) -> Outcome) {
    let Decision::Violated { findings } = &mut outcome.decision else {
        return;
    };
    let Some(first) = findings
        .iter()
        .position(|finding| suffix(&finding.anomaly).is_some())
    else {
        return;
    };
    let (mut confirmed, mut proof) = (Vec::new(), None);
    for (kind, base) in [
        ("G0", Level::ReadUncommitted),
        ("G1c", Level::ReadCommitted),
    ] {
        let level = Level::all()
            .find(|level| level.without_time() == base && level.orders() == outcome.level.orders());
        let weaker = level.filter(|_| outcome.level.forbids(kind)).map(&check);
        let Some(Outcome {
            decision: Decision::Violated {
                findings: mut cycles,
            },
            proof: Proof::Cycle(mut name, edges),
            ..
        }) = weaker
        else {
            continue;
        };
        cycles.retain(|cycle| suffix(&cycle.anomaly).is_some());
        // A cycle that already has the right name needs the fewest inferences.
        cycles.sort_by_key(|cycle| !cycle.anomaly.starts_with(kind));
        cycles
            .iter_mut()
            .for_each(|cycle| rename(&mut cycle.anomaly, kind));
        cycles.dedup_by(|a, b| a.anomaly == b.anomaly);
        confirmed.extend(cycles);
        rename(&mut name, kind);
        proof.get_or_insert(Proof::Cycle(name, edges));
    }
    let inferred =
        Vec::from_iter(findings.extract_if(.., |finding| suffix(&finding.anomaly).is_some()));
    for mut cycle in inferred {
        let is_replaced = confirmed
            .iter()
            .any(|other| suffix(&other.anomaly) == suffix(&cycle.anomaly));
        rename(&mut cycle.anomaly, "G-single");
        if !is_replaced
            && findings
                .iter()
                .chain(&confirmed)
                .all(|other| other.anomaly != cycle.anomaly)
        {
            confirmed.push(cycle);
        }
    }
    findings.splice(first..first, confirmed);
    if let Proof::Cycle(name, _) = &mut outcome.proof
        && suffix(name).is_some()
    {
        match proof {
            Some(proof) => outcome.proof = proof,
            None => rename(name, "G-single"),
        }
    }
}
