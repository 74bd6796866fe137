//! The page of a finding: its reproducers, evidence, history, commands and bug report.

use keyquake_campaigns::campaign::bug_report;
use keyquake_campaigns::findings::evidence::{Evidence, LogExcerpts, violation_of};
use keyquake_campaigns::findings::listed::{ListedFinding, without_duplicates};
use keyquake_results::{counted, shell_quote};
use maud::{Html, html};

use super::super::layout::{Medium, Page, command, minute};
use super::super::overview::{FindingHistory, Overview};
use super::super::site::{OpenRun, Site};
use super::finding_logs::logs;
use super::{finding_link, notes, run_link};

const DEPTH: usize = 1;
/// The maximum number of trials listed, newest first.
const TRIALS: usize = 20;

/// Renders the page of a finding. If two findings share the ID, the page shows both.
pub fn page(
    site: &Site,
    overview: &Overview,
    id: &str,
    medium: Medium,
) -> anyhow::Result<Option<Page>> {
    let mut all: Vec<&FindingHistory> = overview
        .findings
        .iter()
        .filter(|one| one.id() == id)
        .collect();
    if all.is_empty() {
        return Ok(consequence(overview, id));
    }
    // Start with the occurrence that reopened the finding.
    all.sort_by_key(|one| !one.listed.is_open());
    let mut body = notes(overview);
    for one in all {
        let shortest = site
            .run(&one.listed.finding.shortest)
            .map(|run| site.open_run(&run))
            .transpose()?;
        body = html! { (body) (finding(site, overview, one, shortest.as_ref(), medium)) };
    }
    Ok(Some(Page::new(format!("Finding {id}"), DEPTH, body)))
}

/// Renders the page of a finding that has occurred only as a consequence of others.
fn consequence(overview: &Overview, id: &str) -> Option<Page> {
    let causes = Vec::from_iter(overview.findings.iter().filter_map(|one| {
        let cause = &one.listed.finding;
        let at = cause
            .symptoms
            .iter()
            .position(|symptom| symptom.id() == id)?;
        Some((cause, &cause.symptom_titles[at]))
    }));
    let (_, title) = causes.first()?;
    let body = html! {
        h1 { "Finding " (id) }
        p { strong { (title) } }
        p { "It has occurred only as a consequence of:" }
        ul { @for (cause, _) in &causes { li { (finding_link(&cause.id, DEPTH)) " " (cause.title) } } }
    };
    Some(Page::new(format!("Finding {id}"), DEPTH, body))
}

