//! The page of a finding: its history, affected releases, smallest plan, commands, bug report and log lines.

use keyquake_campaigns::campaign::bug_report;
use keyquake_campaigns::findings::evidence::{Evidence, violation_of};
use keyquake_campaigns::findings::listed::without_duplicates;
use maud::{Markup, html};

use super::super::layout::{Page, command, minute, up};
use super::super::log_lines;
use super::super::overview::{FindingHistory, Overview};
use super::super::site::{OpenRun, Site};
use super::{finding_link, notes, run_link};

const DEPTH: usize = 1;
/// The maximum number of trials listed, newest first.
const TRIALS: usize = 20;

/// Renders the page of a finding. If two findings share the ID, the page shows both.
pub fn page(site: &Site, overview: &Overview, id: &str) -> anyhow::Result<Option<Page>> {
    let mut all: Vec<&FindingHistory> = overview
        .findings
        .iter()
        .filter(|one| one.id() == id)
        .collect();
    if all.is_empty() {
        return Ok(None);
    }
    // Start with the occurrence that reopened the finding.
    all.sort_by_key(|one| !one.listed.is_open());
    let mut body = notes(overview);
    for one in all {
        let shortest = site
            .run(&one.listed.finding.shortest)
            .map(|run| site.open_run(&run))
            .transpose()?;
        body = html! { (body) (finding(overview, one, shortest.as_ref())) };
    }
    Ok(Some(Page::new(format!("Finding {id}"), DEPTH, body)))
}

fn finding(overview: &Overview, one: &FindingHistory, shortest: Option<&OpenRun>) -> Markup {
    let finding = &one.listed.finding;
    let occurrence = &finding.occurrence;
    let details = shortest.map(|open| Evidence::read(&open.run.dir, occurrence));
    let explanation = details
        .as_ref()
        .map_or(&occurrence.explanation, |details| &details.observed);
    let plan = shortest.and_then(|open| open.run.dir.read_plan().ok());
    html! {
        header {
            h1 { "Finding " (finding.id) }
            div.banner.violated {
                p.word { (finding.title) }
                p { strong { "Severity: " } (finding.severity) }
                p { strong { "Expected: " } (occurrence.expectation()) }
                p { strong { "Observed: " } (explanation) }
                @if let Some(circumstances) = finding.only_seen() { p { "Seen only " (circumstances) "." } }
                @if let Some(common) = finding.in_common() { p { (common.replace('`', "\"")) "." } }
                @let status = one.listed.status();
                @if !status.is_empty() { p { strong { "Status: " } (status) } }
            }
            dl.figures {
                div { dt { "Affected trials" } dd { (finding.trials.len()) small { (format!("{:.1} %", finding.rate * 100.0)) " of those that could show it" } } }
                div { dt { "First seen" } dd { small { (minute(finding.first)) } } }
                div { dt { "Last seen" } dd { small { (minute(finding.last)) } } }
            }
        }
        main {
            @if let Some((open, details)) = shortest.zip(details.as_ref()) { (evidence(one, open, &details.background)) }
            @else if let Some(excerpt) = &occurrence.said { h2 { "Log" } pre { (excerpt) } }
            (group(overview, one))
            (history(one))
            @if !finding.symptoms.is_empty() {
                h2 { "Consequences" }
                ul { @for symptom in finding.consequences() { li { (symptom) } } }
            }
            h2 { "Commands" }
            p { "Measure how often this finding reproduces, and search for a smaller plan that reproduces it:" }
            (command(&format!("keyquake replay {}", finding.id)))
            (command(&format!("keyquake shrink {}", finding.id)))
            p { "Save the plan as a regression test, or accept the finding so that it no longer fails campaigns:" }
            (command(&format!("keyquake findings pin {0} {0}.toml", finding.id)))
            (command(&format!("keyquake findings accept {} --reason 'issue 123'", finding.id)))
            h2 { "Smallest plan" }
            @match shortest {
                Some(_) => p { "From run " (run_link(&finding.shortest, DEPTH)) ":" },
                None => p { "Run " (finding.shortest) " was deleted." },
            }
            @if let Some(plan) = &plan { pre.long tabindex="0" { (plan) } }
            @if let Some(open) = shortest {
                h2 { "Bug report" }
                p { "Click to select the text:" }
                pre.command.long tabindex="0" { (bug_report::markdown(finding, &open.run.dir)) }
            }
            h2 { "Trials" }
            ul { @for id in finding.trials.iter().rev().take(TRIALS) { li { @if overview.stored.contains(id) { (run_link(id, DEPTH)) } @else { (id) " (not stored here)" } } } }
            @if let Some(more @ 1..) = finding.trials.len().checked_sub(TRIALS) {
                p.soft { "Earlier trials not shown: " (more) "." }
            }
        }
    }
}

