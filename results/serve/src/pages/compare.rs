//! Two runs side by side.

use maud::html;

use super::super::comparison::{facts, table};
use super::super::layout::Page;
use super::super::overview::Overview;
use super::super::site::Site;
use super::{Query, refusal, run_link};

pub fn page(site: &Site, overview: &Overview, query: &Query) -> anyhow::Result<Page> {
    let ids = query.iter().filter(|(key, _)| key == "run");
    let ids: Vec<&str> = ids.map(|(_, id)| id.as_str()).collect();
    let runs: Vec<_> = ids.iter().filter_map(|id| overview.run(id)).collect();
    let [one, other] = runs.as_slice() else {
        let why =
            "Mark two runs in the list of all runs. Those that were marked may have been removed.";
        return Ok(refusal("Two runs are compared", why, 0));
    };
    let all = [facts(&site.open_run(one)?), facts(&site.open_run(other)?)];
    let body = html! {
        h1 { "Two runs" }
        dl.facts {
            dt { "First" } dd { (run_link(one.id(), 0)) }
            dt { "Second" } dd { (run_link(other.id(), 0)) }
        }
        p { "Lines in which they differ are bold." }
        (table(&all[0], &all[1]))
    };
    Ok(Page::new("Two runs", 0, body))
}
