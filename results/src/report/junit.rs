//! JUnit XML with one test case per invariant. A violated invariant is a failure and an inconclusive one is an error,
//! so both fail a build. An invariant that was not exercised is skipped.

use std::time::Duration;

use keyquake_judge::{InvariantVerdict, Judgement, Verdict};
use quick_junit::{NonSuccessKind, Property, Report, TestCase, TestCaseStatus, TestSuite};

use super::counted;
use crate::escape::xml;
use crate::run_info::RunInfo;

/// The maximum number of violations listed per invariant. The rest are in `verdict.json`.
const VIOLATIONS_SHOWN: usize = 20;

/// Renders the JUnit XML of a run.
pub fn render(run: &RunInfo, judgement: &Judgement) -> String {
    let mut suite = TestSuite::new(xml(&format!("keyquake.{}", run.system)));
    for (name, value) in [
        ("seed", run.seed.to_string()),
        ("command", run.command.clone()),
        ("run", run.id.clone()),
        ("system", run.system.clone()),
        ("releases", run.releases()),
        ("verdict", judgement.verdict.as_str().to_owned()),
    ] {
        suite.add_property(Property::new(name, xml(&value)));
    }
    if let Some(variant) = &run.variant {
        suite.add_property(Property::new("variant", xml(variant)));
    }
    suite.add_test_cases(
        judgement
            .invariants
            .iter()
            .map(|invariant| test_case(run, judgement, invariant)),
    );
    if judgement.verdict != Verdict::Valid
        && judgement
            .invariants
            .iter()
            .all(|one| one.verdict == Verdict::Valid)
    {
        // Every invariant holds, but the overall verdict is not valid. Add a failing test case, because CI systems
        // would otherwise report a success.
        suite.add_test_case(total(run, judgement));
    }
    written(suite)
}

/// Renders the JUnit XML of several checks. Each check has a name and a duration, plus a verdict and a message if it
/// did not pass. A valid check with a message is shown as skipped.
pub fn checks<'a>(
    suite: &str,
    checks: impl Iterator<Item = (&'a str, Option<(Verdict, &'a str)>, Duration)>,
) -> String {
    let mut cases = TestSuite::new(suite);
    let mut total = Duration::ZERO;
    for (name, problem, took) in checks {
        let mut status = match problem {
            None => TestCaseStatus::success(),
            Some((Verdict::Valid, _)) => TestCaseStatus::skipped(),
            Some((verdict, _)) => status(verdict),
        };
        if let Some((_, text)) = problem {
            status.set_message(xml(text));
        }
        let mut case = TestCase::new(xml(name), status);
        case.set_classname(suite);
        case.set_time(took);
        total += took;
        cases.add_test_case(case);
    }
    cases.set_time(total);
    written(cases)
}

fn written(suite: TestSuite) -> String {
    let skipped = format!(" skipped=\"{}\"", suite.skipped);
    let mut report = Report::new("keyquake");
    report.add_test_suite(suite);
    match report.to_string() {
        // Jenkins' xUnit schema does not allow `skipped` on the root element. The root element comes first, so remove
        // only the first occurrence of the attribute.
        Ok(text) => text.replacen(&skipped, "", 1),
        // Writing to memory should never fail. If it does, return invalid XML, so that CI cannot mistake it for a
        // pass.
        Err(error) => format!("keyquake failed to write this report: {error}"),
    }
}

fn status(verdict: Verdict) -> TestCaseStatus {
    match verdict {
        Verdict::Valid => TestCaseStatus::success(),
        Verdict::Violated => TestCaseStatus::non_success(NonSuccessKind::Failure),
        Verdict::Inconclusive => TestCaseStatus::non_success(NonSuccessKind::Error),
    }
}

fn test_case(run: &RunInfo, judgement: &Judgement, invariant: &InvariantVerdict) -> TestCase {
    if invariant.is_unexercised() {
        let mut status = TestCaseStatus::skipped();
        status.set_message(xml(&format!(
            "{}: {}",
            invariant.status(),
            invariant.reason
        )));
        return case(run, &invariant.id, status);
    }
    let mut status = status(invariant.verdict);
    if invariant.verdict != Verdict::Valid {
        let names = finding_names(judgement, &invariant.id);
        let after_names = |separator, text| xml(&[&names[..], &[text]].concat().join(separator));
        status.set_message(after_names("; ", invariant.reason.clone()));
        status.set_type(invariant.verdict.as_str());
        status.set_description(after_names("\n", details(run, invariant)));
    }
    let mut case = case(run, &invariant.id, status);
    if !invariant.unchecked.is_empty() {
        case.set_system_out(xml(&format!(
            "Not checked: {}",
            invariant.unchecked.join("; ")
        )));
    }
    case
}

/// Returns the names of the findings that violate an invariant, directly or through a consequence.
fn finding_names(judgement: &Judgement, invariant: &str) -> Vec<String> {
    let causes = judgement.causes.iter().filter(|cause| {
        cause.invariant == invariant
            || cause
                .consequences
                .iter()
                .any(|one| one.invariant == invariant)
    });
    causes
        .filter_map(|cause| cause.name.as_ref())
        .map(ToString::to_string)
        .collect()
}

fn total(run: &RunInfo, judgement: &Judgement) -> TestCase {
    let mut status = status(judgement.verdict);
    status.set_message(format!(
        "the overall verdict is {}",
        judgement.verdict.as_str()
    ));
    case(run, "run", status)
}

fn case(run: &RunInfo, name: &str, status: TestCaseStatus) -> TestCase {
    let mut case = TestCase::new(xml(name), status);
    // GitLab merges cases that have the same class and name, so the class includes the run ID.
    case.set_classname(xml(&format!(
        "keyquake.{}.{}",
        run.system,
        run.id.replace('.', "-")
    )));
    case
}

fn details(run: &RunInfo, invariant: &InvariantVerdict) -> String {
    let mut text = format!(
        "{}: {}\n",
        crate::invariant_label(&invariant.id),
        invariant.reason
    );
    for finding in invariant.findings.iter().take(VIOLATIONS_SHOWN) {
        text.push_str(&format!("\n{}: {}\n", finding.anomaly, finding.explanation));
        if !finding.ops.is_empty() {
            let file = finding
                .history
                .as_ref()
                .map(|file| format!(" of {file}"))
                .unwrap_or_default();
            text.push_str(&format!("operations: {:?}{file}\n", finding.ops));
        }
    }
    if let Some(rest @ 1..) = invariant.findings.len().checked_sub(VIOLATIONS_SHOWN) {
        text.push_str(&format!(
            "\nand {} in verdict.json\n",
            counted(rest as u64, "more violation")
        ));
    }
    text.push_str(&format!("\nrepeat: {}\n", run.command));
    text
}
