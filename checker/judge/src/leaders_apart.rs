//! Reports a single finding for all outages that occur while the Raft groups have different leaders.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{RecordedOperation, RecordedRun, TimeApart, counted};

use crate::expectations::Expectations;
use crate::finding::Finding;
use crate::judgement::Judgement;

/// Substrings of the errors that a store returns while its Raft groups have different leaders.
const REJECTIONS: [&str; 2] = ["not leader", "spans multiple shard leaders"];

/// Merges the outages that were caused by the Raft groups having different leaders into a single finding, instead of
/// one per node and workload. An outage qualifies if its operations failed with one of [`REJECTIONS`], and the leaders
/// differed for more than half of the recovery bound after the outage started.
pub(crate) fn merge_outages(
    result: &mut Judgement,
    run: &RecordedRun,
    expectations: &Expectations,
) {
    let (apart, bound_ns) = (&expectations.leaders_apart, expectations.recovery_bound_ns);
    let Some(availability) = result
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
    let mut rejection = None;
    let is_caused = |finding: &mut Finding| {
        let may_be =
            finding.anomaly == Anomaly::Unavailable && finding.time_ns.is_some_and(is_apart);
        let error = may_be.then(|| first_rejection(run, finding)).flatten();
        error.map(|error| rejection.get_or_insert(error)).is_some()
    };
    let outages = Vec::from_iter(availability.findings.extract_if(.., is_caused));
    if let (Some(first), Some(rejection)) = (outages.first(), rejection) {
        availability.findings.push(Finding {
            anomaly: Anomaly::LeadersApart.into(),
            explanation: format!(
                "the store rejected operations while different nodes led the Raft groups ({rejection}). This caused \
                 {}. First outage: {}",
                counted(outages.len(), "outage"),
                first.explanation
            ),
            ops: first.ops.clone(),
            history: first.history.clone(),
            time_ns: first.time_ns,
            ..Finding::default()
        });
    }
}

/// Returns the first error among a finding's operations that matches [`REJECTIONS`].
fn first_rejection(run: &RecordedRun, finding: &Finding) -> Option<String> {
    let mut rejection = None;
    let visit = |operation: RecordedOperation| {
        if rejection.is_none() && finding.ops.contains(&operation.index) {
            let is_rejection = |error: &String| REJECTIONS.iter().any(|part| error.contains(part));
            rejection = operation.error.filter(is_rejection);
        }
    };
    run.operations(finding.history.as_deref(), visit).ok()?;
    rejection
}
