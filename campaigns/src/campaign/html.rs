//! The web page of a campaign, which is both stored with the results and shown by `keyquake serve`.

use keyquake_findings::shortened;
use keyquake_results::counted;
use maud::{Markup, html};

use super::history::StoredCampaign;
use super::page::{minute, seen_lists};
use super::section::table;
use crate::findings::listed::{ListedFinding, ListedGroup, without_duplicates};

/// The maximum number of characters of an explanation.
const SHOWN: usize = 200;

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
    pub fn body(&self, campaign: &StoredCampaign, tested: Option<&str>, live: &Markup) -> Markup {
        let verdict = campaign.verdict;
        let (seen, mut unseen): (Vec<&ListedFinding>, Vec<_>) =
            self.findings.iter().partition(|one| one.tonight > 0);
        unseen.retain(|one| {
            seen.iter()
                .all(|other| other.finding.signature != one.finding.signature)
        });
        let (absent, earlier): (Vec<_>, Vec<_>) = without_duplicates(unseen.into_iter())
            .into_iter()
            .partition(|one| one.previously > 0);
        let (absent, untested): (Vec<_>, Vec<_>) =
            absent.into_iter().partition(|one| one.could_show[0] > 0);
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
            }
            main {
                @for (title, findings) in seen_lists(seen.into_iter()) { (self.list(title, &findings)) }
                (self.list("Not seen again", &absent))
                (self.list("Not tested", &untested))
                (live)
                @for one in &campaign.tables { (table(&one.title, &one.heads, &one.rows, self.run_url)) }
                (self.list("Earlier findings", &earlier))
            }
            footer.wrap {
                p { "Last updated " (minute(campaign.finished)) "." }
                p { code { (campaign.command) } }
            }
        }
    }

    /// Renders findings under their probable causes, or nothing if there are none.
    pub fn list(&self, title: &str, findings: &[&ListedFinding]) -> Markup {
        let groups = ListedGroup::all(findings.iter().copied());
        let heads = [
            "Finding",
            "Severity",
            "Description",
            "Trials",
            "Previous campaign",
        ];
        let heads = &heads[..heads.len() - usize::from(!self.has_previous)];
        html! {
            @if !findings.is_empty() {
                h2 { (title) " " span.tag {
                    (findings.len())
                    @if groups.len() < findings.len() { " in " (counted(groups.len() as u64, "group")) }
                } }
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
    }

    fn row(&self, one: &ListedFinding, is_first: bool) -> Markup {
        let (finding, status) = (&one.finding, one.status());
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
                    @if is_first || one.reopened.is_some() {
                        span.meaning { (shortened(&finding.occurrence.explanation, SHOWN)) }
                    }
                }
                td.nowrap data-name="Trials" {
                    @if self.has_campaign { (share(one.tonight, one.could_show[0])) } @else { (finding.count) " in total" }
                }
                @if self.has_previous { td.nowrap data-name="Previous campaign" { (share(one.previously, one.could_show[1])) } }
            }
        }
    }
}
