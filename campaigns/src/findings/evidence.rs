//! Reads the counterexample of a finding from its run.

use std::path::Path;

use elle_rs::history::FaultStep;
use elle_rs::history::file::Reader;
use keyquake_check::object_histories;
use keyquake_findings::{FindingContext, FindingOccurrence, power_loss};
use keyquake_judge::{Finding, Judgement};
use keyquake_plan::Plan;
use keyquake_record::{FaultInterval, RecordedRun, fault_number};
use keyquake_results::{Collected, RunDir, node_name};

/// The number of operations that are listed.
const OPERATIONS: usize = 12;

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

/// What a run shows about one of its findings. The lists are empty if the run's data was deleted.
#[derive(Default)]
pub struct Evidence {
    /// The complete explanation, or the shortened one if the run's verdict is no longer available.
    pub observed: String,
    pub node: Option<String>,
    /// One line for each operation in the counterexample, or else its location on disk.
    pub counterexample: Vec<String>,
    /// One line for each disk fault that preceded the violation and concerns its node or its lost writes.
    pub faults: Vec<String>,
}

impl Evidence {
    pub fn read(run: &RunDir, occurrence: &FindingOccurrence) -> Evidence {
        let check_result = run.read_verdict().ok();
        match check_result
            .as_ref()
            .and_then(|result| finding_of(result, occurrence))
        {
            Some(finding) => Evidence {
                observed: finding.explanation.clone(),
                node: finding.location.node.clone(),
                counterexample: counterexample(run, finding).unwrap_or_default(),
                faults: faults(run, finding).unwrap_or_default(),
            },
            None => Evidence {
                observed: occurrence.explanation.clone(),
                ..Evidence::default()
            },
        }
    }
}

fn faults(run: &RunDir, finding: &Finding) -> Option<Vec<String>> {
    let recorded = RecordedRun::read_timeline(&run.history()).ok()?;
    let context = FindingContext::of(&recorded, [finding])?;
    let faults = match power_loss(finding, &context) {
        Some(fault) => vec![fault],
        None => {
            let last_operation = context.operations(finding).map(|one| one.last_ns()).max();
            let seen_ns = finding
                .time_ns
                .or(last_operation)
                .or_else(|| copied_at(run, finding))?;
            context.disk_faults_before(finding, seen_ns)
        }
    };
    let describe = |fault: &FaultInterval| {
        Some(format!(
            "Preceded by fault {} ({}) at {:.1} s: {}",
            fault_number(fault.position),
            fault.title,
            fault.start_ns() as f64 / 1e9,
            fault.at(FaultStep::Effective)?.evidence
        ))
    };
    Some(faults.into_iter().filter_map(describe).collect())
}

/// Returns when the file of a finding was copied, or `u64::MAX` if the finding concerns the final state of a node.
fn copied_at(run: &RunDir, finding: &Finding) -> Option<u64> {
    let index = run.read_evidence().ok()??;
    let file = Path::new(finding.location.file.as_deref().unwrap_or_default());
    let sidecars = index
        .sidecars
        .iter()
        .filter_map(|copy| Some((copy.file.as_ref()?, copy.time_ns)));
    let disks = index
        .collections
        .iter()
        .map(|copy| (&copy.folder, copy.time_ns));
    let copy = sidecars
        .chain(disks)
        .find(|(path, _)| file.starts_with(path));
    Some(copy.map_or(u64::MAX, |(_, time_ns)| time_ns))
}

fn counterexample(run: &RunDir, finding: &Finding) -> Option<Vec<String>> {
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
