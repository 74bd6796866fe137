//! The index page, which shows the latest campaign and the runs in progress.

use keyquake_campaigns::campaign::html::CampaignPage;
use keyquake_campaigns::findings::listed::without_duplicates;
use maud::{Html, html};

use super::super::active::{self, ActiveRun};
use super::super::layout::{Page, minute};
use super::super::overview::Overview;
use super::super::site::Site;
use super::{finding_url, notes, run_url};

pub fn page(site: &Site, overview: &Overview) -> Page {
    let active = active_runs(&active::read(&site.results, overview.unfinished.iter()));
    let page = CampaignPage {
        findings: overview.findings.iter().map(|one| &one.listed).collect(),
        has_campaign: overview.latest.is_some(),
        has_previous: overview.has_previous,
        finding_url: &|one| Some(finding_url(&one.finding.id, 0)),
        run_url: &|id| overview.stored.contains(id).then(|| run_url(id, 0)),
    };
    let Some(latest) = &overview.latest else {
        let body = html! {
            h1 { "No campaigns yet" }
            p { "Showing the findings of " (keyquake_results::counted(overview.stored.len() + overview.unfinished.len(), "run")) ". "
                "Use " code { "keyquake campaign" } " to run many trials." }
            (notes(overview))
            @if page.findings.is_empty() { h2 { "Findings" } p { "No run has any findings." } }
            (page.list("Findings", &without_duplicates(page.findings.iter().copied())))
            (active)
        };
        return Page::new("Findings", 0, body);
    };
    let body = page.body(latest, overview.tested.as_deref(), &active);
    Page::new(latest.title(), 0, html! { (notes(overview)) (body) })
}

fn active_runs(runs: &[ActiveRun]) -> Html {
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
