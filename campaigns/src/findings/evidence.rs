//! Reads the counterexample of a finding from its run.

use elle_rs::history::file::Reader;
use keyquake_check::{object_histories, read_verdict, with_store};
use keyquake_findings::{Background, FindingContext, FindingOccurrence};
use keyquake_judge::{Judgement, Violation};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::{Collected, RunDir, node_name};

/// The number of operations that are listed.
const OPERATIONS: usize = 12;

/// Looks up the first violation of an occurrence in its run's verdict.
pub fn violation_of<'a>(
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
        let check_result = read_verdict(run).ok();
        match check_result
            .as_ref()
            .and_then(|result| violation_of(result, occurrence))
        {
            Some(violation) => Evidence {
                observed: violation.explanation.clone(),
                node: violation.location.node.clone(),
                counterexample: counterexample(run, violation).unwrap_or_default(),
                background: background(run, violation).unwrap_or_default(),
            },
            None => Evidence {
                observed: occurrence.explanation.clone(),
                ..Evidence::default()
            },
        }
    }
}

fn background(run: &RunDir, violation: &Violation) -> Option<Vec<String>> {
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    let recorded = RecordedRun::read_timeline(&run.history()).ok()?;
    let context = with_store(FindingContext::of(&recorded, [violation])?, &plan);
    Some(Background::read(&recorded, &context, &run.logs()).describe(violation))
}

fn counterexample(run: &RunDir, violation: &Violation) -> Option<Vec<String>> {
    if violation.ops.is_empty() {
        let location = violation.whereabouts();
        let is_new =
            violation.location.file.is_some() && !violation.explanation.contains(&location);
        return is_new.then(|| vec![location]);
    }
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    let events = Reader::open(&run.history()).ok()?.map_while(Result::ok);
    let wanted = violation
        .ops
        .iter()
        .take(OPERATIONS)
        .map(|index| (violation, *index));
    let collected = Collected::read(
        events,
        &Default::default(),
        &object_histories(run, &plan),
        wanted.clone(),
        None,
    );
    let info = run.read_run().ok();
    let operations = wanted.filter_map(|(violation, index)| collected.operation(violation, index));
    Some(
        operations
            .map(|one| one.line(|node| node_name(info.as_ref(), node)))
            .collect(),
    )
}
