//! Reads the counterexample of a finding from its run.

use elle_rs::history::FaultStep;
use elle_rs::history::file::Reader;
use keyquake_check::object_histories;
use keyquake_findings::FindingOccurrence;
use keyquake_judge::{Finding, Judgement};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::{Collected, RunDir, node_name};

/// The number of operations that are listed.
const OPERATIONS: usize = 12;
const POWER_LOSS: &str = "power-loss";

/// Looks up the full finding in a run's verdict, given its occurrence in the trial record.
pub fn finding_of<'a>(
    check_result: &'a Judgement,
    occurrence: &FindingOccurrence,
) -> Option<&'a Finding> {
    let findings = &check_result.invariant(&occurrence.invariant)?.findings;
    // The occurrence may have a shortened copy of the explanation.
    let start = occurrence.explanation.trim_end_matches('…');
    findings
        .iter()
        .find(|one| one.anomaly == occurrence.anomaly && one.explanation.starts_with(start))
}

/// Returns the complete explanation of an occurrence, or the shortened one if the run's verdict is no longer available.
pub fn observed(run: &RunDir, occurrence: &FindingOccurrence) -> String {
    let check_result = run.read_verdict().ok();
    let finding = check_result
        .as_ref()
        .and_then(|check_result| finding_of(check_result, occurrence));
    finding
        .map_or(&occurrence.explanation, |finding| &finding.explanation)
        .clone()
}

/// Returns one line for each operation in the counterexample, or else the counterexample's location on disk. Returns
/// nothing if the run's data was deleted.
pub fn evidence(run: &RunDir, occurrence: &FindingOccurrence) -> Vec<String> {
    let mut lines = read(run, occurrence).unwrap_or_default();
    lines.extend(power_loss(run));
    lines
}

/// Describes the files changed by the last power loss in a run.
pub fn power_loss(run: &RunDir) -> Option<String> {
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    plan.faults
        .iter()
        .find(|fault| fault.kind.name == POWER_LOSS)?;
    let faults = RecordedRun::read_timeline(&run.history())
        .ok()?
        .timeline
        .faults;
    let losses = faults
        .values()
        .filter(|fault| fault.facts.kind == POWER_LOSS);
    let last = losses
        .filter_map(|fault| fault.at(FaultStep::Effective))
        .next_back()?;
    Some(format!(
        "Last power loss, at {:.1} s: {}",
        last.time_ns as f64 / 1e9,
        last.evidence
    ))
}

fn read(run: &RunDir, occurrence: &FindingOccurrence) -> Option<Vec<String>> {
    let check_result = run.read_verdict().ok()?;
    let finding = finding_of(&check_result, occurrence)?;
    if finding.ops.is_empty() {
        return finding
            .location
            .file
            .as_ref()
            .map(|_| vec![finding.whereabouts()]);
    }
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    let events = Reader::open(&run.history()).ok()?.map_while(Result::ok);
    let wanted = finding
        .ops
        .iter()
        .take(OPERATIONS)
        .map(|index| (finding, *index));
    let collected = Collected::read(
        events,
        &Default::default(),
        &object_histories(run, &plan),
        wanted.clone(),
        None,
    );
    let info = run.read_run().ok();
    let operations = wanted.filter_map(|(finding, index)| collected.operation(finding, index));
    Some(
        operations
            .map(|one| one.line(|node| node_name(info.as_ref(), node)))
            .collect(),
    )
}
