//! Renders a gate's report as Markdown, HTML, JUnit XML and GitHub Actions annotations.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use keyquake_findings::shortened;
use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;
use keyquake_results::junit_of_checks;
use keyquake_trials::progress::note;
use maud::html;

use super::compared::ComparedFinding;
use super::previous::decision::{ComparisonResult, Occurrences};
use super::report::{AcceptedFinding, GateReport, Problem};
use super::result::RANDOM;
use super::speed::Speed;
use crate::campaign::section::{LinkedText, Section, page};

/// The directory of the latest report, within the results directory.
const REPORT_DIR: &str = "gate";
/// The maximum length of a problem in a table, in characters.
const SHOWN: usize = 600;

fn headline(report: &GateReport) -> String {
    let problems = report.problems.len();
    if let Some(part) = report.part.as_ref().filter(|_| problems == 0) {
        let shard = part.shard;
        return format!(
            "shard {shard} found no problems; run `keyquake merge` for the overall verdict"
        );
    }
    match report.verdict {
        Verdict::Valid => "this build may be released".to_owned(),
        _ if problems == 1 => "1 problem blocks the release".to_owned(),
        _ => format!("{problems} problems block the release"),
    }
}

fn sections(report: &GateReport) -> [Section; 5] {
    let problem = |problem: &Problem| {
        let text = shortened(&problem.text, SHOWN);
        let run = problem.run.as_ref();
        let run = run.map_or_else(|| "".into(), LinkedText::run);
        vec![problem.name.as_str().into(), LinkedText::from(text), run]
    };
    let accepted = |one: &AcceptedFinding| {
        let until = one.until.map_or("–".to_owned(), |until| until.to_string());
        vec![
            one.id.clone(),
            label_leading(&one.what),
            one.because.clone(),
            until,
        ]
    };
    let speed = |speed: Option<Speed>| {
        speed.map_or("–".to_owned(), |speed| {
            format!(
                "{:.0}/s, {:.0} ms, {:.0} ms, {:.1} s",
                speed.operations_per_s, speed.median_ms, speed.p99_ms, speed.recovery_s
            )
        })
    };
    let trials = report.trials.iter().map(|line| {
        let verdict = line.verdict.map_or("none", Verdict::as_str);
        let verdict = match line.accepted.as_slice() {
            [] => verdict.to_owned(),
            accepted => format!("{verdict} (accepted: {})", accepted.join(", ")),
        };
        let (now, before) = (speed(line.speed), speed(line.before));
        let before = if line.is_other_machine {
            "measured on different hardware".to_owned()
        } else {
            before
        };
        vec![
            line.name.as_str().into(),
            verdict.into(),
            match line.verdict {
                Some(_) => LinkedText::run(&line.run),
                None => line.run.as_str().into(),
            },
            format!("{:.0} s", line.took_s).into(),
            now.into(),
            before.into(),
        ]
    });
    let heads = &[
        "plan",
        "verdict",
        "run",
        "duration",
        "throughput, median, p99, recovery",
        "last release",
    ];
    let problems = report.problems.iter().map(problem);
    let accepted = report.accepted_because.iter().map(accepted);
    let heads_of_accepted = &["finding", "violates", "reason", "until"];
    [
        Section::new("Problems", &["subject", "problem", "run"], problems),
        Section::new(
            "Warnings",
            &["warning"],
            report.warnings.iter().map(|text| vec![text.clone()]),
        ),
        Section::new(
            "Compared with the previous release",
            &[
                "finding",
                "result",
                "severity",
                "title",
                "candidate",
                "previous",
                "run",
            ],
            report.compared.iter().map(compared_row),
        ),
        Section::new("Trials", heads, trials),
        Section::new(
            "Accepted findings that occurred",
            heads_of_accepted,
            accepted,
        ),
    ]
}

fn compared_row(finding: &ComparedFinding) -> Vec<LinkedText> {
    let result = match finding.result {
        ComparisonResult::Regression => "regression",
        ComparisonResult::Undecided => "undecided",
        ComparisonResult::PreExisting => "pre-existing",
    };
    let accepted = if finding.is_accepted {
        ", accepted"
    } else {
        ""
    };
    let trials = |build: Occurrences| format!("{} of {}", build.shown, build.trials);
    let elsewhere = if finding.is_known_from_another_plan() {
        ", but seen with a different plan"
    } else {
        ""
    };
    vec![
        finding.id.as_str().into(),
        format!("{result}{accepted}").into(),
        finding.severity.to_string().into(),
        finding.headline().into(),
        trials(finding.candidate).into(),
        format!("{}{elsewhere}", trials(finding.previous)).into(),
        LinkedText::run(&finding.run),
    ]
}

pub fn markdown(report: &GateReport) -> String {
    let mut text = format!("# {}: {}\n", report.verdict, headline(report));
    for section in sections(report) {
        text += &section.markdown();
    }
    text
}

fn html(report: &GateReport) -> String {
    let headline = headline(report);
    let lines = html! {
        p { (headline) }
        p { (report.ended.strftime("%Y-%m-%d %H:%M UTC")) ", on" }
        @for build in &report.builds { p class="wrap" { code { (build) } } }
        p { code { (report.command) } }
    };
    let titles = (&*headline, "keyquake gate");
    page(titles, report.verdict, &lines, &sections(report))
}

