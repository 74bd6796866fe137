//! Makes one finding of the outages that come from different nodes leading the Raft groups.

use std::collections::BTreeSet;

use elle_rs::history::{Event, Kind};
use keyquake_audit::TimeApart;
use keyquake_judge::{Finding, Judgement, LEADERS_APART, object_entries};

use super::StoredRun;

/// Parts of the errors that a store answers for that reason.
const REFUSALS: [&str; 2] = ["not leader", "spans multiple shard leaders"];

/// An event of any history: index, process, kind and error.
type Entry = (u64, u32, Kind, Option<String>);

/// Replaces the outages that began with such refusals, if the leaders were apart for most of the recovery bound then.
/// They hit every node and workload in their own way, and would be many findings.
pub fn unite_outages(
    judgement: &mut Judgement,
    run: &StoredRun,
    apart: &[TimeApart],
    bound_ns: u64,
) {
    let Some(availability) = judgement
        .invariants
        .iter_mut()
        .find(|one| one.id == "AVAIL")
    else {
        return;
    };
    let is_apart = |since_ns: u64| {
        let overlap = |time: &TimeApart| {
            let until_ns = time.until_ns.min(since_ns + bound_ns);
            until_ns.saturating_sub(time.from_ns.max(since_ns))
        };
        2 * apart.iter().map(overlap).sum::<u64>() > bound_ns
    };
    let mut refusal = None;
    let is_caused = |finding: &mut Finding| {
        let may_be = finding.anomaly == "unavailable" && finding.time_ns.is_some_and(is_apart);
        let error = may_be.then(|| first_refusal(run, finding)).flatten();
        error.map(|error| refusal.get_or_insert(error)).is_some()
    };
    let outages = Vec::from_iter(availability.findings.extract_if(.., is_caused));
    if let (Some(first), Some(refusal)) = (outages.first(), refusal) {
        availability.findings.push(Finding {
            anomaly: LEADERS_APART.to_owned(),
            explanation: format!(
                "while different nodes led the Raft groups, the store refused operations ({refusal}); the first of \
                 {} outages: {}",
                outages.len(),
                first.explanation
            ),
            ops: first.ops.clone(),
            history: first.history.clone(),
            time_ns: first.time_ns,
            ..Finding::default()
        });
    }
}

/// The first of these refusals among the operations of a finding.
fn first_refusal(run: &StoredRun, finding: &Finding) -> Option<String> {
    let (mut open, mut refusal) = (BTreeSet::new(), None);
    let mut see = |(index, process, kind, error): Entry| {
        if kind == Kind::Invoke && finding.ops.contains(&index) {
            open.insert(process);
        } else if open.remove(&process) && refusal.is_none() {
            refusal = error.filter(|error| REFUSALS.iter().any(|part| error.contains(part)));
        }
    };
    match &finding.history {
        Some(name) => {
            let path = run.folder.path().join(name);
            for entry in object_entries(&path).ok()?.flatten() {
                see((entry.index, entry.process, entry.kind, entry.error));
            }
        }
        None => {
            let read = run.history.each(|event| {
                if let Event::Op(op) = event {
                    see((op.index, op.process, op.kind, op.error.clone()));
                }
            });
            read.ok()?;
        }
    }
    refusal
}
