//! Turns a history and its judgement into reports.
//!
//! The history is read once, front to back; what is kept does not grow with the
//! number of operations ([`collect`]). Page, JUnit file and terminal lines are
//! all made from that and from the judgement.

mod collect;
mod describe;
mod junit;
mod page;
mod summary;

use elle_rs::history::Event;
use keyquake_audit::EvidenceIndex;
use keyquake_judge::{Finding, Judgement, ObjectHistory};

use crate::run_info::RunInfo;
pub use collect::{Collected, Completion, Counts};
pub use describe::{fault_status, fault_targets, node_name, seconds};
pub use junit::{checks as junit_of_checks, render as junit_of_run};
pub use page::{STYLE, TimeChart, chart, counterexample, document, invariant_cells, verdict_badge};
pub use summary::{InvariantLine, Summary, symbol};

#[derive(Clone, Debug)]
pub struct Report {
    /// One self-contained page: no script, nothing loaded from anywhere.
    pub html: String,
    /// JUnit XML: one test case per invariant.
    pub junit: String,
    /// A few lines for the terminal.
    pub summary: Summary,
}

impl Report {
    /// Builds the report of a run from its plan, its events and its judgement.
    pub fn build(
        run: &RunInfo,
        plan_toml: &str,
        events: impl Iterator<Item = Event>,
        judgement: &Judgement,
    ) -> Report {
        Self::build_with(run, plan_toml, events, &[], judgement, None)
    }

    /// The same, with the histories of workloads that have their own, and with what was collected while
    /// the run went on.
    pub fn build_with(
        run: &RunInfo,
        plan_toml: &str,
        events: impl Iterator<Item = Event>,
        objects: &[ObjectHistory],
        judgement: &Judgement,
        evidence: Option<&EvidenceIndex>,
    ) -> Report {
        let collected = Collected::read(events, objects, shown_operations(judgement), None);
        let faults = (collected.proven_faults(), collected.faults().len());
        let view = page::View {
            run,
            plan: plan_toml,
            collected: &collected,
            judgement,
            evidence,
        };
        Report {
            html: page::render(&view),
            junit: junit::render(run, judgement),
            summary: Summary::new(run, faults, judgement),
        }
    }
}

/// Findings shown with table and picture, per invariant. One broken key is often
/// broken a thousand times, and the first few say it all.
const FINDINGS_IN_FULL: usize = 8;

/// The operations that the page will show.
fn shown_operations(judgement: &Judgement) -> impl Iterator<Item = (&Finding, u64)> {
    let invariants = judgement.invariants.iter();
    let findings = invariants.flat_map(|one| one.findings.iter().take(FINDINGS_IN_FULL));
    findings.flat_map(|finding| {
        let ops = finding.ops.iter().take(collect::OPERATIONS_PER_FINDING);
        ops.map(move |&index| (finding, index))
    })
}

/// `1 finding`, `2 findings`; thousands are set apart by thin spaces.
pub fn counted(count: u64, noun: &str) -> String {
    format!(
        "{} {noun}{}",
        describe::grouped(count),
        if count == 1 { "" } else { "s" }
    )
}
