//! The page of a run: its timeline, verdicts, counterexamples, faults, and the disk copies kept as evidence.

use std::path::Path;
use std::sync::Arc;

use keyquake_audit::EvidenceIndex;
use keyquake_judge::{InvariantVerdict, Verdict, Violation};
use keyquake_record::FaultInterval;
use keyquake_results::{
    chart, fault_status, fault_targets, invariant_cells, node_name, on_disk_by, seconds,
    shell_quote,
};
use keyquake_runner::with_causes;
use maud::{Html, html};

use super::super::index::IndexedRun;
use super::super::layout::{Medium, Page, command, minute, segment};
use super::super::overview::Overview;
use super::super::site::{OpenRun, Site};
use super::super::zoom_chart::{self, Window};
use super::{Query, error_page, finding_link};

const DEPTH: usize = 2;
/// The maximum number of counterexamples per invariant. The full report shows more, with all their operations.
const FINDINGS: usize = 5;
/// The maximum number of faults, disk copies or sidecar states in a list.
const ROWS: usize = 60;
pub const REPORT: &str = "report.html";
/// The files that the page links to, with their labels.
pub const FILES: [(&str, &str); 5] = [
    (REPORT, "Full report"),
    ("plan.toml", "Plan"),
    ("verdict.json", "Verdict as JSON"),
    ("run.json", "Run as JSON"),
    ("junit.xml", "JUnit"),
];

pub fn page(
    site: &Site,
    overview: &Overview,
    run: &Arc<IndexedRun>,
    query: &Query,
    medium: Medium,
) -> Page {
    let open = match site.open_run(run) {
        Ok(open) => open,
        Err(error) => return error_page(&format!("Run {}", run.id()), &with_causes(&error), DEPTH),
    };
    let invariants = open
        .judgement
        .iter()
        .flat_map(|judgement| &judgement.invariants);
    let invariants: Vec<&InvariantVerdict> = invariants.collect();
    let body = html! {
        (header(overview, &open))
        main {
            @if failure(run).is_none() { (timeline(&open, &invariants, query, medium)) }
            (counterexamples(&open, &invariants))
            (verdicts(&invariants))
            (faults(&open))
            (evidence(&open, medium))
        }
    };
    Page::new(format!("{}, run {}", label(run), run.id()), DEPTH, body)
}

/// Returns the error of a trial that failed to run.
fn failure(run: &IndexedRun) -> Option<&str> {
    run.failure.as_deref().filter(|_| run.verdict.is_none())
}

fn label(run: &IndexedRun) -> &'static str {
    let missing = failure(run).map_or("no verdict", |_| "failed to run");
    run.verdict.map_or(missing, Verdict::as_str)
}

fn header(overview: &Overview, open: &OpenRun) -> Html {
    let run = &open.run;
    let class = run.verdict.unwrap_or(Verdict::Inconclusive).as_str();
    let causes = open
        .judgement
        .iter()
        .flat_map(|judgement| &judgement.causes);
    let is_of_run = |ids: &[String]| ids.iter().any(|id| id == run.id());
    let findings = overview
        .findings
        .iter()
        .filter(|one| is_of_run(&one.listed.finding.trials));
    let files = FILES
        .iter()
        .filter(|(file, _)| run.dir.path().join(file).is_file());
    html! {
        header {
            h1 { "Run " (run.id()) }
            div.banner.(class) {
                p.word { (label(run)) }
                @for cause in causes.take(FINDINGS) {
                    @if let Some(name) = &cause.name { p { strong { (name) } } }
                    p { (keyquake_results::invariant_label(&cause.invariant)) " " (cause.anomaly) ": " (cause.explanation) }
                }
                @if let Some(error) = failure(run) { @for line in error.lines() { p { (line) } } }
                @else if run.verdict.is_none() { p { "The run is still in progress or was interrupted. To check it, run:" } (command(&format!("keyquake check {}", shell_quote(run.id().as_ref())))) }
                @if let Some(problem) = &run.problem { p { (problem) } }
                @if !run.has_data && failure(run).is_none() { p.soft { "This run's history and node disks were removed or are missing." } }
            }
            nav aria-label="Files" {
                @for (file, name) in files { a href=(file) { (name) } }
                @for finding in findings { span { "Finding " (finding_link(finding.id(), DEPTH)) } }
            }
            @if let Some(info) = &run.info {
                dl.facts {
                    dt { "Store" } dd { (info.store_label()) @if let Some(bugs) = info.seeded_bugs() { ", " (bugs) } }
                    dt { "Started" } dd { (minute(info.started)) }
                    @if let Some(early) = &info.ended_early { dt { "Stopped early" } dd { (early) } }
                }
                (command(&info.command))
            }
        }
    }
}

