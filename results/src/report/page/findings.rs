//! The findings, and then each violation with its explanation and the operations that demonstrate it.

use elle_rs::history::{Kind, words};
use keyquake_judge::{InvariantVerdict, ObjectHistory, Verdict, Violation};
use maud::{Html, html};

use super::verdict::name_tag;
use super::{View, causes, lifelines};
use crate::report::collect::{Involved, OPERATIONS_PER_FINDING};
use crate::report::describe::shortened;
use crate::report::{FINDINGS_IN_FULL, counted};
use crate::{invariant_label, meaning};

/// The maximum number of findings that get a one-line summary, after those that are shown in full.
const FINDINGS_IN_SHORT: usize = 40;

/// The maximum number of characters of an operation in the table. Transactions can be long.
const ACTION_LENGTH: usize = 400;

/// The maximum number of characters of an explanation.
const EXPLANATION_LENGTH: usize = 4000;

/// Renders the findings, followed by the violations grouped by invariant.
pub fn section(view: &View) -> Html {
    let with_findings: Vec<_> = view
        .judgement
        .invariants
        .iter()
        .filter(|one| !one.findings.is_empty())
        .collect();
    html! {
        section aria-labelledby="findings" {
            h2 id="findings" { "Findings" }
            @if with_findings.is_empty() {
                @match view.judgement.verdict {
                    Verdict::Valid => p { "None." },
                    Verdict::Violated => p { "None were recorded. The table below shows which invariants are violated." },
                    Verdict::Inconclusive => p { "None. The table below shows which invariants are inconclusive, and why." },
                }
            }
            (causes::list(view))
            @if !with_findings.is_empty() && !view.judgement.causes.is_empty() { h2 { "Violations" } }
            @for one in with_findings { (of_invariant(view, one)) }
        }
    }
}

fn of_invariant(view: &View, invariant: &InvariantVerdict) -> Html {
    let rest = invariant
        .findings
        .get(FINDINGS_IN_FULL..)
        .unwrap_or_default();
    html! {
        @for finding in invariant.findings.iter().take(FINDINGS_IN_FULL) {
            (in_full(view, invariant, finding))
        }
        @if !rest.is_empty() {
            details {
                summary { (counted(rest.len() as u64, "more violation")) " for " (invariant_label(&invariant.id)) }
                ul {
                    @for finding in rest.iter().take(FINDINGS_IN_SHORT) {
                        li.wrap { strong { (finding.anomaly) } ": " (shortened(&finding.explanation, ACTION_LENGTH)) }
                    }
                }
                @if let Some(hidden @ 1..) = rest.len().checked_sub(FINDINGS_IN_SHORT) {
                    p.soft { "And " (counted(hidden as u64, "more violation")) " in verdict.json." }
                }
            }
        }
    }
}

fn in_full(view: &View, invariant: &InvariantVerdict, finding: &Violation) -> Html {
    let involved = view.collected.counterexample(finding);
    let lost = finding.ops.len().min(OPERATIONS_PER_FINDING) - involved.len();
    let objects = &view.collected.objects;
    let file =
        ObjectHistory::position(objects, finding).map(|position| objects[position].name.as_str());
    html! {
        article.finding.inconclusive[invariant.verdict == Verdict::Inconclusive] {
            h3 {
                span.id { (invariant.id) } " " (name_tag(&invariant.id)) " · " span.anomaly { (finding.anomaly) }
                @if let Some(key) = finding.key { span.tag { " · key " (key) } }
                @if let Some(node) = &finding.location.node { span.tag { " · " (node) } }
            }
            @if let Some(meaning) = meaning(&invariant.id) {
                p.soft { (invariant.id) " holds when " (meaning) "." }
            }
            p.explanation { (shortened(&finding.explanation, EXPLANATION_LENGTH)) }
            @if let Some(excerpt) = finding.said.as_ref().filter(|excerpt| !finding.explanation.contains(*excerpt)) {
                (causes::log_excerpt(excerpt))
            }
            @if !involved.is_empty() {
                (lifelines::counterexample(Some(view.run), &involved))
                (table(view, &involved, file))
            }
            @if let Some(hidden @ 1..) = finding.ops.len().checked_sub(OPERATIONS_PER_FINDING) {
                p.soft { "And " (counted(hidden as u64, "more operation")) " in verdict.json." }
            }
            @if lost > 0 {
                p.soft { (not_found(lost as u64, file)) }
            }
        }
    }
}

/// Renders the operations of a finding. If they come from an object history, `file` is its name, and operations are
/// identified by line number, as in the explanation.
fn table(view: &View, involved: &[&Involved], file: Option<&str>) -> Html {
    html! {
        div.scroll {
            table {
                caption { "Operations involved" @if let Some(file) = file { ", in " (file) } }
                thead { tr {
                    th.num scope="col" { @if file.is_some() { "Line" } @else { "Index" } }
                    th scope="col" { "Process" }
                    th scope="col" { "Node" }
                    th scope="col" { "Operation" }
                    th scope="col" { "Outcome" }
                    th.num scope="col" { "Started" }
                    th.num scope="col" { "Completed" }
                } }
                tbody { @for one in involved { (row(view, one, one.index + u64::from(file.is_some()))) } }
            }
        }
    }
}

fn not_found(lost: u64, file: Option<&str>) -> String {
    let verb = if lost == 1 { "is" } else { "are" };
    format!(
        "{} of this violation {verb} missing from {}.",
        counted(lost, "operation"),
        file.unwrap_or("the history")
    )
}

fn row(view: &View, one: &Involved, number: u64) -> Html {
    let completion = one.completion.as_ref();
    let error = completion.and_then(|done| done.error.as_ref());
    let completion = completion.map_or_else(
        || "never".to_owned(),
        |done| words::time(done.time_ns).to_string(),
    );
    html! {
        tr {
            td.num { (number) }
            td { (one.process) }
            td { (one.node.map_or_else(|| "–".to_owned(), |node| view.run.node_name(node))) }
            td.wrap { (shortened(&one.action, ACTION_LENGTH)) }
            td.wrap.(outcome_class(one.outcome())) {
                (outcome(one.outcome()))
                @if let Some(error) = error { span.meaning { (shortened(error, ACTION_LENGTH)) } }
            }
            td.num { (words::time(one.began_ns).to_string()) }
            td.num { (completion) }
        }
    }
}

fn outcome(kind: Kind) -> &'static str {
    match kind {
        Kind::Invoke => "no response",
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Info => "info",
    }
}

fn outcome_class(kind: Kind) -> &'static str {
    match kind {
        Kind::Ok => "ok",
        Kind::Fail => "fail",
        Kind::Invoke | Kind::Info => "info",
    }
}