fn finding(
    site: &Site,
    overview: &Overview,
    one: &FindingHistory,
    shortest: Option<&OpenRun>,
    medium: Medium,
) -> Html {
    let excerpts = match medium {
        Medium::Server => LogExcerpts::Included,
        Medium::Files => LogExcerpts::Omitted,
    };
    // An exported page is read on other hosts, whose paths differ.
    let option = |name: &str, path: &std::path::Path| match medium {
        Medium::Server => format!(
            " --{name} {}",
            shell_quote(std::path::absolute(path).unwrap_or_default().as_os_str())
        ),
        Medium::Files => String::new(),
    };
    let (results, known) = (
        option("results", site.results.path()),
        option("known", &site.known),
    );
    let members = members(overview, one);
    let finding = &one.listed.finding;
    let occurrence = &finding.occurrence;
    let details = shortest.map(|open| Evidence::read(&open.run.dir, occurrence, excerpts));
    let explanation = details
        .as_ref()
        .map_or(&occurrence.explanation, |details| &details.observed);
    let plan = shortest.and_then(|open| open.run.dir.read_plan().ok());
    html! {
        header {
            h1 { "Finding " (finding.id) }
            div.banner.(if one.listed.is_fixed() { "valid" } else { "violated" }) {
                p.word { (finding.title) }
                p { strong { "Severity: " } (finding.severity) }
                p { strong { "Expected: " } (occurrence.expectation()) }
                p { strong { "Observed: " } (explanation) }
                @if let Some(circumstances) = finding.only_seen() { p { "Seen only " (circumstances) "." } }
                @if let Some(common) = finding.in_common() { p { (common.replace('`', "\"")) "." } }
                @if let Some(blocked) = finding.blocks.describe() { p { strong { "Blocks: " } (blocked) } }
                @let status = one.listed.status();
                @if !status.is_empty() { p { strong { "Status: " } (status) } }
            }
            dl.figures {
                div { dt { "Affected trials" } dd { (finding.trials.len()) small { (format!("{:.1} %", finding.rate * 100.0)) " of those that could show it" } } }
                div { dt { "First seen" } dd { small { (minute(finding.first)) } } }
                div { dt { "Last seen" } dd { small { (minute(finding.last)) } } }
            }
        }
        main {
            (reproducers(&one.listed))
            (kinds(overview, one))
            @if let Some((open, details)) = shortest.zip(details.as_ref()) { (evidence(one, open, &details.background, medium)) }
            @else if let Some(excerpt) = &occurrence.said { h2 { "Log" } pre { (excerpt) } }
            (group(one, &members))
            (history(one))
            @if !finding.symptoms.is_empty() {
                h2 { "Consequences" }
                ul { @for (symptom, title) in finding.symptoms.iter().zip(&finding.symptom_titles) { li { (finding_link(&symptom.id(), DEPTH)) " " (title) } } }
            }
            h2 { "Commands" }
            p { "Prove a fix:" }
            (command(&format!("keyquake replay {} --binary ./fixed --previous-binary ./old{results}", finding.id)))
            p { "Measure how often this finding reproduces, and search for a smaller plan that reproduces it:" }
            (command(&format!("keyquake replay {}{results}", finding.id)))
            (command(&format!("keyquake shrink {}{results}", finding.id)))
            p { "Save the plan as a regression test, or accept the finding so that it no longer fails campaigns:" }
            (command(&format!("keyquake findings pin {0} {0}.toml{results}", finding.id)))
            @let group = if members.len() > 1 { " --group" } else { "" };
            (command(&format!("keyquake findings accept {}{group} --reason 'issue 123'{results}{known}", finding.id)))
            h2 { "Smallest plan" }
            @match shortest {
                Some(_) => p { "From run " (run_link(&finding.shortest, DEPTH)) ":" },
                None => p { "Run " (finding.shortest) " was deleted." },
            }
            @if let Some(plan) = &plan { pre.long tabindex="0" { (plan) } }
            @if let Some(open) = shortest {
                h2 { "Bug report" }
                p { "Click to select the text:" }
                pre.command.long tabindex="0" { (bug_report::markdown(finding, &members, &open.run.dir, excerpts)) }
            }
            h2 { "Trials" }
            @if medium == Medium::Server { p { a href={ "../runs.html?finding=" (finding.id) } { "All stored runs with this finding" } } }
            ul { @for id in finding.trials.iter().rev().take(TRIALS) { li { @if overview.stored.contains(id) { (run_link(id, DEPTH)) } @else { (id) " (not stored here)" } } } }
            @if let Some(more @ 1..) = finding.trials.len().checked_sub(TRIALS) {
                p.soft { "Earlier trials not shown: " (more) "." }
            }
        }
    }
}

/// Returns the finding, followed by the others of its group.
fn members<'a>(overview: &'a Overview, one: &'a FindingHistory) -> Vec<&'a ListedFinding> {
    let all = overview.findings.iter().map(|other| &other.listed);
    let others = all.filter(|other| {
        other.group.is_some() && other.group == one.listed.group && other.finding.id != one.id()
    });
    [vec![&one.listed], without_duplicates(others)].concat()
}

fn group(one: &FindingHistory, members: &[&ListedFinding]) -> Html {
    html! {
        @if let Some(group) = &one.listed.group {
            h2 { "Group of " (group.id) }
            p { "One reproducer always shows these findings together, or they are marked as duplicates:" }
            ul { @for other in members { li { (finding_link(&other.finding.id, DEPTH)) " " (other.finding.title) } } }
        }
    }
}