/// Renders the timeline, with a marker for each finding.
fn timeline(
    open: &OpenRun,
    invariants: &[&InvariantVerdict],
    query: &Query,
    medium: Medium,
) -> Html {
    let recording = &open.recording;
    let findings = invariants
        .iter()
        .flat_map(|one| one.findings.iter().take(FINDINGS));
    let timestamps: Vec<u64> = findings.filter_map(|one| time_of(open, one)).collect();
    let is_linked = medium == Medium::Server;
    let window = if is_linked {
        Window::of_query(query, recording.collected.end_ns)
    } else {
        Window::full(recording.collected.end_ns)
    };
    html! {
        h2 id="time" { "Over time" }
        @for problem in &recording.problems { p.soft { (problem) } }
        @if recording.collected.end_ns == 0 { p { "This run has no history to plot." } } @else {
            @if is_linked { (zoom_chart::links(window, recording.collected.end_ns)) }
            (zoom_chart::render(open.run.info.as_ref(), recording, window, &timestamps, is_linked))
            ul.legend {
                li.ok { "■ ok" } li.fail { "■ fail" } li.info { "■ indeterminate" }
                @if !timestamps.is_empty() { li { "red line: an operation in a counterexample" } }
            }
        }
    }
}

/// Returns the time at which a finding occurred.
pub(super) fn time_of(open: &OpenRun, finding: &Violation) -> Option<u64> {
    let on_disk = || {
        let evidence = open.run.dir.read_evidence().ok()??;
        on_disk_by(&evidence, finding, open.recording.collected.end_ns)
    };
    (open
        .recording
        .last_operation_ns(finding)
        .or(finding.time_ns))
    .or_else(on_disk)
}

fn counterexamples(open: &OpenRun, invariants: &[&InvariantVerdict]) -> Html {
    let broken = invariants.iter().filter(|one| !one.findings.is_empty());
    html! {
        @for one in broken {
            h2 { (keyquake_results::invariant_label(&one.id)) " is violated" }
            @for finding in one.findings.iter().take(FINDINGS) { (counterexample(open, finding)) }
            @if let Some(more @ 1..) = one.findings.len().checked_sub(FINDINGS) {
                p {
                    "And " (more) " more"
                    @if open.run.dir.report_html().is_file() { " in the " a href="report.html" { "full report" } }
                    "."
                }
            }
        }
    }
}

fn counterexample(open: &OpenRun, finding: &Violation) -> Html {
    html! {
        article.finding {
            h3 {
                span.anomaly { (finding.anomaly) }
                @if let Some(key) = &finding.key { " " span.tag { "key " (key) } }
                @if let Some(node) = &finding.location.node { " " span.tag { "on " (node) } }
            }
            p.explanation { (finding.explanation) }
            (evidence_of(open, finding))
            @if let Some(time_ns) = time_of(open, finding) {
                a href=(Window::around(time_ns, open.recording.collected.end_ns).link()) {
                    "Show the timeline around " (format!("{:.1} s", seconds(time_ns)))
                }
            }
        }
    }
}

