//! Makes one finding of the outages that come from different nodes leading the Raft groups.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{RecordedOperation, RecordedRun, TimeApart};

use crate::expectations::Expectations;
use crate::finding::Finding;
use crate::judgement::Judgement;

/// Parts of the errors that a store answers for that reason.
const REFUSALS: [&str; 2] = ["not leader", "spans multiple shard leaders"];

/// Replaces the outages that began with such refusals, if the leaders were apart for most of the recovery bound then.
/// They hit every node and workload in their own way, and would be many findings.
pub(crate) fn unite_outages(
    judgement: &mut Judgement,
    run: &RecordedRun,
    expectations: &Expectations,
) {
    let (apart, bound_ns) = (&expectations.leaders_apart, expectations.recovery_bound_ns);
    let Some(availability) = judgement
        .invariants
        .iter_mut()
        .find(|one| one.id == Invariant::Avail)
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
        let may_be =
            finding.anomaly == Anomaly::Unavailable && finding.time_ns.is_some_and(is_apart);
        let error = may_be.then(|| first_refusal(run, finding)).flatten();
        error.map(|error| refusal.get_or_insert(error)).is_some()
    };
    let outages = Vec::from_iter(availability.findings.extract_if(.., is_caused));
    if let (Some(first), Some(refusal)) = (outages.first(), refusal) {
        availability.findings.push(Finding {
            anomaly: Anomaly::LeadersApart.into(),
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
fn first_refusal(run: &RecordedRun, finding: &Finding) -> Option<String> {
    let mut refusal = None;
    let visit = |operation: RecordedOperation| {
        if refusal.is_none() && finding.ops.contains(&operation.index) {
            let is_refusal = |error: &String| REFUSALS.iter().any(|part| error.contains(part));
            refusal = operation.error.filter(is_refusal);
        }
    };
    run.operations(finding.history.as_deref(), visit).ok()?;
    refusal
}
