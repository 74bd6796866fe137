//! Reads the counterexample of a finding from its run.

use elle_rs::history::Event;
use elle_rs::history::file::Reader;
use keyquake_check::{object_histories, read_verdict, with_store};
use keyquake_findings::{Background, FindingContext, FindingOccurrence};
use keyquake_judge::{Judgement, ObjectHistory, Violation};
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

/// Whether the nodes' logs may be quoted. Pages that leave the host omit them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LogExcerpts {
    Included,
    Omitted,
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
    pub fn read(run: &RunDir, occurrence: &FindingOccurrence, logs: LogExcerpts) -> Evidence {
        let check_result = read_verdict(run).ok();
        match check_result
            .as_ref()
            .and_then(|result| violation_of(result, occurrence))
        {
            Some(violation) => {
                let (operations, background) =
                    read_history(run, violation, logs).unwrap_or_default();
                Evidence {
                    observed: violation.explanation.clone(),
                    node: violation.location.node.clone(),
                    counterexample: if violation.ops.is_empty() {
                        Vec::from_iter(disk_location(violation))
                    } else {
                        operations
                    },
                    background,
                }
            }
            None => Evidence {
                observed: occurrence.explanation.clone(),
                ..Evidence::default()
            },
        }
    }
}

/// Returns the location of a violation on disk, unless its explanation already contains it.
fn disk_location(violation: &Violation) -> Option<String> {
    let location = violation.whereabouts();
    (violation.location.file.is_some() && !violation.explanation.contains(&location))
        .then_some(location)
}

/// Returns the lines that describe the operations and the background of a violation.
fn read_history(
    run: &RunDir,
    violation: &Violation,
    logs: LogExcerpts,
) -> Option<(Vec<String>, Vec<String>)> {
    let plan = Plan::parse(&run.read_plan().ok()?).ok()?;
    let mut timeline = Vec::new();
    let events = Reader::open(&run.history())
        .ok()?
        .map_while(Result::ok)
        .inspect(|event| {
            if !matches!(event, Event::Op(_)) {
                timeline.push(event.clone());
            }
        });
    let objects = object_histories(run, &plan);
    let own_history = ObjectHistory::position(&objects, violation)
        .map_or(&[][..], |index| &objects[index..=index]);
    let wanted = violation
        .ops
        .iter()
        .take(OPERATIONS)
        .map(|index| (violation, *index));
    // The callback disables the latency histograms.
    let collected = Collected::read(
        events,
        &Default::default(),
        own_history,
        wanted.clone(),
        Some(&mut |_, _, _| ()),
    );
    let info = run.read_run().ok();
    let operations = wanted
        .filter_map(|(violation, index)| collected.operation(violation, index))
        .map(|one| one.line(|node| node_name(info.as_ref(), node)));
    let recorded = RecordedRun::with_events(&run.history(), timeline, collected.end_ns);
    let background = recorded.ok().and_then(|recorded| {
        let context = with_store(FindingContext::of(&recorded, [violation])?, &plan);
        let logs = (logs == LogExcerpts::Included).then(|| run.logs());
        Some(Background::read(&recorded, &context, logs.as_deref()).describe(violation))
    });
    Some((operations.collect(), background.unwrap_or_default()))
}
