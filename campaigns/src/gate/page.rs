//! Renders a gate's report as Markdown and HTML: the builds, the decision, what blocks the release, the other
//! findings, and finally the plans.

pub(super) mod blind_spots;
mod tables;

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_judge::Verdict;
use keyquake_results::escape::markdown::{code_block, inline};
use keyquake_results::{Runs, counted};
use keyquake_terminal::annotate;
use keyquake_trials::read::read_trial;
use maud::html;

use super::ci_output::junit;
use super::report::{GateReport, Problem, ProblemKind};
use crate::campaign::section::{LinkedText, Section, page_with};
use crate::compare::symptom::ComparisonResult;
use crate::findings::evidence::{Evidence, LogExcerpts};

/// The directory of the latest report, within the results directory.
const REPORT_DIR: &str = "gate";
/// The file in that directory that lists one run for each problem, for CI jobs to archive.
const BLOCKING_RUNS: &str = "blocking-runs.txt";
const HOW_TO_WAIVE: &str =
    "To release this build anyway, add this to the known-findings file, with your reason:";

/// Returns the problems that have a section, each with its label.
fn sections(report: &GateReport) -> impl Iterator<Item = (&'static str, &Problem)> {
    report
        .problems
        .iter()
        .filter_map(|one| Some((tables::section_label(one)?, one)))
}

fn regressions(report: &GateReport) -> impl Iterator<Item = &Problem> {
    report
        .problems
        .iter()
        .filter(|one| one.kind == ProblemKind::Regression)
}

fn headline(report: &GateReport) -> String {
    let blocked_by = |count: usize, noun: &str| {
        format!(
            "{} block{} the release",
            counted(count, noun),
            if count == 1 { "s" } else { "" }
        )
    };
    let problems = &report.problems;
    if let Some(part) = report
        .part
        .as_ref()
        .filter(|_| report.verdict == Verdict::Valid)
    {
        format!(
            "shard {} found no problems; run `keyquake merge` for the overall verdict",
            part.shard
        )
    } else if report.verdict == Verdict::Valid {
        let caveats = [
            (report.untested().count(), "untested plan"),
            (report.blind_spots.len(), "blind spot"),
            (
                report.findings(ComparisonResult::Rare).count(),
                "rare finding",
            ),
            (
                report.findings(ComparisonResult::Waived).count(),
                "waived finding",
            ),
        ];
        let caveats = caveats
            .into_iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, noun)| counted(count, noun));
        match Vec::from_iter(caveats).join(", ").as_str() {
            "" => "this build may be released".to_owned(),
            caveats => format!("this build may be released ({caveats})"),
        }
    } else if regressions(report).next().is_some() {
        blocked_by(regressions(report).count(), "regression")
    } else if !report.is_final()
        && problems
            .iter()
            .any(|one| one.kind == ProblemKind::Interrupted)
    {
        "the gate was interrupted before it reached a decision".to_owned()
    } else if problems.iter().all(|one| one.needs_time) {
        "time ran out before the gate reached a decision".to_owned()
    } else {
        blocked_by(problems.len(), "problem")
    }
}

