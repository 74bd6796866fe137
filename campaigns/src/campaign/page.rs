//! Renders the summary of a campaign as lines and tables, and as Markdown.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;
use keyquake_results::counted;
use keyquake_results::escape::markdown::inline;
use keyquake_trials::{CoverageSummary, FeatureKind, Gap};

use super::progress::percent;
use super::reach;
use super::section::{LinkedText, Section};
use super::summary::{CampaignSummary, ListedShard, ListedTrial};
use crate::findings::investigation::Reproducer;
use crate::findings::listed::{FindingList, ListedFinding, ListedGroup, without_duplicates};
use crate::findings::origin::FindingOrigin;

/// The length of an abbreviated digest: `sha256:` and 12 digits.
const DIGEST: usize = 19;

/// Returns the tables that describe the campaign as a whole. This excludes the lists of findings.
pub fn circumstances(summary: &CampaignSummary) -> [Section; 11] {
    let gaps = summary.gaps.iter().map(|why| vec![why.clone()]);
    let [missed, reached] = reach::sections(&summary.situations);
    let avoided = summary
        .avoided
        .iter()
        .map(|one| vec![one.findings.join(", "), one.conditions.join(", ")]);
    let unused = summary
        .unused
        .iter()
        .map(|(kind, values)| vec![kind.clone(), values.join(", ")]);
    let flaky = summary.flaky.iter().map(|id| vec![LinkedText::run(id)]);
    let inconclusive = summary
        .inconclusive
        .iter()
        .map(|(why, count)| vec![count.to_string(), label_leading(why)]);
    let failures = summary.failures.iter().map(|one| {
        let run = one.run.as_ref().map_or("".into(), LinkedText::run);
        vec![
            one.trials.to_string().into(),
            one.error.as_str().into(),
            run,
        ]
    });
    let phases = summary
        .phases
        .iter()
        .map(|(phase, mean)| vec![phase_label(phase).to_owned(), format!("{mean:.1} s")]);
    [
        Section::new("Gaps in testing", &["reason"], gaps),
        Section::new(
            "Trials that failed to run",
            &["trials", "error", "example"],
            failures,
        ),
        Section::new(
            "Hosts",
            &["shard", "state", "trials", "host", "last seen"],
            summary.shards.iter().map(shard_row),
        ),
        missed,
        reached,
        Section::new(
            "Combinations that most trials avoid or postpone",
            &["because of", "combination"],
            avoided,
        ),
        Section::new("Available, but not used", &["kind", "values"], unused),
        Section::new(
            "Runs that passed when repeated in isolation",
            &["run"],
            flaky,
        ),
        Section::new("Inconclusive trials", &["trials", "reason"], inconclusive),
        Section::new("Time per phase", &["phase", "mean"], phases),
        Section::new(
            if summary.more_trials == 0 {
                "Trials"
            } else {
                "Latest trials"
            },
            &[
                "run", "started", "verdict", "plan", "release", "findings", "duration",
            ],
            summary.all_trials.iter().map(trial_row),
        ),
    ]
}

/// Returns the display name for a phase in the JSON summary.
fn phase_label(phase: &str) -> &str {
    match phase {
        "main" => "workloads",
        "final" => "final reads",
        "judge" => "checking",
        other => other,
    }
}

/// Divides findings into those that describe a campaign's build, and the others. The former have occurred in the
/// campaign, or have just been fixed, or have come back.
pub(super) fn partition<'a>(all: &[&'a ListedFinding]) -> [Vec<&'a ListedFinding>; 2] {
    let (current, mut others): (Vec<&ListedFinding>, Vec<_>) = all.iter().partition(|one| {
        one.tonight > 0 || matches!(one.list(), FindingList::Regressions | FindingList::Fixed)
    });
    others.retain(|one| {
        current
            .iter()
            .all(|other| other.finding.signature != one.finding.signature)
    });
    [current, others].map(|part| without_duplicates(part.into_iter()))
}

