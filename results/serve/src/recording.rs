//! The data from one run's histories: what the report uses, plus the details needed to zoom into the timeline and to
//! compare runs.

use std::collections::BTreeMap;

use elle_rs::history::file::Reader;
use keyquake_check::object_histories;
use keyquake_judge::{Judgement, Violation};
use keyquake_plan::Plan;
use keyquake_record::{Facts, facts_path};
use keyquake_results::{Collected, Completion, RunDir};

/// The maximum number of distinct error messages kept. A store may put a unique number in each message.
const ERRORS: usize = 100;
/// The length, in characters, to which error messages are truncated.
const ERROR: usize = 160;

#[derive(Default)]
pub struct Recording {
    /// The faults, the phases, and the operations that findings refer to.
    pub collected: Collected,
    /// The completed operations of each workload.
    pub workloads: BTreeMap<&'static str, Vec<Completion>>,
    /// Each leader, with the time at which it was first observed.
    pub leaders: Vec<(u64, String)>,
    /// The number of operations that returned each error message.
    pub errors: BTreeMap<String, u64>,
    /// Messages about data that could not be read.
    pub problems: Vec<String>,
}

impl Recording {
    /// Loads a run. Unreadable parts are skipped, and their errors are recorded in the result.
    pub fn read(run: &RunDir, judgement: Option<&Judgement>) -> Recording {
        let mut all = Recording::default();
        if run.has_data() {
            all.read_histories(run, judgement);
        }
        match run.read_evidence() {
            Ok(evidence) => {
                let leaders = evidence.into_iter().flat_map(|evidence| evidence.leaders);
                all.leaders = leaders.map(|one| (one.time_ns, one.node)).collect();
            }
            Err(error) => all.problems.push(error.to_string()),
        }
        all
    }

    /// Returns the completion time of a finding's last operation, or its start time if it never completed.
    pub fn last_operation_ns(&self, finding: &Violation) -> Option<u64> {
        let operation = self.collected.operation(finding, *finding.ops.last()?)?;
        let completion = operation.completion.as_ref();
        Some(completion.map_or(operation.began_ns, |completion| completion.time_ns))
    }

    fn read_histories(&mut self, run: &RunDir, judgement: Option<&Judgement>) {
        let mut report_error = |error: &dyn ToString| self.problems.push(error.to_string());
        let facts =
            Facts::read(&facts_path(&run.history())).inspect_err(|error| report_error(error));
        let reader = Reader::open(&run.history()).inspect_err(|error| report_error(error));
        let events = (reader.into_iter().flatten())
            .map_while(|event| event.inspect_err(|error| report_error(error)).ok());
        let plan = run
            .read_plan()
            .ok()
            .and_then(|text| Plan::parse(&text).ok());
        let objects = plan.as_ref().map(|plan| object_histories(run, plan));
        let wanted = (judgement.iter())
            .flat_map(|judgement| &judgement.invariants)
            .flat_map(|invariant| &invariant.findings)
            .flat_map(|finding| finding.ops.iter().map(move |index| (finding, *index)));
        self.collected = Collected::read(
            events,
            &facts.unwrap_or_default(),
            &objects.unwrap_or_default(),
            wanted,
            Some(&mut |workload, completion, error| {
                self.workloads
                    .entry(workload.name())
                    .or_default()
                    .push(completion);
                if let Some(error) = error {
                    let text: String = error.chars().take(ERROR).collect();
                    if self.errors.len() < ERRORS || self.errors.contains_key(&text) {
                        *self.errors.entry(text).or_default() += 1;
                    }
                }
            }),
        );
        if plan.is_none() {
            let text = "failed to read the plan, so only the register and list workloads are shown";
            self.problems.push(text.to_owned());
        }
        self.problems.append(&mut self.collected.unread);
    }
}