fn builds(report: &GateReport) -> [(&'static str, String); 3] {
    let tested = &report.tested;
    let previous = match &tested.previous {
        Some(previous) if tested.are_identical => format!("{previous}, identical to the candidate"),
        Some(previous) => previous.clone(),
        None => {
            "none, so no upgrade was tested and only accepted findings are tolerated".to_owned()
        }
    };
    [
        ("Store", tested.system.clone()),
        ("Candidate", tested.candidate.clone()),
        ("Previous release", previous),
    ]
}

/// Returns the paragraphs that give the reason for the decision, and its limits.
fn summary(report: &GateReport) -> Vec<String> {
    let tested = report.plans.iter().filter(|line| line.conclusive > 0);
    let mut reason = format!(
        "The candidate completed {} of {}.",
        tested.clone().count(),
        counted(report.plans.len(), "plan")
    );
    let stopped = report
        .plans
        .iter()
        .filter(|line| line.stopped_by.is_some())
        .count();
    if stopped > 0 {
        reason += &format!(" Old bugs stop {}.", counted(stopped, "plan"));
    }
    let (new, old) = report.plans.iter().fold((0, 0), |(new, old), line| {
        (new + line.candidate.stopped, old + line.previous.stopped)
    });
    if new > 0 {
        reason += &format!(
            " {} of the candidate did not complete",
            counted(new, "trial")
        );
        reason += &if old > 0 {
            format!(", and {old} of the previous release.")
        } else {
            ".".to_owned()
        };
    }
    let starved = report.trials.iter().filter(|line| line.was_starved).count();
    if 10 * starved > report.trials.len() {
        reason += &format!(
            " The host was overloaded in {starved} of {}, which can make plans inconclusive.",
            counted(report.trials.len(), "trial")
        );
    }
    if report.verdict != Verdict::Valid {
        let can_continue = |one: &Problem| one.needs_time || one.kind == ProblemKind::Interrupted;
        let advice = !report.is_final() && report.problems.iter().any(can_continue);
        return [reason]
            .into_iter()
            .chain(advice.then(|| report.advice.clone()))
            .collect();
    }
    let rare = report.findings(ComparisonResult::Rare).count();
    if rare > 0 {
        reason += &format!(
            " {} appeared only on the candidate, but too rarely to compare.",
            counted(rare, "finding")
        );
    } else if report.plans.iter().all(|line| line.candidate.violated == 0) {
        reason += " No trial found a violation.";
    } else {
        reason += " All findings are pre-existing, accepted or waived.";
    }
    let rounds = tested.map(|line| line.conclusive).min().unwrap_or_default();
    let missed = |rate: f64| 100.0 * (1.0 - rate).powf(rounds as f64);
    let mut limits = format!(
        "Each completed plan had at least {}. A bug that affects one plan goes unseen in {:.0}% of such gates if it \
         appears in half of the trials, and in {:.0}% if it appears in a tenth.",
        counted(rounds, "conclusive trial"),
        missed(0.5),
        missed(0.1)
    );
    if !report.compared.is_empty() {
        limits += " For an old bug that appears, the gate looks for a rise to 90% of trials, or to half if it is infrequent harm.";
    }
    vec![
        reason,
        limits + " To find rarer bugs, set `rounds` in a gate file.",
    ]
}

/// Returns a paragraph on the record that the gate has used.
fn record(report: &GateReport) -> Option<String> {
    let Some(record) = &report.record else {
        let advice = "The previous release has no record. Recording it with `--record` makes gates faster, and helps them \
                      recognize old bugs.";
        return (report.tested.previous.is_some() && !report.compared.is_empty())
            .then(|| advice.to_owned());
    };
    let owner = if record.is_inherited {
        format!(
            "The previous release has inherited the record of {}, with",
            record.build
        )
    } else {
        "The record of the previous release has".to_owned()
    };
    let mut text = format!(
        "{owner} {} up to {}.",
        counted(record.trials, "trial"),
        record.updated.strftime("%Y-%m-%d")
    );
    if !record.undecided.is_empty() {
        text += &format!(
            " It has too few for {}.",
            counted(record.undecided.len(), "plan")
        );
    }
    if let Some(changes) = &record.changes {
        let list = |ids: &[String]| {
            if ids.is_empty() {
                "none".to_owned()
            } else {
                ids.join(", ")
            }
        };
        text += &format!(
            " New causes of blind spots since the record of {}: {}. No longer a cause: {}.",
            changes.since,
            list(&changes.new),
            list(&changes.gone)
        );
    }
    Some(text)
}

pub fn markdown(report: &GateReport) -> String {
    let mut text = format!("# {}: {}\n\n", report.verdict, headline(report));
    for (label, build) in builds(report) {
        text += &format!("- {label}: {}\n", inline(&build));
    }
    for paragraph in summary(report).into_iter().chain(record(report)) {
        text += &format!("\n{paragraph}\n");
    }
    for (label, problem) in sections(report) {
        let [title, evidence, details] = problem.parts.each_ref().map(|part| inline(part));
        text += &format!(
            "\n## {label} {}: {title}\n\n{evidence}.\n\n{details}\n",
            problem.name
        );
        if !problem.observations.is_empty() {
            text += &format!(
                "\n{}\n",
                code_block("text", &problem.observations.join("\n"))
            );
        }
        if let Some(command) = &problem.reproduce {
            text += &format!("\n    {command}\n");
        }
        if let Some(waiver) = &problem.waiver {
            let entry = waiver.to_string().trim_end().replace('\n', "\n    ");
            text += &format!("\n{HOW_TO_WAIVE}\n\n    {entry}\n");
        }
    }
    text + &String::from_iter(tables::overview(report).iter().map(Section::markdown))
}

fn html(results: &Path, report: &GateReport) -> String {
    let headline = headline(report);
    let lines = html! {
        p { strong { (headline) } }
        @for (label, build) in builds(report) { p class="wrap" { (label) ": " (build) } }
        @for paragraph in summary(report).into_iter().chain(record(report)) { p { (paragraph) } }
        p class="wrap" { (report.ended.strftime("%Y-%m-%d %H:%M UTC")) ": " code { (report.command) } }
    };
    let has_report = |run: &str| results.join(run).join("report.html").is_file();
    let mut tables = Vec::from(tables::overview(report));
    tables.extend([
        blind_spots::by_plan(&report.blind_spots),
        tables::trials(report),
    ]);
    for section in &mut tables {
        section.unlink(has_report);
    }
    let main = html! {
        @for (label, problem) in sections(report) {
            @let [title, evidence, details] = &problem.parts;
            h2 { (label) " " (problem.name) ": " (title) }
            p { (evidence) "." }
            p class="wrap" { (details) }
            @if !problem.observations.is_empty() {
                ul { @for line in &problem.observations { li class="wrap" { (line) } } }
            }
            @if let Some(command) = &problem.reproduce { p class="wrap" { code { (command) } } }
            @if let Some(run) = problem.run.as_deref().filter(|run| has_report(run)) {
                p { "Run " (LinkedText::run(run).html()) }
            }
            @if let Some(waiver) = &problem.waiver { p { (HOW_TO_WAIVE) } pre { (waiver) } }
        }
        @for section in &tables { (section.html()) }
    };
    page_with((&headline, "keyquake gate"), report.verdict, &lines, &main)
}

/// Adds the evidence of each problem and the command that repeats its run, if that run is in the results directory.
pub fn add_run_details(results: &Path, report: &mut GateReport) {
    for problem in &mut report.problems {
        let Some(run) = problem
            .run
            .as_ref()
            .and_then(|run| Runs::at(results).find(run).ok())
        else {
            continue;
        };
        problem.reproduce = run.read_run().ok().map(|info| info.command);
        if tables::section_label(problem).is_some()
            && let Ok(Some(trial)) = read_trial(&run)
            && let Some(occurrence) = trial.find(&problem.name)
        {
            let evidence = Evidence::read(&run, occurrence, LogExcerpts::Included);
            problem.observations = [evidence.counterexample, evidence.background].concat();
        }
    }
}

/// Lists the directory of one run for each blocking finding. If no finding blocks, lists those of the other problems.
fn blocking_runs(results: &Path, report: &GateReport) -> String {
    let has_findings = sections(report).next().is_some();
    let problems = report
        .problems
        .iter()
        .filter(|one| !has_findings || tables::section_label(one).is_some());
    let runs =
        BTreeSet::from_iter(problems.filter_map(|one| Some(results.join(one.run.as_ref()?))));
    String::from_iter(
        runs.iter()
            .filter(|run| run.is_dir())
            .map(|run| format!("{}\n", run.display())),
    )
}

/// Deletes the reports of the last gate, so that they can't be mistaken for those of a gate that fails to finish.
pub fn clear(results: &Path) -> anyhow::Result<()> {
    for name in ["gate.html", "gate.md", "junit.xml", BLOCKING_RUNS] {
        let path = results.join(REPORT_DIR).join(name);
        if path.exists() {
            fs::remove_file(&path)
                .with_context(|| format!("failed to remove {}", path.display()))?;
        }
    }
    Ok(())
}

/// Writes the reports to the results directory, and returns the path of the HTML page. Under GitHub Actions, also
/// writes the step summary and annotations.
pub fn write(results: &Path, report: &GateReport) -> anyhow::Result<PathBuf> {
    if std::env::var_os("GITHUB_ACTIONS").is_some() {
        for problem in &report.problems {
            annotate(&problem.name, &problem.text);
        }
    }
    let others = [
        ("junit.xml", junit(report)),
        (BLOCKING_RUNS, blocking_runs(results, report)),
    ];
    write_files(
        results,
        "gate",
        html(results, report),
        markdown(report),
        others,
    )
}

/// Writes a page as `name.html`, as `name.md` and as the step summary, and returns the path of the first.
pub(super) fn write_files<const N: usize>(
    results: &Path,
    name: &str,
    html: String,
    markdown: String,
    others: [(&str, String); N],
) -> anyhow::Result<PathBuf> {
    let dir = &results.join(REPORT_DIR);
    let page = dir.join(name).with_extension("html");
    let others = others.map(|(name, text)| (dir.join(name), text));
    for (path, text) in [
        (page.clone(), html),
        (page.with_extension("md"), markdown.clone()),
    ]
    .into_iter()
    .chain(others)
    {
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, text));
        written.with_context(|| format!("failed to write {}", path.display()))?;
    }
    if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY") {
        let summary = OpenOptions::new().append(true).create(true).open(&path);
        let written = summary.and_then(|mut file| file.write_all(markdown.as_bytes()));
        written.with_context(|| format!("failed to write {}", Path::new(&path).display()))?;
    }
    Ok(page)
}
