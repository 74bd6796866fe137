//! The page that compares two runs.

use maud::html;

use super::super::comparison::{facts, table};
use super::super::layout::Page;
use super::super::site::Site;
use super::{Query, error_page, run_link};

pub fn page(site: &Site, query: &Query) -> anyhow::Result<Page> {
    let ids: Vec<&str> = query
        .iter()
        .filter(|(key, _)| key == "run")
        .map(|(_, id)| id.as_str())
        .collect();
    let runs: Vec<_> = ids.iter().filter_map(|id| site.run(id)).collect();
    let [one, other] = runs.as_slice() else {
        let why = "Select exactly two runs on the All runs page. If you did, one of them may have been deleted.";
        return Ok(error_page("Select two runs to compare", why, 0));
    };
    let all = [facts(&site.open_run(one)?), facts(&site.open_run(other)?)];
    let body = html! {
        h1 { "Compare runs" }
        dl.facts {
            dt { "First" } dd { (run_link(one.id(), 0)) }
            dt { "Second" } dd { (run_link(other.id(), 0)) }
        }
        p { "Rows that differ are shown in bold." }
        (table(&all[0], &all[1]))
    };
    Ok(Page::new("Compare runs", 0, body))
}
