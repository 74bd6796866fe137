//! Finds the bugs that kept a trial from testing the rest of its plan, and the plan entries that exposed them.

use std::collections::BTreeMap;

use keyquake_findings::{Circumstance, FindingContext, FindingOccurrence, Severity};
use keyquake_nemesis::PlannedFault;
use keyquake_operator::MEMBER;

/// Returns the index of the plan entry for each finding that terminated a node or left later entries without effect.
/// The keys are finding IDs.
pub(crate) fn disruptions(
    occurrences: &[FindingOccurrence],
    context: &FindingContext,
    schedule: &[PlannedFault],
) -> BTreeMap<String, u32> {
    let effective = context.timeline.effective();
    let last_lost = (0..schedule.len() as u32).rfind(|entry| !effective.contains(entry));
    let located = occurrences
        .iter()
        .filter_map(|one| Some((one, entry_of(one, context)?)));
    let mut blamed = Vec::from_iter(located.clone().filter(|(one, entry)| {
        one.severity == Severity::Availability && (one.said.is_some() || Some(*entry) < last_lost)
    }));
    // An outage has the same ID whatever its cause, so blame it only if no node had failed by then.
    let failures = blamed.iter().filter(|(one, _)| !one.is_timing_related());
    if let Some(first) = failures.map(|(_, entry)| *entry).min() {
        blamed.retain(|(one, entry)| !one.is_timing_related() || *entry < first);
    }
    if blamed.is_empty() {
        // If a store accepts a request that it must reject, the outage that follows is not a finding of its own.
        let steps =
            located.filter(|(one, entry)| one.expected.is_some() && Some(*entry) < last_lost);
        blamed.extend(steps.max_by_key(|(_, entry)| *entry));
    }
    if blamed.is_empty() {
        // A member that joined without keys cannot apply later key changes. Only its disk shows this, so the finding
        // has no time.
        let joined =
            (0..last_lost.unwrap_or(0)).find(|entry| schedule[*entry as usize].kind == &MEMBER);
        let is_keyless = |one: &&FindingOccurrence| {
            one.circumstances()
                .is_some_and(|all| all.contains(&Circumstance::NodeWithoutKeys))
        };
        blamed.extend(occurrences.iter().find(is_keyless).zip(joined));
    }
    blamed
        .into_iter()
        .map(|(one, entry)| (one.signature.id(), entry))
        .collect()
}

/// Returns the entry whose outcome is the finding, or else the last entry that started before it.
fn entry_of(occurrence: &FindingOccurrence, context: &FindingContext) -> Option<u32> {
    let (timeline, time_ns) = (&context.timeline, occurrence.time_ns?);
    let outcome = timeline
        .outcomes
        .iter()
        .find(|one| one.event.time_ns == time_ns);
    let started = timeline
        .faults
        .values()
        .rfind(|fault| fault.start_ns() <= time_ns);
    outcome
        .map(|one| one.event.fault)
        .or(started.map(|fault| fault.position))
}
