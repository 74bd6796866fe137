//! The pages and their URLs, which are the same for the server and the static export.

mod compare;
mod finding;
mod finding_logs;
mod latest;
mod run;
mod runs;

use std::sync::Arc;

use maud::{Html, html};

use super::layout::{Medium, Page, segment, up};
use super::overview::Overview;
use super::site::Site;

pub use self::run::{FILES, REPORT};
pub use self::runs::all_in_one;

/// The query parameters of a URL.
pub type Query = [(String, String)];

/// Renders the page with these path segments, or returns `None` if there is no such page.
pub fn page(
    site: &Site,
    overview: &Arc<Overview>,
    address: &[&str],
    query: &Query,
    medium: Medium,
) -> anyhow::Result<Option<Page>> {
    Ok(match address {
        [] | ["" | "index.html"] => Some(latest::page(site, overview)),
        ["runs.html"] => Some(runs::page(&site.runs()?, query)),
        ["compare.html"] => Some(compare::page(site, query)?),
        ["findings", file] => match file.strip_suffix(".html") {
            Some(id) => finding::page(site, overview, id, medium)?,
            None => None,
        },
        ["runs", id, "" | "index.html"] => {
            let run = site.run(id);
            run.map(|run| run::page(site, overview, &run, query, medium))
        }
        _ => None,
    })
}

/// Renders the placeholder that is shown until the runs are loaded.
pub fn reading() -> Page {
    let body = html! {
        h1 { "Runs" }
        p { "The runs are loading. This page refreshes every two seconds." }
    };
    Page {
        reload_s: Some(2),
        ..Page::new("Loading runs", 0, body)
    }
}

/// Renders an error page.
pub fn error_page(title: &str, why: &str, depth: usize) -> Page {
    Page::new(title, depth, html! { h1 { (title) } p { (why) } })
}

fn run_url(id: &str, depth: usize) -> String {
    format!("{}runs/{}/index.html", up(depth), segment(id))
}

fn finding_url(id: &str, depth: usize) -> String {
    format!("{}findings/{}.html", up(depth), segment(id))
}

fn run_link(id: &str, depth: usize) -> Html {
    html! { a href=(run_url(id, depth)) { (id) } }
}

fn finding_link(id: &str, depth: usize) -> Html {
    html! { a.id href=(finding_url(id, depth)) { (id) } }
}

/// Renders a notice if the file of accepted findings could not be read.
fn notes(overview: &Overview) -> Html {
    html! {
        @if let Some(problem) = &overview.problem { p.soft { "Cannot show which findings are accepted: " (problem) } }
    }
}
