//! The tables of a gate's report.

use keyquake_findings::shortened;
use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;

use super::blind_spots;
use crate::campaign::section::{LinkedText, Section};
use crate::compare::symptom::ComparisonResult;
use crate::gate::compared::ComparedFinding;
use crate::gate::report::{
    AcceptedFinding, BuildTally, GateReport, PlanLine, PlanResult, Problem, ProblemKind,
};
use crate::gate::speed::Speed;

/// The maximum length of a problem in a table, in characters.
const SHOWN: usize = 600;

fn run_of(problem: &Problem) -> LinkedText {
    problem
        .run
        .as_ref()
        .map_or_else(|| "".into(), LinkedText::run)
}

/// Returns the label of a problem that has a section of its own, instead of a row.
pub fn section_label(problem: &Problem) -> Option<&'static str> {
    match problem.kind {
        ProblemKind::Regression => Some("Regression"),
        ProblemKind::Undecided if !problem.needs_time => Some("Undecided"),
        _ => None,
    }
}

/// Returns the tables that follow those sections.
pub fn overview(report: &GateReport) -> [Section; 10] {
    // The summary reports once that time ran out, and the other tables show what is left to do.
    let problems = (report.problems.iter())
        .filter(|one| section_label(one).is_none() && !one.needs_time)
        .map(|one| {
            // Without a run, there is no other page with the rest of the error.
            let text = one
                .run
                .as_ref()
                .map_or_else(|| one.text.clone(), |_| shortened(&one.text, SHOWN));
            vec![one.name.as_str().into(), text.into(), run_of(one)]
        });
    let accepted = |one: &AcceptedFinding| {
        let until = one.until.map_or("–".to_owned(), |until| until.to_string());
        vec![
            one.id.clone(),
            label_leading(&one.what),
            one.because.clone(),
            until,
        ]
    };
    let heads = &["finding", "title", "plan", "candidate", "previous"];
    let compared =
        |title, result| Section::new(title, heads, report.findings(result).map(compared_row));
    [
        Section::new("Problems", &["subject", "problem", "run"], problems),
        Section::new(
            "Warnings",
            &["warning"],
            report.warnings.iter().map(|text| vec![text.clone()]),
        ),
        compared("Undecided findings", ComparisonResult::Undecided),
        Section::new(
            "Findings that may be new",
            heads,
            rare_rows(report).into_iter(),
        ),
        Section::new(
            "Waived findings",
            &[
                "finding",
                "title",
                "plan",
                "candidate",
                "previous",
                "reason",
            ],
            report.compared.iter().filter_map(|one| {
                Some(
                    [
                        compared_row(one),
                        vec![one.waiver.as_ref()?.because.clone()],
                    ]
                    .concat(),
                )
            }),
        ),
        blind_spots::by_cause(&report.blind_spots),
        compared("Pre-existing findings", ComparisonResult::PreExisting),
        Section::new(
            "Accepted findings that occurred",
            &["finding", "violates", "reason", "until"],
            report.accepted_because.iter().map(accepted),
        ),
        Section::new(
            "Inconclusive plans",
            &["plan", "reason"],
            report
                .plans
                .iter()
                .filter(|line| line.result == PlanResult::Inconclusive)
                .filter_map(|line| {
                    Some(vec![
                        line.name.clone(),
                        shortened(line.reason.as_ref()?, SHOWN),
                    ])
                }),
        ),
        Section::new(
            "Plans",
            &["plan", "result", "candidate", "previous"],
            report.plans.iter().map(|line| plan_row(line, report)),
        ),
    ]
}

fn plan_row(line: &PlanLine, report: &GateReport) -> Vec<String> {
    let result = match (line.result, &line.stopped_by) {
        (PlanResult::NotTested, Some(bug)) => &format!("not tested: {bug}"),
        (PlanResult::NotTested, None) => "not tested",
        (PlanResult::Tested, _) if report.blind_spots.iter().any(|one| one.plan == line.name) => {
            "has blind spots"
        }
        (PlanResult::Tested, _) => "tested",
        (PlanResult::Tolerated, _) => "inconclusive (allowed)",
        (PlanResult::Regression, _) => "regression",
        (PlanResult::Inconclusive, _) => "inconclusive",
        (PlanResult::NotRun, _) => "not run",
    };
    vec![
        line.name.clone(),
        result.to_owned(),
        tally(&line.candidate),
        tally(&line.previous),
    ]
}

fn tally(tally: &BuildTally) -> String {
    let violated = format!(
        "violated ({})",
        Vec::from_iter(tally.findings.iter().cloned()).join(", ")
    );
    let counts = [
        (tally.valid, "valid"),
        (tally.inconclusive, "inconclusive"),
        (tally.violated, &violated),
    ];
    let parts = counts
        .iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, word)| format!("{count} {word}"));
    parts
        .reduce(|all, part| format!("{all}, {part}"))
        .unwrap_or_else(|| "–".to_owned())
}

/// Returns one row for the rare findings of each trial, because they probably have one cause.
fn rare_rows(report: &GateReport) -> Vec<Vec<String>> {
    let mut rows: Vec<(&String, Vec<String>)> = Vec::new();
    for one in report.findings(ComparisonResult::Rare) {
        match rows.iter_mut().find(|(run, _)| **run == one.run) {
            Some((_, row)) => row[0] += &format!(", {}", one.id),
            None => rows.push((&one.run, compared_row(one))),
        }
    }
    rows.into_iter().map(|(_, row)| row).collect()
}

fn compared_row(finding: &ComparedFinding) -> Vec<String> {
    let mut notes = vec![finding.severity.to_string()];
    let flags = [
        (finding.result == ComparisonResult::Rare, "rare"),
        (finding.is_accepted, "accepted"),
        (finding.is_cut_short, "comparison cut short"),
        (
            finding.has_old_id
                && finding.previous.shown == 0
                && finding.result != ComparisonResult::PreExisting,
            "a new symptom of an old finding",
        ),
    ];
    notes.extend(
        flags
            .iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, note)| (*note).to_owned()),
    );
    let elsewhere = if finding.is_known_from_another_plan() {
        ", but under another plan"
    } else {
        ""
    };
    vec![
        finding.id.clone(),
        format!("{} ({})", finding.headline(), notes.join("; ")),
        finding.plan.clone(),
        finding.candidate.to_string(),
        finding.previous.to_string() + elsewhere,
    ]
}

pub fn trials(report: &GateReport) -> Section {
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
    Section::new("Trials of the candidate", heads, trials)
}