/// Renders the other findings with the same probable cause.
fn group(overview: &Overview, one: &FindingHistory) -> Markup {
    let all = overview.findings.iter().map(|other| &other.listed);
    let others =
        all.filter(|other| other.group == one.listed.group && other.finding.id != one.id());
    html! {
        @if let Some(group) = &one.listed.group {
            h2 { "Probable cause" }
            p { (group.cause) ". Other findings in this group:" }
            ul { @for other in without_duplicates(others) { li { (finding_link(&other.finding.id, DEPTH)) " " (other.finding.title) } } }
            (command(&format!("keyquake findings accept {} --group --reason 'issue 123'", one.id())))
        }
    }
}

/// Renders the counterexample and the surrounding log lines from the trial with the smallest plan.
fn evidence(one: &FindingHistory, open: &OpenRun, background: &[String]) -> Markup {
    let occurrence = &one.listed.finding.occurrence;
    let finding = open
        .judgement
        .as_ref()
        .and_then(|judgement| violation_of(judgement, occurrence));
    html! {
        @if let Some(finding) = finding {
            h2 { "Counterexample" }
            article.finding {
                // Repeat the explanation only if there is nothing else to show.
                @if finding.ops.is_empty() && finding.location.file.is_none() && background.is_empty() { p.wrap { (finding.explanation) } }
                (super::run::evidence_of(open, finding))
                @for line in background { p.wrap { (line) } }
                p.soft { "In run " (run_link(open.run.id(), DEPTH)) "." }
            }
        }
        (logs(one, open))
    }
}

/// Renders how often the finding occurred in each campaign and on each release.
fn history(one: &FindingHistory) -> Markup {
    let campaigns = one
        .campaigns
        .iter()
        .map(|(began, counts)| (minute(*began), *counts));
    let releases = one
        .releases
        .iter()
        .map(|(release, counts)| (release.clone(), *counts));
    html! {
        @if !one.campaigns.is_empty() {
            h2 { "Campaigns" }
            (rates("Campaign", campaigns))
        }
        h2 { "Releases" }
        (rates("Release", releases))
        details {
            summary { "Builds" }
            ul { @for build in &one.listed.finding.builds { li { code { (build) } } } }
        }
    }
}

fn rates(what: &str, rows: impl Iterator<Item = (String, (usize, usize))>) -> Markup {
    html! {
        table {
            thead { tr { th scope="col" { (what) } th scope="col" { "Affected trials" } th scope="col" { "Rate" } } }
            tbody {
                @for (name, (shown, all)) in rows {
                    tr {
                        th scope="row" { (name) }
                        @if all == 0 { td.nowrap { "not tested" } td {} } @else {
                            td.nowrap { (shown) " of " (all) }
                            td { progress max=(all) value=(shown) aria-label={ (shown) " of " (all) } {} }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the log lines around the time at which the finding occurred in the trial with the smallest plan.
fn logs(one: &FindingHistory, open: &OpenRun) -> Markup {
    let occurrence = &one.listed.finding.occurrence;
    let time_ns = occurrence.time_ns.or_else(|| {
        open.recording
            .last_operation_ns(violation_of(open.judgement.as_ref()?, occurrence)?)
    });
    let nodes = time_ns.map(|time_ns| log_lines::around(&open.run.dir, time_ns));
    html! {
        @if let Some(time_ns) = time_ns {
            @let time = format!("{:.1} s", time_ns as f64 / 1e9);
            h2 { "Logs around " (time) }
            @for node in nodes.iter().flatten() {
                h3 { (node.node) }
                pre.log { (node.lines.join("\n")) }
            }
            @if nodes.iter().flatten().next().is_none() { p { "No node logged anything at that time, or the logs were removed." } }
            p {
                a href={ (up(DEPTH)) "runs/" (super::segment(open.run.id())) "/index.html"
                    (super::super::zoom_chart::Window::around(time_ns, open.recording.collected.end_ns).link()) } { "Show the timeline at this time" }
            }
        }
    }
}
