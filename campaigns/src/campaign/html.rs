//! The web page of a campaign, which is both stored with the results and shown by `keyquake serve`.

use keyquake_findings::shortened;
use keyquake_results::counted;
use maud::{Html, html};

use super::history::StoredCampaign;
use super::page::{minute, partition};
use super::section::rows_only;
use crate::findings::investigation::Reproducer;
use crate::findings::listed::{FindingList, ListedFinding, ListedGroup};

/// The maximum number of characters of an explanation.
const SHOWN: usize = 200;
const EARLIER: &str = "Earlier findings";
/// A table with more rows is collapsed. So are the findings of a list beyond this many groups.
const ROWS: usize = 8;

pub struct CampaignPage<'a> {
    pub findings: Vec<&'a ListedFinding>,
    pub has_campaign: bool,
    /// Whether the campaign before this one had any trials.
    pub has_previous: bool,
    /// The URLs of a finding and of a run, if they have a page.
    pub finding_url: &'a dyn Fn(&ListedFinding) -> Option<String>,
    pub run_url: &'a dyn Fn(&str) -> Option<String>,
}

impl CampaignPage<'_> {
    /// Renders the body of the page. `tested` names the builds, and `live` follows the campaign's findings.
    pub fn body(&self, campaign: &StoredCampaign, tested: Option<&str>, live: &Html) -> Html {
        let verdict = campaign.verdict;
        let [current, others] = partition(&self.findings);
        let (absent, earlier): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|one| one.previously > 0 && !one.is_fixed());
        let (absent, untested): (Vec<_>, Vec<_>) =
            absent.into_iter().partition(|one| one.could_show[0] > 0);
        let mut lists =
            Vec::from(FindingList::ALL.map(|list| (list.title(), list.select(&current))));
        lists.extend([("Not seen again", absent), ("Not tested", untested)]);
        let tables = campaign.tables.iter().filter(|one| !one.rows.is_empty());
        let titles = lists
            .iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(title, _)| *title);
        let titles = titles
            .chain(tables.clone().map(|one| one.title.as_str()))
            .chain((!earlier.is_empty()).then_some(EARLIER));
        html! {
            header {
                h1 {
                    "Campaign of " (minute(campaign.started))
                    @if let Some(job) = &campaign.job { ", job " (job) }
                }
                div class={ "banner " (verdict.as_str()) } {
                    p.word { (verdict.as_str()) }
                    // Strip the verdict prefix, which would repeat the heading above.
                    @for line in &campaign.headline {
                        p { (line.strip_prefix(&format!("{verdict}: ")).unwrap_or(line)) }
                    }
                    @if let Some(tested) = tested { p.soft { (tested) } }
                }
                nav aria-label="Sections" { @for title in titles { a href={ "#" (anchor(title)) } { (title) } } }
            }
            main {
                @for (title, findings) in &lists { (self.list(title, findings)) }
                (live)
                @for one in tables {
                    @let table = rows_only(&one.heads, &one.rows, self.run_url);
                    h2 id=(anchor(&one.title)) { (one.title) }
                    @if one.rows.len() > ROWS { details { summary { (counted(one.rows.len(), "row")) } (table) } } @else { (table) }
                }
                (self.list(EARLIER, &earlier))
            }
            footer.wrap {
                p { "Last updated " (minute(campaign.finished)) "." }
                p { code { (campaign.command) } }
            }
        }
    }

    /// Renders findings in their groups, or nothing if there are none.
    pub fn list(&self, title: &str, findings: &[&ListedFinding]) -> Html {
        let groups = ListedGroup::all(findings.iter().copied());
        let (first, rest) = groups.split_at(groups.len().min(ROWS));
        html! {
            @if !findings.is_empty() {
                h2 id=(anchor(title)) { (title) " " span.tag {
                    (findings.len())
                    @if groups.len() < findings.len() { " in " (counted(groups.len() as u64, "group")) }
                } }
                (self.table(first))
                @if !rest.is_empty() { details { summary { (counted(rest.len(), "more group")) } (self.table(rest)) } }
            }
        }
    }

    fn table(&self, groups: &[ListedGroup<'_>]) -> Html {
        let heads = [
            "Finding",
            "Severity",
            "Description",
            "Reproducer",
            "Trials",
            "Previous campaign",
        ];
        let heads = &heads[..heads.len() - usize::from(!self.has_previous)];
        html! {
            table.rows.grouped {
                thead { tr { @for head in heads { th.nowrap scope="col" { (head) } } } }
                @for group in groups {
                    @let heading = group.heading();
                    tbody.group[heading.is_some()] {
                        @if let Some(heading) = heading {
                            tr.cause { th.wrap scope="rowgroup" colspan=(heads.len()) { (heading) } }
                        }
                        @for (at, one) in group.members.iter().enumerate() { (self.row(one, at == 0)) }
                    }
                }
            }
        }
    }

    fn row(&self, one: &ListedFinding, is_first: bool) -> Html {
        let (finding, status) = (&one.finding, one.status());
        let needs = one
            .investigation
            .reproducers
            .iter()
            .filter_map(|one| one.needs.as_ref());
        let share = |shown: usize, of: usize| {
            if of == 0 {
                "not tested".to_owned()
            } else {
                format!("{shown} of {of}")
            }
        };
        html! {
            tr {
                th.nowrap scope="row" { a.id href=[(self.finding_url)(one)] { (finding.id) } }
                td.nowrap { (finding.severity) }
                td.wrap {
                    @if is_first { strong { (finding.title) } } @else { (finding.title) }
                    @if !status.is_empty() { " " em.tag { "(" (status) ")" } }
                    @for needs in needs.clone() { span.meaning { "Needs: " (needs.text) } }
                    @if (is_first && needs.count() == 0) || one.reopened.is_some() {
                        span.meaning { (shortened(&finding.occurrence.explanation, SHOWN)) }
                    }
                    @if let Some(blocked) = finding.blocks.describe() { span.meaning { "Blocks " (blocked) } }
                }
                td.nowrap data-name="Reproducer" { (one.reproducer().map_or("none".to_owned(), Reproducer::summary)) }
                td.nowrap data-name="Trials" {
                    @if self.has_campaign { (share(one.tonight, one.could_show[0])) } @else { (finding.count) " in total" }
                }
                @if self.has_previous { td.nowrap data-name="Previous campaign" { (share(one.previously, one.could_show[1])) } }
            }
        }
    }
}

fn anchor(title: &str) -> String {
    title
        .to_lowercase()
        .replace(|ch: char| !ch.is_alphanumeric(), "-")
}