/// Renders the evidence for a finding: a log line, operations, or a location on disk.
pub(super) fn evidence_of(open: &OpenRun, finding: &Violation) -> Html {
    let (info, collected) = (open.run.info.as_ref(), &open.recording.collected);
    let operations: Vec<_> = finding
        .ops
        .iter()
        .take(FINDINGS)
        .filter_map(|op| collected.operation(finding, *op))
        .collect();
    html! {
        @if let Some(excerpt) = &finding.said { pre { (excerpt) } }
        (keyquake_results::counterexample(info, &collected.counterexample(finding)))
        @if !operations.is_empty() {
            ol { @for one in operations { li.wrap { (one.line(|node| node_name(info, node))) } } }
        } @else if finding.location.file.is_some() {
            p.wrap { "Location: " (finding.whereabouts()) }
        }
    }
}

fn verdicts(invariants: &[&InvariantVerdict]) -> Html {
    html! {
        @if !invariants.is_empty() {
            h2 { "Verdicts" }
            table.rows {
                thead { tr { th scope="col" { "Invariant" } th scope="col" { "Verdict" } th scope="col" { "Details" } } }
                tbody { @for one in invariants { tr { (invariant_cells(one)) } } }
            }
        }
    }
}

fn faults(open: &OpenRun) -> Html {
    let recording = &open.recording;
    html! {
        @if !recording.collected.events.faults.is_empty() {
            h2 { "Faults and operator steps" }
            table.rows {
                thead { tr { th scope="col" { "Fault" } th scope="col" { "Outcome" } th scope="col" { "From" } th scope="col" { "Until" } } }
                tbody {
                    @for fault in recording.collected.faults().take(ROWS) {
                        tr {
                            th scope="row" { (fault_name(open, fault)) }
                            td { (fault_status(fault)) }
                            td.nowrap data-name="From" { a href=(Window::around(fault.start_ns(), recording.collected.end_ns).link()) { (clock(fault.start_ns())) } }
                            td.nowrap data-name="Until" { (fault.end_ns().map(clock).unwrap_or_default()) }
                        }
                    }
                }
            }
            @if let Some(more @ 1..) = recording.collected.faults().len().checked_sub(ROWS) { p.soft { "And " (more) " more." } }
        }
    }
}

/// Returns the name of a fault with its nodes: "kill n1 n2".
fn fault_name(open: &OpenRun, fault: &FaultInterval) -> String {
    format!(
        "{} {}",
        fault.title,
        fault_targets(open.run.info.as_ref(), fault)
    )
    .trim_end()
    .to_owned()
}

fn clock(ns: u64) -> String {
    chart::clock((seconds(ns) * 10.0).round() / 10.0)
}

/// Renders the path of a file or subdirectory of the run. It is a link only on the server, because the static export
/// does not include these files.
fn file(path: &str, medium: Medium) -> Html {
    let is_dir = Path::new(path).extension().is_none();
    let segments: Vec<String> = path.split('/').map(segment).collect();
    let address = segments.join("/") + if is_dir { "/" } else { "" };
    html! {
        @match medium {
            Medium::Server => a href=(address) { (path) },
            Medium::Files => (path),
        }
    }
}

fn evidence(open: &OpenRun, medium: Medium) -> Html {
    let evidence = open.run.dir.read_evidence().ok().flatten();
    let EvidenceIndex {
        collections,
        sidecars,
        lost,
        ..
    } = evidence.unwrap_or_default();
    html! {
        @if !collections.is_empty() || !sidecars.is_empty() || !lost.is_empty() {
            h2 { "Evidence" }
            p.soft { "Paths are relative to the run directory, " code { (open.run.dir.path().display()) } }
            @for text in &lost { p { "Not collected: " (text) } }
            details open {
                summary { "Disk copies: " (collections.len()) }
                ul {
                    @for copy in collections.iter().take(ROWS) {
                        li { (clock(copy.time_ns)) ", " (copy.why) ": " (copy.folder) }
                    }
                }
            }
            details {
                summary { "Sidecar states: " (sidecars.len()) }
                ul {
                    @for state in sidecars.iter().take(ROWS) {
                        li {
                            (clock(state.time_ns)) ", " (state.node) ": "
                            @match &state.file { Some(path) => (file(path, medium)), None => "no sidecar" }
                        }
                    }
                }
            }
        }
        @if medium == Medium::Server && open.run.dir.logs().is_dir() { p { "Node logs: " (file("logs", medium)) } }
    }
}
