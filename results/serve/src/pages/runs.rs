//! The list of all runs. Filtering is done by the server or, in the static export, by a script.

use std::sync::Arc;

use maud::{Html, html};

use super::super::comparison::Fact;
use super::super::facet::{Facet, FacetCounts};
use super::super::filter::RunFilter;
use super::super::index::IndexedRun;
use super::super::layout::{Page, verdict};
use super::{Query, run_link};

/// The number of runs per page on the server.
const ROWS: usize = 100;
/// The script that filters and compares runs in the static export.
const SCRIPT: &str = include_str!("../runs.js");

/// Renders one page of the runs that match the query.
pub fn page(runs: &[Arc<IndexedRun>], query: &Query) -> Page {
    let filter = RunFilter::of_query(query);
    let chosen = filter.choose(runs);
    let pages = chosen.len().div_ceil(ROWS).max(1);
    let number = query
        .iter()
        .find(|(key, _)| key == "page")
        .and_then(|(_, number)| number.parse::<usize>().ok())
        .unwrap_or(1)
        .clamp(1, pages);
    let rows = chosen.iter().skip((number - 1) * ROWS).take(ROWS);
    let link = |number: usize| {
        let mut link = form_urlencoded::Serializer::new("runs.html?".to_owned());
        link.extend_pairs(filter.query());
        link.append_pair("page", &number.to_string()).finish()
    };
    let body = html! {
        h1 { "Runs" }
        form.filter action="runs.html" {
            (fields(runs, &filter))
            button { "Filter" }
        }
        form action="compare.html" {
            div.pages {
                span { (chosen.len()) " of " (runs.len()) " runs" }
                @if pages > 1 {
                    @if number > 1 { a rel="prev" href=(link(number - 1)) { "← newer" } }
                    span { "page " (number) " of " (pages) }
                    @if number < pages { a rel="next" href=(link(number + 1)) { "older →" } }
                }
                button { "Compare the two selected runs" }
            }
            (table(rows.map(|run| row(run, &html! {}))))
        }
    };
    Page::new("Runs", 0, body)
}

/// Renders all runs on a single page, with a script for filtering and comparing. `facts` holds the values to compare
/// for each run.
pub fn all_in_one(runs: &[Arc<IndexedRun>], facts: &[(&str, Vec<Fact>)]) -> anyhow::Result<Page> {
    let facts: std::collections::BTreeMap<_, _> = facts.iter().map(|(id, all)| (id, all)).collect();
    // Escape `<`, so that text from a store cannot close the script element.
    let facts = serde_json::to_string(&facts)?.replace('<', "\\u003c");
    let rows = runs.iter().map(|run| {
        let terms = Facet::ALL.into_iter().flat_map(|facet| {
            let values = run.values(facet);
            values.map(move |value| format!("{}={value}", facet.name()))
        });
        let terms = terms.collect::<Vec<_>>().join("\n");
        row(run, &html! { data hidden value=(terms) { (run.text) } })
    });
    let body = html! {
        h1 { "Runs" }
        noscript { p { "Filtering and comparing require JavaScript." } }
        form.filter { (fields(runs, &RunFilter::default())) }
        div.pages {
            span id="count" role="status" { (keyquake_results::counted(runs.len() as u64, "run")) }
            button type="button" id="compare" { "Compare the two selected runs" }
        }
        section id="comparison" tabindex="-1" {}
        (table(rows))
        script type="application/json" id="facts" { (Html::from_already_escaped(facts)) }
    };
    Ok(Page {
        script: Some(SCRIPT),
        ..Page::new("Runs", 0, body)
    })
}

fn facets(runs: &[Arc<IndexedRun>]) -> FacetCounts {
    let mut counts = FacetCounts::from(Facet::ALL.map(|facet| (facet, Default::default())));
    for (facet, value) in runs.iter().flat_map(|run| &run.facets) {
        *counts
            .entry(*facet)
            .or_default()
            .entry(value.clone())
            .or_default() += 1;
    }
    counts
}

fn fields(runs: &[Arc<IndexedRun>], filter: &RunFilter) -> Html {
    html! {
        @for (facet, values) in &facets(runs) {
            @let chosen = filter.facets.get(facet);
            label {
                (facet.label())
                select name=(facet.name()) {
                    option value="" { "any" }
                    @for (value, count) in values {
                        option value=(value) selected[chosen == Some(value)] { (facet.value_label(value)) " (" (count) ")" }
                    }
                    // Keep the selected value even if no run has it anymore.
                    @if let Some(chosen) = chosen.filter(|chosen| !values.contains_key(*chosen)) {
                        option value=(chosen) selected { (chosen) " (0)" }
                    }
                }
            }
        }
        label.wide { "Search" input type="search" name="text" value=(filter.text); }
    }
}

fn table(rows: impl Iterator<Item = Html>) -> Html {
    html! {
        table.rows {
            thead { tr {
                th scope="col" { "Run" }
                th scope="col" { "Verdict" }
                th scope="col" { "Store" }
                th scope="col" { "Faults and operator steps" }
                th scope="col" { "Workloads" }
            } }
            tbody { @for row in rows { (row) } }
        }
    }
}

fn row(run: &Arc<IndexedRun>, more: &Html) -> Html {
    let values = |facet: Facet| {
        let labels = run.values(facet).map(|value| facet.value_label(value));
        labels.collect::<Vec<_>>().join(", ")
    };
    html! {
        tr {
            th scope="row" {
                input type="checkbox" name="run" value=(run.id()) aria-label={ "Compare " (run.id()) };
                (run_link(run.id(), 0))
                (more)
            }
            td {
                (verdict(run.verdict)) " " (values(Facet::Invariant))
                @if run.values(Facet::Finding).next().is_some() { span.meaning { (values(Facet::Finding)) } }
                @if let Some(problem) = &run.problem { span.meaning { (problem) } }
            }
            td {
                @if let Some(info) = &run.info {
                    (info.store_label())
                    @if let Some(bugs) = info.seeded_bugs() { span.meaning { (bugs) } }
                }
            }
            td data-name="Faults" { (values(Facet::Fault)) }
            td data-name="Workloads" { (values(Facet::Workload)) }
        }
    }
}
