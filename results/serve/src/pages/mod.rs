//! The pages, and the addresses that they have in both media.

mod compare;
mod finding;
mod latest;
mod run;
mod runs;

use std::sync::Arc;

use maud::{Markup, html};

use super::layout::{Medium, Page, segment, up};
use super::overview::Overview;
use super::site::Site;

pub use self::run::FILES;
pub use self::runs::all_in_one;

/// The query of an address.
pub type Query = [(String, String)];

/// The page with this address; `None` for an unknown address.
pub fn page(
    site: &Site,
    overview: &Arc<Overview>,
    address: &[&str],
    query: &Query,
    medium: Medium,
) -> anyhow::Result<Option<Page>> {
    Ok(match address {
        [] | ["" | "index.html"] => Some(latest::page(site, overview)),
        ["runs.html"] => Some(runs::page(overview, query)),
        ["compare.html"] => Some(compare::page(site, overview, query)?),
        ["findings", file] => match file.strip_suffix(".html") {
            Some(id) => finding::page(site, overview, id)?,
            None => None,
        },
        ["runs", id, "" | "index.html"] => {
            let run = overview.run(id);
            run.map(|run| run::page(site, overview, run, query, medium))
        }
        _ => None,
    })
}

/// The page before the runs were read.
pub fn reading() -> Page {
    let body = html! {
        h1 { "Runs" }
        p { "The runs are being read. This page asks for them again every two seconds." }
    };
    Page {
        reload_s: Some(2),
        ..Page::new("Runs are being read", 0, body)
    }
}

/// A page that says why there is no other.
pub fn refusal(title: &str, why: &str, depth: usize) -> Page {
    Page::new(title, depth, html! { h1 { (title) } p { (why) } })
}

fn run_link(id: &str, depth: usize) -> Markup {
    html! { a href={ (up(depth)) "runs/" (segment(id)) "/index.html" } { (id) } }
}

fn finding_link(id: &str, depth: usize) -> Markup {
    html! { a.id href={ (up(depth)) "findings/" (segment(id)) ".html" } { (id) } }
}

/// What the findings of a page don't know of.
fn notes(overview: &Overview) -> Markup {
    html! {
        @if overview.unread > 0 {
            p.soft { "The histories of " (overview.unread) " runs are being read; their findings are missing until then." }
        }
        @if let Some(trouble) = &overview.trouble { p.soft { "No finding counts as accepted: " (trouble) } }
    }
}
