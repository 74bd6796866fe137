//! Renders a gate's report as JUnit XML.

use std::collections::BTreeMap;
use std::time::Duration;

use keyquake_judge::Verdict;
use keyquake_results::junit_of_checks;

use super::log::RANDOM;
use super::report::GateReport;
use crate::compare::symptom::ComparisonResult;

/// The verdict and the message of a test case that did not pass. A valid one is skipped.
type CaseResult = Option<(Verdict, String)>;

/// Returns JUnit XML with a test case for each plan, random trial and blind spot, and each finding that is not pre-existing.
pub fn junit(report: &GateReport) -> String {
    let mut cases: BTreeMap<String, (CaseResult, Duration)> = BTreeMap::new();
    let random = Vec::from_iter(report.trials.iter().filter(|line| line.name == RANDOM));
    let case_name = |name: &str, run: Option<&String>| match random
        .iter()
        .position(|line| Some(&line.run) == run)
    {
        Some(at) if name == RANDOM => format!("{RANDOM} {}", at + 1),
        _ => name.to_owned(),
    };
    for line in &report.trials {
        let (_, took) = cases
            .entry(case_name(&line.name, Some(&line.run)))
            .or_default();
        *took += Duration::try_from_secs_f64(line.took_s).unwrap_or_default();
    }
    for problem in &report.problems {
        let (first, _) = cases
            .entry(case_name(&problem.name, problem.run.as_ref()))
            .or_default();
        // A finding can be listed as several problems, worst first.
        first.get_or_insert((problem.kind.verdict(), problem.text.clone()));
    }
    let mut skip = |name: &String, text: String| {
        cases
            .entry(name.clone())
            .or_default()
            .0
            .get_or_insert((Verdict::Valid, text));
    };
    for line in report.plans.iter().filter(|line| line.name != RANDOM) {
        if let Some(reason) = &line.reason {
            skip(&line.name, format!("Not tested: {reason}"));
        }
    }
    // An untested plan is already skipped.
    for one in report.blind_spots.iter().filter(|one| {
        report
            .plans
            .iter()
            .all(|line| line.name != one.plan || line.reason.is_none())
    }) {
        skip(
            &format!("{}: {}", one.plan, one.subject()),
            format!("Not tested: {}", one.reason),
        );
    }
    for (result, label) in [
        (ComparisonResult::Rare, "Rare"),
        (ComparisonResult::Waived, "Waived"),
    ] {
        for one in report.findings(result) {
            skip(
                &one.id,
                format!("{label}: {}. {}", one.headline(), one.evidence()),
            );
        }
    }
    let cases = cases.iter().map(|(name, (problem, took))| {
        (
            name.as_str(),
            problem
                .as_ref()
                .map(|(verdict, text)| (*verdict, text.as_str())),
            *took,
        )
    });
    junit_of_checks("keyquake.gate", cases)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::decision::tests::{decided, result, work};
    use crate::gate::report::{Problem, ProblemKind};

    fn report() -> GateReport {
        let problem =
            |kind, name: &str, run: Option<&str>| Problem::new(kind, name, "100 %\nslower", run);
        let done = [("a.toml", "1"), (RANDOM, "2"), (RANDOM, "3")].map(|(name, run)| {
            let mut result = result(name, Verdict::Valid, &[]);
            result.trial.id = run.to_owned();
            result.trial.phases.insert("main".to_owned(), 12_500);
            result
        });
        GateReport {
            problems: vec![
                problem(ProblemKind::Slower, "a.toml", Some("1")),
                problem(ProblemKind::Missing, "b.toml", None),
                problem(ProblemKind::Finding, "F-3k9q", Some("3")),
            ],
            ..decided(&work(&done))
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
}