fn reproducers(listed: &ListedFinding) -> Html {
    let all = &listed.investigation.reproducers;
    html! {
        @if !all.is_empty() {
            h2 { "Reproducers" }
            table.rows {
                thead { tr { @for head in ["Plan", "Needs", "Time", "Shown"] { th scope="col" { (head) } } } }
                tbody { @for one in all {
                    tr {
                        th.nowrap scope="row" { (one.file) }
                        td.wrap data-name="Needs" { (one.needs_text()) }
                        td.nowrap data-name="Time" { (format!("{:.0} s", one.time_s)) }
                        td.nowrap data-name="Shown" { (one.frequency.shown()) " of " (counted(one.frequency.trials(), "trial")) }
                    }
                } }
            }
        }
    }
}

/// Renders the kinds of occurrence, if there are several.
fn kinds(overview: &Overview, one: &FindingHistory) -> Html {
    let all = &one.listed.finding.kinds;
    html! {
        @if all.len() > 1 {
            h2 { "Kinds of occurrence" }
            table.rows {
                thead { tr { @for head in ["Kind", "Trials", "Example"] { th scope="col" { (head) } } } }
                tbody { @for kind in all {
                    tr {
                        th scope="row" { (kind.what) }
                        td data-name="Trials" { (kind.trials) }
                        td.wrap {
                            (kind.example)
                            @if overview.stored.contains(&kind.trial) { span.meaning { (run_link(&kind.trial, DEPTH)) } }
                        }
                    }
                } }
            }
        }
    }
}

/// Renders the counterexample and the surrounding log lines from the trial with the smallest plan.
fn evidence(one: &FindingHistory, open: &OpenRun, background: &[String], medium: Medium) -> Html {
    let occurrence = &one.listed.finding.occurrence;
    let finding = open
        .judgement
        .as_ref()
        .and_then(|judgement| violation_of(judgement, occurrence));
    html! {
        @if let Some(finding) = finding {
            h2 { "Counterexample" }
            article.finding {
                // Repeat the explanation only if there is nothing else to show.
                @if finding.ops.is_empty() && finding.location.file.is_none() && background.is_empty() { p.wrap { (finding.explanation) } }
                (super::run::evidence_of(open, finding))
                @for line in background { p.wrap { (line) } }
                p.soft { "In run " (run_link(open.run.id(), DEPTH)) "." }
            }
        }
        (logs(open, occurrence.time_ns.or_else(|| super::run::time_of(open, finding?)), medium))
    }
}

/// Renders how often the finding occurred in each campaign and on each release.
fn history(one: &FindingHistory) -> Html {
    let campaigns = one
        .campaigns
        .iter()
        .map(|(began, counts)| (minute(*began), *counts));
    let releases = one
        .releases
        .iter()
        .map(|(release, counts)| (release.clone(), *counts));
    html! {
        @if !one.campaigns.is_empty() {
            h2 { "Campaigns" }
            (rates("Campaign", campaigns))
        }
        h2 { "Releases" }
        (rates("Release", releases))
        details {
            summary { "Builds" }
            ul { @for build in one.listed.finding.named_builds() { li { code { (build) } } } }
        }
    }
}

fn rates(what: &str, rows: impl Iterator<Item = (String, (usize, usize))>) -> Html {
    html! {
        table {
            thead { tr { th scope="col" { (what) } th scope="col" { "Affected trials" } th scope="col" { "Rate" } } }
            tbody {
                @for (name, (shown, all)) in rows {
                    tr {
                        th scope="row" { (name) }
                        @if all == 0 { td.nowrap { "not tested" } td {} } @else {
                            td.nowrap { (shown) " of " (all) }
                            td { progress max=(all) value=(shown) aria-label={ (shown) " of " (all) } {} }
                        }
                    }
                }
            }
        }
    }
}
