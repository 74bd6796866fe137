//! The index page. It compares the findings of the latest campaign with those of the previous one, explains
//! inconclusive trials, and lists the runs in progress.

use keyquake_findings::shortened;
use maud::{Markup, html};

use super::super::active::{self, ActiveRun};
use super::super::campaigns::StoredTable;
use super::super::layout::{Page, minute};
use super::super::overview::{FindingHistory, Overview};
use super::super::site::Site;
use super::{finding_link, notes};

/// The maximum number of characters of an explanation in a table.
const SHOWN: usize = 200;

pub fn page(site: &Site, overview: &Overview) -> Page {
    let without_verdict = overview.runs.iter().filter(|run| run.verdict.is_none());
    let active = active::read(&site.results, without_verdict.map(|run| &run.dir));
    let Some(latest) = overview.campaigns.first() else {
        let body = html! {
            h1 { "No campaigns yet" }
            p { "Showing the findings of " (keyquake_results::counted(overview.runs.len() as u64, "run")) ". "
                "Use " code { "keyquake campaign" } " to run many trials." }
            (notes(overview))
            (findings("Findings", "No run has any findings.", overview, |_| true))
            (active_runs(&active))
        };
        return Page::new("Findings", 0, body);
    };
    let campaign = &latest.campaign;
    let verdict = campaign.verdict;
    let is_seen = |one: &FindingHistory| one.in_campaign(0) > 0;
    let is_absent = |one: &FindingHistory| !is_seen(one) && one.in_campaign(1) > 0;
    let before = overview.campaigns.get(1);
    let body = html! {
        header {
            h1 { "Campaign of " (minute(campaign.started)) }
            div class={ "banner " (verdict.as_str()) } {
                p.word { (verdict.as_str()) }
                // Strip the verdict prefix, which would repeat the heading above.
                @for line in &campaign.headline {
                    p { (line.strip_prefix(&format!("{verdict}: ")).unwrap_or(line)) }
                }
                @if let Some(tested) = &latest.tested { p { (tested) } }
                @if let Some(before) = before {
                    p.soft { "Compared with the campaign of " (minute(before.campaign.started)) "." }
                }
            }
        }
        main {
            (notes(overview))
            (findings("New", "No new findings.", overview, |one| is_seen(one) && one.listed.is_new))
            (findings("Known", "No known findings occurred again.", overview, |one| is_seen(one) && !one.listed.is_new))
            (findings("Not seen again", "Every finding of the previous campaign occurred again.", overview, is_absent))
            (active_runs(&active))
            @for table in &campaign.tables { (stored(table)) }
            @let others = |one: &FindingHistory| !is_seen(one) && !is_absent(one);
            @if overview.findings.iter().any(others) {
                (findings("Earlier findings", "", overview, others))
            }
        }
    };
    Page::new(
        format!("{verdict}, campaign of {}", minute(campaign.started)),
        0,
        body,
    )
}

fn findings(
    title: &str,
    nothing: &str,
    overview: &Overview,
    is_listed: impl Fn(&FindingHistory) -> bool,
) -> Markup {
    let listed: Vec<&FindingHistory> = overview
        .findings
        .iter()
        .filter(|one| is_listed(one))
        .collect();
    let trials = |one: &FindingHistory, at: usize| {
        let campaign = overview.campaigns.get(at);
        campaign.map(|campaign| format!("{} of {}", one.in_campaign(at), campaign.counted))
    };
    html! {
        h2 { (title) @if !listed.is_empty() { " " span.tag { (listed.len()) } } }
        @if listed.is_empty() { p { (nothing) } } @else {
            table.rows {
                thead { tr {
                    th scope="col" { "Finding" }
                    th scope="col" { "Severity" }
                    th scope="col" { "Description" }
                    th scope="col" { "Trials" }
                    th scope="col" { "Previous campaign" }
                } }
                tbody {
                    @for one in listed {
                        @let occurrence = &one.listed.finding.occurrence;
                        tr {
                            th scope="row" { (finding_link(one.id(), 0)) }
                            td { (one.listed.finding.severity) }
                            td {
                                strong { (one.listed.finding.title) }
                                span.meaning { (shortened(&occurrence.explanation, SHOWN)) }
                                (acceptance(one))
                            }
                            td.nowrap data-name="Trials" {
                                (trials(one, 0).unwrap_or_else(|| one.listed.finding.trials.len().to_string()))
                            }
                            td.nowrap data-name="Previous campaign" { (trials(one, 1).unwrap_or_default()) }
                        }
                    }
                }
            }
        }
    }
}

/// If a finding was accepted, renders the reason.
pub fn acceptance(one: &FindingHistory) -> Markup {
    let listed = &one.listed;
    html! {
        @if let Some(accepted) = &listed.accepted {
            span.meaning { "Accepted: " (accepted.reason()) @if listed.is_over { " (expired)" } }
        }
    }
}

fn active_runs(runs: &[ActiveRun]) -> Markup {
    html! {
        h2 { "In progress" }
        @if runs.is_empty() { p { "No runs are in progress." } } @else {
            table.rows {
                thead { tr {
                    th scope="col" { "Run" }
                    th scope="col" { "Command" }
                    th scope="col" { "Releases" }
                    th scope="col" { "Started" }
                } }
                tbody {
                    @for run in runs {
                        tr {
                            th scope="row" { (run.id) }
                            td { (run.command.as_deref().unwrap_or("run")) }
                            td { (run.releases) }
                            td { (run.started.map(minute).unwrap_or_default()) }
                        }
                    }
                }
            }
        }
    }
}

fn stored(table: &StoredTable) -> Markup {
    html! {
        h2 { (table.title) }
        table.rows {
            thead { tr { @for head in &table.heads { th scope="col" { (head) } } } }
            tbody { @for row in &table.rows { tr { @for cell in row { td { (cell) } } } } }
        }
    }
}