/// Returns JUnit XML with a test case for each plan, random trial and finding.
pub fn junit(report: &GateReport) -> String {
    let mut random = 0;
    // Plans that did not run have no entry in `report.trials`, so create their test cases from `report.problems`.
    let mut cases: BTreeMap<String, (Option<(Verdict, String)>, Duration)> = BTreeMap::new();
    let to_entry = |problem: &Problem| (problem.kind.verdict(), problem.text.clone());
    for line in &report.trials {
        let name = match line.name.as_str() {
            RANDOM => {
                random += 1;
                format!("{RANDOM} {random}")
            }
            name => name.to_owned(),
        };
        let mut problems = report.problems.iter();
        let problem = problems
            .find(|problem| !problem.kind.is_finding() && problem.run.as_ref() == Some(&line.run));
        let took = Duration::try_from_secs_f64(line.took_s).unwrap_or_default();
        cases.insert(name, (problem.map(to_entry), took));
    }
    for problem in &report.problems {
        if problem.kind.is_finding() || problem.run.is_none() {
            // A finding can be listed as several problems, worst first. Keep only the first.
            let case = (Some(to_entry(problem)), Duration::ZERO);
            cases
                .entry(problem.name.clone())
                .and_modify(|known| {
                    known.0.get_or_insert_with(|| to_entry(problem));
                })
                .or_insert(case);
        }
    }
    let cases = cases.iter().map(|(name, (problem, took))| {
        let problem = problem
            .as_ref()
            .map(|(verdict, text)| (*verdict, text.as_str()));
        (name.as_str(), problem, *took)
    });
    junit_of_checks("keyquake.gate", cases)
}

/// Returns the workflow commands that GitHub Actions displays as errors of the job.
pub fn annotations(report: &GateReport) -> String {
    let escape = |text: &str, more: &[(char, &str)]| {
        let always = [('%', "%25"), ('\r', "%0D"), ('\n', "%0A")];
        let replace = |text: String, (ch, code): &(char, &str)| text.replace(*ch, code);
        always.iter().chain(more).fold(text.to_owned(), replace)
    };
    let line = |problem: &Problem| {
        let title = escape(&problem.name, &[(':', "%3A"), (',', "%2C")]);
        format!("::error title={title}::{}\n", escape(&problem.text, &[]))
    };
    report.problems.iter().map(line).collect()
}

/// Writes the reports to the results directory, and returns the path of the HTML page. Under GitHub Actions, also
/// writes the step summary and annotations.
pub fn write(results: &Path, report: &GateReport) -> anyhow::Result<PathBuf> {
    let dir = &results.join(REPORT_DIR);
    for (name, text) in [
        ("gate.html", html(report)),
        ("gate.md", markdown(report)),
        ("junit.xml", junit(report)),
    ] {
        let path = dir.join(name);
        let written = fs::create_dir_all(dir).and_then(|()| fs::write(&path, text));
        written.with_context(|| format!("failed to write {}", path.display()))?;
    }
    if std::env::var_os("GITHUB_ACTIONS").is_some() {
        annotations(report).lines().for_each(note);
    }
    if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY") {
        let summary = OpenOptions::new().append(true).create(true).open(&path);
        let written = summary.and_then(|mut file| file.write_all(markdown(report).as_bytes()));
        written.with_context(|| format!("failed to write {}", Path::new(&path).display()))?;
    }
    Ok(dir.join("gate.html"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use jiff::Timestamp;

    use super::super::report::{GateLine, ProblemKind};
    use super::*;

    fn report() -> GateReport {
        let problem = |kind, name: &str, run: Option<&str>| Problem {
            kind,
            name: name.to_owned(),
            text: "100 %\nslower".to_owned(),
            run: run.map(str::to_owned),
        };
        let line = |name: &str, run: &str| GateLine {
            name: name.to_owned(),
            run: run.to_owned(),
            verdict: Some(Verdict::Valid),
            accepted: Vec::new(),
            took_s: 12.5,
            speed: None,
            before: None,
            machine: None,
            is_other_machine: false,
        };
        GateReport {
            verdict: Verdict::Violated,
            began: Timestamp::UNIX_EPOCH,
            ended: Timestamp::UNIX_EPOCH,
            command: String::new(),
            part: None,
            builds: BTreeSet::new(),
            problems: vec![
                problem(ProblemKind::Slower, "a.toml", Some("1")),
                problem(ProblemKind::Missing, "b.toml", None),
                problem(ProblemKind::Finding, "F-3k9q", Some("3")),
            ],
            accepted: Vec::new(),
            accepted_because: Vec::new(),
            compared: Vec::new(),
            warnings: Vec::new(),
            trials: vec![line("a.toml", "1"), line(RANDOM, "2"), line(RANDOM, "3")],
        }
    }

    #[test]
    fn each_problem_is_a_failing_test_case() {
        let xml = junit(&report());
        assert!(xml.contains("tests=\"5\" failures=\"3\""), "{xml}");
        for name in ["a.toml", "b.toml", "F-3k9q", "random 1", "random 2"] {
            assert!(xml.contains(&format!("name=\"{name}\"")), "{xml}");
        }
        assert!(xml.contains("time=\"12.500\""), "{xml}");
    }

    #[test]
    fn annotations_escape_newlines() {
        let lines = annotations(&report());
        assert_eq!(lines.lines().count(), 3);
        assert!(
            lines.starts_with("::error title=a.toml::100 %25%0Aslower\n"),
            "{lines}"
        );
    }
}
