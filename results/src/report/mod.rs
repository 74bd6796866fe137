//! Turns a history and its verdict into reports.
//!
//! The history is read in a single pass, with memory use that does not grow with the number of operations (see
//! [`collect`]). The HTML page, the JUnit file and the terminal summary are all built from the collected data and the
//! verdict.

mod collect;
mod describe;
mod junit;
mod page;
mod sources;
mod status;
mod summary;

use elle_rs::history::Event;
use keyquake_judge::{Judgement, Violation};

use crate::run_info::RunInfo;
pub use collect::{Collected, Completion, Counts};
pub use describe::{
    describe_targets, fault_status, fault_targets, node_name, on_disk_by, seconds, worst_first,
};
pub use junit::{checks as junit_of_checks, render as junit_of_run};
pub use keyquake_record::counted;
pub use page::{STYLE, TimeChart, chart, counterexample, document, invariant_cells, verdict_badge};
pub use sources::{PlannedEffect, ReportSources};
pub use summary::{InvariantLine, Summary};

#[derive(Clone, Debug)]
pub struct Report {
    /// A self-contained page without scripts or external resources.
    pub html: String,
    /// JUnit XML: one test case per invariant.
    pub junit: String,
    /// The summary for the terminal.
    pub summary: Summary,
}

impl Report {
    /// Builds the report of a run from its plan, its events and its verdict.
    pub fn build(
        run: &RunInfo,
        plan_toml: &str,
        events: impl Iterator<Item = Event>,
        judgement: &Judgement,
    ) -> Report {
        Self::build_with(run, plan_toml, events, judgement, &ReportSources::default())
    }

    /// Like [`Self::build`], but also includes the object histories and the evidence collected during the run.
    pub fn build_with(
        run: &RunInfo,
        plan_toml: &str,
        events: impl Iterator<Item = Event>,
        judgement: &Judgement,
        sources: &ReportSources,
    ) -> Report {
        let wanted = shown_operations(judgement);
        let collected = Collected::read(events, &sources.facts, &sources.objects, wanted, None);
        let faults = (Some(collected.proven_faults()), collected.faults().len());
        let view = page::View {
            run,
            plan: plan_toml,
            collected: &collected,
            judgement,
            sources,
        };
        Report {
            html: page::render(&view),
            junit: junit::render(run, judgement),
            summary: Summary::new(faults, judgement).with_run(run),
        }
    }
}

/// The maximum number of findings per invariant that get a table and a diagram. One bad key often causes thousands of
/// similar findings, and the first few are enough.
const FINDINGS_IN_FULL: usize = 8;

/// Returns the operations that the page will show.
fn shown_operations(judgement: &Judgement) -> impl Iterator<Item = (&Violation, u64)> {
    let invariants = judgement.invariants.iter();
    let findings = invariants.flat_map(|one| one.findings.iter().take(FINDINGS_IN_FULL));
    findings.flat_map(|finding| {
        let ops = finding.ops.iter().take(collect::OPERATIONS_PER_FINDING);
        ops.map(move |&index| (finding, index))
    })
}
