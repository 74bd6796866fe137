//! Renders the summary of a campaign as Markdown, HTML and JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jiff::Timestamp;
use keyquake_findings::shortened;
use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;
use keyquake_results::counted;
use keyquake_results::escape::markdown::inline;
use keyquake_trials::{CoverageSummary, FeatureKind, Gap};
use maud::html;

use super::progress::percent;
use super::reach;
use super::section::{LinkedText, Section, page};
use super::stored::StoredSummary;
use super::summary::{CampaignSummary, ListedFinding, ListedShard, ListedTrial};

/// The maximum length of an explanation in a table, in characters.
const SHOWN: usize = 240;
/// The length of an abbreviated digest: `sha256:` and 12 digits.
const DIGEST: usize = 19;
/// The directory of the summaries, next to the runs.
pub const SUMMARIES: &str = "campaigns";

/// Returns the tables that describe the campaign as a whole. This excludes the lists of findings and trials.
pub fn circumstances(summary: &CampaignSummary) -> [Section; 9] {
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
    let phases = summary
        .phases
        .iter()
        .map(|(phase, mean)| vec![phase_label(phase).to_owned(), format!("{mean:.1} s")]);
    [
        Section::new("Gaps in testing", &["reason"], gaps),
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
        Section::new(
            "Inconclusive and failed trials",
            &["trials", "reason"],
            inconclusive,
        ),
        Section::new("Time per phase", &["phase", "mean"], phases),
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

fn sections(summary: &CampaignSummary) -> Vec<Section> {
    let findings = |title, listed: &[ListedFinding]| {
        let heads = &[
            "finding",
            "severity",
            "description",
            "seen in",
            "first seen",
            "release",
            "shortest run",
        ];
        Section::new(title, heads, listed.iter().map(finding_row))
    };
    let trials = summary.all_trials.iter().map(trial_row);
    let heads = &[
        "run", "started", "verdict", "plan", "release", "findings", "duration",
    ];
    let [gaps, others @ ..] = circumstances(summary);
    let title = match summary.more_trials {
        0 => "Trials",
        _ => "Latest trials",
    };
    let mut all = vec![
        gaps,
        findings("Findings", &summary.open),
        findings("Known findings", &summary.known),
        findings("No longer seen", &summary.gone),
    ];
    all.extend(others);
    all.push(Section::new(title, heads, trials));
    all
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
        match trial.verdict {
            Some(_) => LinkedText::run(&trial.id),
            None => trial.id.as_str().into(),
        },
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
    let mut rows = vec![
        row(
            "feature pairs",
            tried(coverage.pairs, coverage.pairs_possible),
        ),
        row(
            "feature triples",
            tried(coverage.triples, coverage.triples_possible),
        ),
    ];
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

fn finding_row(listed: &ListedFinding) -> Vec<LinkedText> {
    let ListedFinding { finding, .. } = listed;
    let occurrence = &finding.occurrence;
    let mut id = finding.id.clone();
    if listed.is_new {
        id += " (new)";
    }
    let mut what = format!(
        "{} — {}",
        finding.title,
        shortened(&occurrence.explanation, SHOWN)
    );
    if let Some(accepted) = &listed.accepted {
        what += &format!(" — accepted: {}", accepted.reason());
        if listed.is_over {
            what += ", expired";
        }
    }
    if !finding.symptoms.is_empty() {
        let symptoms: Vec<String> = finding.consequences().collect();
        what += &format!(" — followed by {}", symptoms.join(", "));
    }
    let builds = finding.builds.iter();
    let releases: BTreeSet<&str> = builds.filter_map(|build| build.split(' ').next()).collect();
    let releases: Vec<&str> = releases.into_iter().collect();
    let (all, rate) = (finding.trials.len(), finding.rate * 100.0);
    let tonight = counted(listed.tonight as u64, "trial");
    vec![
        id.into(),
        finding.severity.to_string().into(),
        what.into(),
        format!("{tonight} in this campaign, {all} in total ({rate:.1} %)").into(),
        minute(finding.first).into(),
        releases.join(", ").into(),
        LinkedText::run(&finding.shortest),
    ]
}

/// Returns the reason for the verdict.
fn reason(summary: &CampaignSummary) -> String {
    let new = summary.open.iter().filter(|one| one.is_new).count();
    match (summary.verdict, summary.gaps.first()) {
        (Verdict::Violated, _) => match summary.open.len() {
            1 => format!("1 open finding{}", if new == 1 { " (new)" } else { "" }),
            open => format!("{open} open findings, {new} of them new"),
        },
        (Verdict::Inconclusive, Some(why)) => why.clone(),
        _ => "no open findings".to_owned(),
    }
}

/// Returns the two lines at the top of a summary: the verdict with its reason, and the trial counts.
fn headline(summary: &CampaignSummary) -> [String; 2] {
    let what = reason(summary);
    let so_far = if summary.in_progress { " so far" } else { "" };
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
    [format!("{}{so_far}: {what}", summary.verdict), counts]
}

/// Returns a sentence that names the store and its builds, each with the releases that it ran as.
pub fn tested<'a>(system: &str, builds: impl IntoIterator<Item = &'a String>) -> String {
    let mut by_digest: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (releases, digest) in builds.into_iter().filter_map(|build| build.split_once(' ')) {
        by_digest
            .entry(digest)
            .or_default()
            .extend(releases.split('+'));
    }
    let builds = by_digest.into_iter().map(|(digest, releases)| {
        format!(
            ", build {digest:.DIGEST$} ({})",
            Vec::from_iter(releases).join(", ")
        )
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
    if let Some(line) = reach::headline(&summary.situations) {
        text += &format!("\n{line}\n");
    }
    if let Some(system) = &summary.system {
        text += &format!("\n{}\n", inline(&tested(system, &summary.builds)));
    }
    for section in sections(summary) {
        text += &section.markdown();
    }
    text
}

fn html(summary: &CampaignSummary, results: &Path) -> String {
    let [verdict, counts] = headline(summary);
    let heading = format!("keyquake {}", name(summary));
    let finished = if summary.in_progress {
        "Still running at"
    } else {
        "Finished at"
    };
    let lines = html! {
        p { (reason(summary)) }
        p { (counts) }
        @if let Some(line) = reach::headline(&summary.situations) { p { (line) } }
        @if let Some(system) = &summary.system { p { (tested(system, &summary.builds)) } }
        p { (finished) " " (minute(summary.ended)) "." }
        p { code { (summary.command) } }
    };
    let mut sections = sections(summary);
    let has_report = |id: &str| results.join(id).join("report.html").is_file();
    sections
        .iter_mut()
        .for_each(|section| section.unlink(has_report));
    page((&verdict, &heading), summary.verdict, &lines, &sections)
}

/// Writes the summary in all formats, each atomically. Returns the path of the HTML page.
pub fn write(results: &Path, summary: &CampaignSummary) -> anyhow::Result<PathBuf> {
    let dir = results.join(SUMMARIES);
    let name = match &summary.job {
        Some(job) => format!("job-{job}"),
        None => summary.began.strftime("%Y%m%dT%H%M%SZ").to_string(),
    };
    let write = |extension: &str, text: String| {
        let path = dir.join(format!("{name}.{extension}"));
        let part = dir.join(format!(".{name}.{extension}"));
        let written = fs::create_dir_all(&dir)
            .and_then(|()| fs::write(&part, text))
            .and_then(|()| fs::rename(&part, &path));
        if written.is_err() {
            // A partial file is useless and wastes disk space.
            let _ = fs::remove_file(&part);
        }
        written.with_context(|| format!("failed to write {}", path.display()))?;
        anyhow::Ok(path)
    };
    write("md", markdown(summary))?;
    let stored = StoredSummary::new(headline(summary), summary);
    write("json", serde_json::to_string(&stored)?)?;
    write("html", html(summary, results))
}

/// Formats a timestamp as `2026-12-01 22:04 UTC`.
pub fn minute(time: Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