fn sections(summary: &CampaignSummary) -> Vec<Section> {
    let [current, _] = partition(&summary.findings());
    let lists = FindingList::ALL.map(|list| (list.title(), list.select(&current)));
    let gone = summary.gone.iter().filter(|one| !one.is_fixed());
    let findings = lists
        .into_iter()
        .chain([("No longer seen", gone.collect())])
        .map(|(title, findings)| {
            let heads = &[
                "finding",
                "severity",
                "title",
                "trials",
                "reproducer",
                "status",
            ];
            Section::new(
                title,
                heads,
                ListedGroup::all(findings).iter().flat_map(group_rows),
            )
        });
    findings.chain(circumstances(summary)).collect()
}

fn shard_row(shard: &ListedShard) -> Vec<String> {
    let again = match shard.sessions {
        0 | 1 => String::new(),
        sessions => format!(", started {sessions} times"),
    };
    vec![
        shard.number.to_string(),
        format!("{}{again}", shard.state.as_str()),
        shard.trials.to_string(),
        shard.machine.clone().unwrap_or_default(),
        shard.seen.map(minute).unwrap_or_default(),
    ]
}

fn trial_row(trial: &ListedTrial) -> Vec<LinkedText> {
    let verdict = trial.verdict.map_or("failed to run", Verdict::as_str);
    let but = if trial.counts {
        ""
    } else {
        ", not counted because the host was busy"
    };
    vec![
        LinkedText::run(&trial.id),
        minute(trial.began).into(),
        format!("{verdict}{but}").into(),
        match &trial.kind {
            Some(kind) => format!("{kind}: {}", trial.what).into(),
            None => trial.what.as_str().into(),
        },
        trial.release.as_str().into(),
        trial.found.join(", ").into(),
        format!("{:.0} s", trial.took_s).into(),
    ]
}

pub fn coverage(summary: &CoverageSummary) -> String {
    let rows = coverage_rows(summary).into_iter();
    rows.map(|row| format!("{}\n", row.join("  "))).collect()
}

fn coverage_rows(coverage: &CoverageSummary) -> Vec<Vec<String>> {
    let row = |what: &str, text| vec![what.to_owned(), text];
    let tried = |tried, all| format!("{tried} of {all} ({})", percent(tried, all));
    let mut rows = vec![row(
        "feature pairs",
        tried(coverage.pairs, coverage.pairs_possible),
    )];
    if let Some(Gap { pair, last }) = &coverage.oldest_gap {
        let last = last.map_or("never covered".to_owned(), |last| {
            format!("last covered {}", minute(last))
        });
        let [first, second] = pair.each_ref().map(|feature| feature_name(feature));
        rows.push(row(
            "least recently covered pair",
            format!("\"{first}\" with \"{second}\": {last}"),
        ));
    }
    rows
}

/// Returns the display name of a plan feature.
fn feature_name(feature: &str) -> String {
    match FeatureKind::split(feature) {
        Some((FeatureKind::Event, event)) => format!("expected {event}"),
        _ => feature.to_owned(),
    }
}

fn group_rows(group: &ListedGroup<'_>) -> Vec<Vec<String>> {
    let heading = group
        .heading()
        .map(|text| ["group", "", &text, "", "", ""].map(str::to_owned).into());
    let members = group.labelled().map(|(label, one)| {
        let finding = &one.finding;
        vec![
            label,
            finding.severity.to_string(),
            finding.title.clone(),
            one.tonight.to_string(),
            one.reproducer()
                .map(Reproducer::summary)
                .unwrap_or_default(),
            one.status(),
        ]
    });
    heading.into_iter().chain(members).collect()
}

/// Returns the first line of a summary, which has the verdict and its reason. `open` are the findings of the campaign
/// that are not accepted.
pub(super) fn verdict_line(
    summary: &CampaignSummary,
    verdict: Verdict,
    open: &[&ListedFinding],
) -> String {
    let findings = match (verdict, summary.gaps.first()) {
        (Verdict::Violated, _) => open_findings(open),
        (Verdict::Inconclusive, Some(why)) => why.clone(),
        _ => "no open findings".to_owned(),
    };
    let so_far = if summary.in_progress { " so far" } else { "" };
    let mut text = format!("{verdict}{so_far}: {findings}");
    if !summary.fixed.is_empty() {
        text += &format!("; {} fixed", summary.fixed.len());
    }
    text.extend(summary.build.map(|change| format!("; {change}")));
    text
}

