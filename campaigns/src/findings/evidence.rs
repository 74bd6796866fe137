//! Reads the counterexample of a finding from its run.

use elle_rs::history::file::Reader;
use keyquake_check::{object_histories, with_store};
use keyquake_findings::{Background, FindingContext, FindingOccurrence};
use keyquake_judge::{Judgement, Violation};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::{Collected, RunDir, node_name};

/// The number of operations that are listed.
const OPERATIONS: usize = 12;

/// Looks up the full finding in a run's verdict, given its occurrence in the trial record.
pub fn finding_of<'a>(
    check_result: &'a Judgement,
    occurrence: &FindingOccurrence,
) -> Option<&'a Violation> {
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
    /// One line for the workload, and for each relevant fault, step and log message.
    pub background: Vec<String>,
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
                background: background(run, finding).unwrap_or_default(),
            },
            None => Evidence {
                observed: occurrence.explanation.clone(),
                ..Evidence::default()
            },
        }
    }
}

fn background(run: &RunDir, finding: &Violation) -> Option<Vec<String>> {
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    let recorded = RecordedRun::read_timeline(&run.history()).ok()?;
    let context = with_store(FindingContext::of(&recorded, [finding])?, &plan);
    Some(Background::read(&recorded, &context, &run.logs()).describe(finding))
}

fn counterexample(run: &RunDir, finding: &Violation) -> Option<Vec<String>> {
    if finding.ops.is_empty() {
        let location = finding.whereabouts();
        let is_new = finding.location.file.is_some() && !finding.explanation.contains(&location);
        return is_new.then(|| vec![location]);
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
