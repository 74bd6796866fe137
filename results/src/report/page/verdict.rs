//! The page header with the verdict, and the table of invariants.

use keyquake_judge::{InvariantVerdict, Judgement, Verdict};
use keyquake_rollout::UNNAMED_RELEASE;
use maud::{Html, html};

use super::{View, nodes};
use crate::backoff::describe_backoff;
use crate::report::describe::{grouped, percent, rounded_seconds};
use crate::report::{counted, status};
use crate::run_info::RunInfo;
use crate::{invariant_label, invariant_name, meaning};

/// Renders the run ID, the build, the verdict, the timeline, the key figures and the navigation links.
pub fn header(view: &View) -> Html {
    let run = view.run;
    let verdict = view.judgement.verdict;
    html! {
        header {
            h1 { "keyquake run " span.mono { (run.id) } }
            p.subject {
                strong { (run.store_label()) } ", " (counted(run.nodes.len() as u64, "node"))
                @if let Some(groups) = run.groups { " in " (groups) " Raft groups" }
                ", " (run.network.kind) ", seed " (run.seed)
                @if let Some(bugs) = run.seeded_bugs() { ", " strong { (bugs) } }
                (builds(run))
            }
            div.banner.brief.(verdict.as_str()) role="status" {
                p.word { (symbol(verdict)) " " (capital(verdict.as_str())) }
                p { (sentence(view.judgement)) }
            }
            (nodes::section(view))
            (caveats(view))
            (figures(view))
            @if let Some(stats) = &view.judgement.stats.encryption { p { (status::encryption_coverage(stats)) } }
            @for item in status::unchecked(view.judgement) { p { strong { "Not checked" } " by " (item) } }
            @if let Some(backoff) = describe_backoff(&run.backoff) { p { "Reduced load: " (backoff) } }
            pre { (run.command) }
            nav aria-label="Sections of this report" {
                a href="#findings" { "Findings" } " "
                a href="#invariants" { "Invariants" } " "
                a href="#time" { "Over time" } " "
                a href="#faults" { "Faults" } " "
                a href="#operations" { "Operations" } " "
                a href="#errors" { "Errors" } " "
                a href="#run" { "Plan and host" }
            }
        }
    }
}

/// Renders what limits the verdict. This text can be long, so it follows the timeline.
fn caveats(view: &View) -> Html {
    let (run, undecided) = (view.run, with(view.judgement, Verdict::Inconclusive));
    html! {
        @if !undecided.is_empty() || run.ended_early.is_some() || run.network.cost.is_some() {
            div.banner.inconclusive.wrap {
                @if let Some(why) = &run.ended_early { p { "The run stopped early: " (why) } }
                @for one in undecided {
                    p { span.id { (one.id) } " " (name_tag(&one.id)) " is inconclusive: " (one.reason) }
                }
                @if let Some(cost) = &run.network.cost { p { "Network " (run.network.kind) ": " (cost) } }
            }
        }
    }
}

/// Renders the name, the abbreviated digest and the releases of each binary and image.
fn builds(run: &RunInfo) -> Html {
    const DIGEST_LENGTH: usize = "sha256:".len() + 12;
    let mut builds: Vec<(&str, &str, Vec<&str>)> = Vec::new();
    for binary in &run.binaries {
        let name = binary.path.rsplit('/').next().unwrap_or_default();
        builds.push((
            name,
            &binary.digest,
            binary.releases.iter().map(String::as_str).collect(),
        ));
    }
    for image in run.given_images() {
        match builds
            .iter_mut()
            .find(|(_, digest, _)| *digest == image.identity())
        {
            Some((_, _, releases)) => releases.push(&image.release),
            None => builds.push((&image.name, image.identity(), vec![&image.release])),
        }
    }
    html! {
        span.builds {
            @for (position, (name, digest, releases)) in builds.iter().enumerate() {
                (if position == 0 { "Build: " } else { "; " })
                (name) " " span.mono { (digest.get(..DIGEST_LENGTH).unwrap_or(digest)) }
                @if !matches!(releases[..], [] | [UNNAMED_RELEASE]) { " (" (releases.join(", ")) ")" }
            }
        }
    }
}

