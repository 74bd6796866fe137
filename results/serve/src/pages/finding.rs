//! A finding: its history, the releases that show it, the smallest plan, commands, a bug report, log lines.

use keyquake_campaigns::campaign::bug_report;
use keyquake_campaigns::findings::evidence::{finding_of, observed, power_loss};
use maud::{Markup, html};

use super::super::layout::{Page, command, minute, up};
use super::super::log_lines;
use super::super::overview::{FindingHistory, Overview};
use super::super::site::{OpenRun, Site};
use super::latest::acceptance;
use super::{notes, run_link};

const DEPTH: usize = 1;
/// Trials that are listed, the latest first.
const TRIALS: usize = 20;

/// Two findings may share an id; then both are on the page.
pub fn page(site: &Site, overview: &Overview, id: &str) -> anyhow::Result<Option<Page>> {
    let all = overview.findings.iter().filter(|one| one.id() == id);
    let all: Vec<&FindingHistory> = all.collect();
    if all.is_empty() {
        return Ok(None);
    }
    let mut body = notes(overview);
    for one in all {
        let shortest = overview.run(&one.listed.finding.shortest);
        let shortest = shortest.map(|run| site.open_run(run)).transpose()?;
        body = html! { (body) (finding(overview, one, shortest.as_ref())) };
    }
    Ok(Some(Page::new(format!("Finding {id}"), DEPTH, body)))
}

fn finding(overview: &Overview, one: &FindingHistory, shortest: Option<&OpenRun>) -> Markup {
    let finding = &one.listed.finding;
    let sighting = &finding.sighting;
    let explanation = shortest.map_or_else(
        || sighting.explanation.clone(),
        |open| observed(&open.run.folder, sighting),
    );
    let plan = shortest.and_then(|open| open.run.folder.read_plan().ok());
    html! {
        header {
            h1 { "Finding " (finding.id) }
            div.banner.violated {
                p.word { (finding.title) }
                p { strong { "Severity: " } (finding.severity) }
                p { strong { "Expected: " } (sighting.expectation()) }
                p { strong { "Observed: " } (explanation) }
                @if let Some(circumstances) = finding.only_seen() { p { "Seen only " (circumstances) "." } }
                @if let Some(common) = finding.in_common() { p { (common.replace('`', "\"")) "." } }
                p.soft { (acceptance(one)) }
            }
            dl.figures {
                div { dt { "Trials that show it" } dd { (finding.trials.len()) small { (format!("{:.1} %", finding.rate * 100.0)) " of all" } } }
                div { dt { "First seen" } dd { small { (minute(finding.first)) } } }
                div { dt { "Last seen" } dd { small { (minute(finding.last)) } } }
            }
        }
        main {
            @if let Some(open) = shortest { (evidence(one, open)) }
            @else if let Some(said) = &sighting.said { h2 { "Log" } pre { (said) } }
            (history(overview, one))
            @if !finding.symptoms.is_empty() {
                h2 { "What follows from it" }
                ul { @for symptom in finding.consequences() { li { (symptom) } } }
            }
            h2 { "Commands" }
            p { "Say how often it comes back, and look for a smaller plan:" }
            (command(&format!("keyquake replay {}", finding.id)))
            (command(&format!("keyquake shrink {}", finding.id)))
            p { "Keep its plan as a test, or accept it:" }
            (command(&format!("keyquake findings pin {0} {0}.toml", finding.id)))
            (command(&format!("keyquake findings accept {} --because 'issue 123'", finding.id)))
            h2 { "Smallest plan" }
            @match shortest {
                Some(_) => p { "Of " (run_link(&finding.shortest, DEPTH)) ":" },
                None => p { "The folder of " (finding.shortest) " was removed." },
            }
            @if let Some(plan) = &plan { pre.long tabindex="0" { (plan) } }
            @if let Some(open) = shortest {
                h2 { "Bug report" }
                p { "One click selects it:" }
                pre.command.long tabindex="0" { (bug_report::markdown(finding, &open.run.folder)) }
            }
            h2 { "Trials" }
            ul { @for id in finding.trials.iter().rev().take(TRIALS) { li { (run_link(id, DEPTH)) } } }
            @if let Some(more @ 1..) = finding.trials.len().checked_sub(TRIALS) {
                p.soft { "And " (more) " before these." }
            }
        }
    }
}

/// The counterexample in the smallest trial, and the logs at that time.
fn evidence(one: &FindingHistory, open: &OpenRun) -> Markup {
    let sighting = &one.listed.finding.sighting;
    let finding = open
        .judgement
        .as_ref()
        .and_then(|judgement| finding_of(judgement, sighting));
    html! {
        @if let Some(finding) = finding {
            h2 { "Counterexample" }
            article.finding {
                // The outcome of a step has no operations and no file.
                @if finding.ops.is_empty() && finding.location.file.is_none() { p.wrap { (finding.explanation) } }
                (super::run::evidence_of(open, finding))
                @if let Some(lost) = power_loss(&open.run.folder) { p { (lost) } }
                p.soft { "In run " (run_link(open.run.id(), DEPTH)) "." }
            }
        }
        (logs(one, open))
    }
}

/// How often each campaign and each release has shown it.
fn history(overview: &Overview, one: &FindingHistory) -> Markup {
    let campaigns = overview.campaigns.iter().zip(&one.shown);
    let campaigns = campaigns.map(|(campaign, shown)| {
        let name = minute(campaign.campaign.began);
        (name, *shown, campaign.decided)
    });
    let releases = one.releases.iter();
    let releases = releases.map(|(release, (shown, all))| (release.clone(), *shown, *all));
    html! {
        @if !one.shown.is_empty() {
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

fn rates(what: &str, rows: impl Iterator<Item = (String, usize, usize)>) -> Markup {
    html! {
        table {
            thead { tr { th scope="col" { (what) } th scope="col" { "Trials that show it" } th scope="col" { "Rate" } } }
            tbody {
                @for (name, shown, all) in rows {
                    tr {
                        th scope="row" { (name) }
                        td.nowrap { (shown) " of " (all) }
                        td { progress max=(all.max(1)) value=(shown) aria-label={ (shown) " of " (all) } {} }
                    }
                }
            }
        }
    }
}

/// The lines around the moment at which the smallest trial shows the finding.
fn logs(one: &FindingHistory, open: &OpenRun) -> Markup {
    let sighting = &one.listed.finding.sighting;
    let invariants = open
        .judgement
        .iter()
        .flat_map(|judgement| &judgement.invariants);
    let findings = invariants.filter(|invariant| invariant.id == sighting.invariant);
    let findings = findings.flat_map(|invariant| &invariant.findings);
    let mut findings = findings.filter(|finding| finding.anomaly == sighting.anomaly);
    let moment = sighting
        .time_ns
        .or_else(|| findings.find_map(|finding| open.recording.last_operation_ns(finding)));
    let nodes = moment.map(|moment| log_lines::around(&open.run.folder, moment));
    html! {
        @if let Some(moment) = moment {
            @let time = format!("{:.3} s", moment as f64 / 1e9);
            h2 { "Logs around " (time) }
            @for node in nodes.iter().flatten() {
                h3 { (node.node) }
                pre.log { (node.lines.join("\n")) }
            }
            @if nodes.iter().flatten().next().is_none() { p { "No node logged anything then, or the logs were removed." } }
            p {
                a href={ (up(DEPTH)) "runs/" (super::segment(open.run.id())) "/index.html"
                    (super::super::picture::Window::around(moment, open.recording.collected.end_ns).link()) } { "The run at this moment" }
            }
        }
    }
}