fn open_findings(open: &[&ListedFinding]) -> String {
    let count = |is_counted: fn(&ListedFinding) -> bool| {
        open.iter().filter(|one| is_counted(one)).count() as u64
    };
    let mut text = counted(open.len() as u64, "open finding");
    if let regressions @ 1.. = count(ListedFinding::is_regression) {
        text = format!("{} among {text}", counted(regressions, "regression"));
    }
    let groups = ListedGroup::all(open.iter().copied()).len();
    if groups < open.len() {
        text += &format!(" in {}", counted(groups as u64, "group"));
    }
    text += &format!(", {} first seen", count(ListedFinding::is_first_seen));
    if let reopened @ 1.. = count(|one| one.reopened.is_some()) {
        text += &format!(", {reopened} reopened");
    }
    if let undecided @ 1.. = count(|one| {
        one.comparison
            .as_ref()
            .is_some_and(|one| one.result == FindingOrigin::Undecided)
    }) {
        text += &format!(", {}", counted(undecided, "possible regression"));
    }
    text
}

/// Returns the lines below the headline.
pub(super) fn outlook(summary: &CampaignSummary) -> impl Iterator<Item = String> {
    let forecast = summary.forecast.map(|one| one.to_string());
    reach::headline(&summary.situations)
        .into_iter()
        .chain(forecast)
        .chain(summary.over_keep.clone())
}

/// Returns the two lines at the top of a summary: the verdict with its reason, and the trial counts.
pub(super) fn headline(summary: &CampaignSummary) -> [String; 2] {
    let trials = &summary.trials;
    let counts = format!(
        "{} ({} valid, {} violated, {} inconclusive, {} failed), up to {} in parallel, {:.0} per hour",
        counted(trials.all as u64, "trial"),
        trials.valid,
        trials.violated,
        trials.inconclusive,
        trials.failed,
        trials.parallel,
        summary.per_hour()
    );
    [
        verdict_line(summary, summary.verdict, &Vec::from_iter(&summary.open)),
        counts,
    ]
}

/// Returns a sentence that names the store and its builds, each with the releases that it ran as.
pub fn tested<'a>(
    system: &str,
    builds: impl IntoIterator<Item = &'a String>,
    names: &BTreeMap<String, String>,
) -> String {
    let mut by_digest: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (releases, digest) in builds.into_iter().filter_map(|build| build.split_once(' ')) {
        by_digest
            .entry(digest)
            .or_default()
            .extend(releases.split('+'));
    }
    let builds = by_digest.into_iter().map(|(digest, releases)| {
        let name = names
            .get(digest)
            .cloned()
            .unwrap_or_else(|| format!("{digest:.DIGEST$}"));
        format!(", build {name} ({})", Vec::from_iter(releases).join(", "))
    });
    format!("Store: {system}{}", String::from_iter(builds))
}

/// Returns a name such as "campaign of 2026-12-01 22:04 UTC", followed by the job if the campaign was sharded.
fn name(summary: &CampaignSummary) -> String {
    let started = minute(summary.began);
    match &summary.job {
        Some(job) => format!("campaign of {started}, job {job}"),
        None => format!("campaign of {started}"),
    }
}

pub fn markdown(summary: &CampaignSummary) -> String {
    let [verdict, counts] = headline(summary).map(|line| inline(&line));
    let name = inline(&name(summary).replacen('c', "C", 1));
    let mut text = format!("# {name}\n\n**{verdict}**\n\n{counts}\n");
    for line in outlook(summary) {
        text += &format!("\n{line}\n");
    }
    if let Some(system) = &summary.system {
        text += &format!(
            "\n{}\n",
            inline(&tested(system, &summary.builds, &summary.build_names))
        );
    }
    for section in sections(summary) {
        text += &section.markdown();
    }
    text
}

/// Formats a timestamp as `2026-12-01 22:04 UTC`.
pub fn minute(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