fn figures(view: &View) -> Html {
    let all = view.collected;
    html! {
        dl.figures {
            div { dt { "Findings" } dd { (view.judgement.causes.len()) small { "from " (violations(view.judgement)) } } }
            div { dt { "Operations" } dd { (grouped(all.invoked)) small { (percent(all.totals.ok, all.invoked)) " ok" } } }
            div { dt { "Failed" } dd { (grouped(all.totals.fail)) small { "definitely had no effect" } } }
            div { dt { "Indeterminate" } dd { (grouped(all.totals.info + all.incomplete())) small { "may have taken effect" } } }
            div {
                dt { "Faults proven" }
                dd { (all.proven_faults()) " of " (all.faults().len()) small { "observed to take effect and heal" } }
            }
            div { dt { "Run time" } dd { (rounded_seconds(all.end_ns)) small { "started " (run_start(view)) } } }
        }
    }
}

fn violations(judgement: &Judgement) -> String {
    let all = judgement.invariants.iter().flat_map(|one| &one.findings);
    counted(all.count(), "violation")
}

fn run_start(view: &View) -> String {
    view.run
        .started
        .strftime("%Y-%m-%d %H:%M:%S UTC")
        .to_string()
}

/// Explains the verdict of this run in one sentence.
fn sentence(judgement: &Judgement) -> String {
    let broken = with(judgement, Verdict::Violated);
    match judgement.verdict {
        Verdict::Valid => format!("No violations. Invariants: {}.", status::tally(judgement)),
        Verdict::Violated => {
            let found = match judgement.causes.len() {
                0 => violations(judgement),
                findings => counted(findings, "finding"),
            };
            let names: Vec<String> = broken.iter().map(|one| invariant_label(&one.id)).collect();
            let verb = if names.len() <= 1 { "is" } else { "are" };
            format!("{} {verb} violated: {found}.", listed(&names))
        }
        Verdict::Inconclusive => {
            "No violation was found, but the run does not show that every invariant holds. This is not a pass.".to_owned()
        }
    }
}

fn listed(names: &[String]) -> String {
    match names {
        [] => "The run".to_owned(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

fn with(judgement: &Judgement, verdict: Verdict) -> Vec<&InvariantVerdict> {
    judgement
        .invariants
        .iter()
        .filter(|one| one.verdict == verdict)
        .collect()
}

fn capital(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_uppercase().chain(chars).collect()
    })
}

/// Renders the symbol of a verdict, so that the verdict is readable without color.
fn symbol(verdict: Verdict) -> Html {
    html! { span aria-hidden="true" { (status::symbol(verdict)) } }
}

/// Renders a verdict with its symbol and color.
pub fn verdict_badge(verdict: Verdict) -> Html {
    html! { span.verdict.(verdict.as_str()) { (symbol(verdict)) " " (verdict.as_str()) } }
}

/// Renders the short name that follows an invariant's ID, or nothing for an unknown ID.
pub(super) fn name_tag(id: &str) -> Html {
    html! { @if let Some(name) = invariant_name(id) { span.tag { "(" (name) ")" } } }
}

/// Renders the table cells with an invariant's ID and name, its verdict, and the reason.
pub fn invariant_cells(invariant: &InvariantVerdict) -> Html {
    html! {
        th scope="row" { span.id { (invariant.id) } " " (name_tag(&invariant.id)) }
        td {
            span.verdict.(if invariant.is_unexercised() { "unexercised" } else { invariant.verdict.as_str() }) {
                span aria-hidden="true" { (status::invariant_symbol(invariant)) } " " (invariant.status())
            }
            @if let Some(count @ 1..) = invariant.exercised { span.meaning.nowrap { (counted(count, "event")) } }
        }
        td.wrap {
            (invariant.reason)
            @for item in &invariant.unchecked { div { strong { "Not checked: " } (item) } }
            @if let Some(meaning) = meaning(&invariant.id) { span.meaning { "Holds when " (meaning) "." } }
        }
    }
}

/// Renders the table of invariants, with the verdict, reason and description of each.
pub fn invariants(view: &View) -> Html {
    html! {
        section aria-labelledby="invariants" {
            h2 id="invariants" { "Invariants" }
            div.scroll {
                table.stacked {
                    @if view.judgement.invariants.iter().any(|one| one.exercised.is_some()) {
                        caption { "Each verdict has the number of events that could have violated the invariant." }
                    }
                    thead { tr {
                        th scope="col" { "Invariant" }
                        th scope="col" { "Verdict" }
                        th scope="col" { "Details" }
                        th.num scope="col" { "Violations" }
                    } }
                    tbody {
                        @for one in &view.judgement.invariants { tr { (invariant_cells(one)) td.num { (one.findings.len()) } } }
                        @if view.judgement.invariants.is_empty() {
                            tr { td colspan="4" { "No invariants were checked." } }
                        }
                    }
                }
            }
        }
    }
}
