//! Assesses the evidence for each plan of a gate.

use super::GateScope;
use crate::compare::evidence::{BuildEvidence, PlanEvidence};
use crate::compare::samples::{BuildSample, PlanRole};
use crate::compare::symptom::ComparisonResult;
use crate::gate::compared::frequencies;
use crate::gate::log::{GateTrial, RANDOM};
use crate::gate::report::{BuildTally, PlanLine, PlanResult, Problem, ProblemKind};
use crate::gate::session::GateWork;
use crate::gate::status::{PlanStatus, status};
use crate::gate::suite::is_upgrade;

/// Returns a line for each plan, and the problems that concern plans rather than findings. `has_violation` is whether
/// a finding already blocks the release.
pub fn lines(
    work: &GateWork,
    evidence: &BuildEvidence,
    scope: &GateScope,
    has_violation: bool,
) -> (Vec<PlanLine>, Vec<Problem>) {
    let (mut lines, mut problems) = (Vec::new(), Vec::new());
    let mut unseen: Vec<&String> = scope.plans.iter().collect();
    let mut mark_seen = |name: &String| {
        if let Some(at) = unseen.iter().position(|other| *other == name) {
            unseen.remove(at);
        }
    };
    for plan in evidence.plans() {
        let samples = &plan.samples;
        if samples.role == PlanRole::Superseded {
            // The form needs no conclusive trial, but an old bug does not excuse what only the candidate did under it.
            if work.outline.role(&samples.name).must_complete() {
                let unknown_format = || {
                    samples
                        .with_unknown_format()
                        .and(of_plan(plan, evidence.has_previous(), false)?.1)
                };
                problems.extend(completion(plan, &scope.advice).or_else(unknown_format));
            }
            continue;
        }
        let is_replacement =
            |one: &GateTrial| one.is_replaced && one.is_current() && one.plan == samples.plan;
        let is_replaced = work.log.iter().any(is_replacement);
        let Some((mut line, problem)) = of_plan(plan, evidence.has_previous(), is_replaced) else {
            continue;
        };
        // The regression may have been confirmed under another form or plan.
        let forms = evidence
            .plans()
            .iter()
            .filter(|other| other.samples.name == samples.name && samples.name != RANDOM);
        if forms
            .chain([plan])
            .flat_map(|form| &form.comparisons)
            .any(|one| {
                one.result >= ComparisonResult::Undecided
                    && evidence
                        .regressions()
                        .any(|known| known.has_symptom_of(one))
            })
        {
            line.result = PlanResult::Regression;
        }
        if !is_replaced {
            mark_seen(&samples.name);
        }
        // A violation can end its trial early. If it blocks the release, don't also report the incomplete trial.
        let is_explained = has_violation && line.candidate.violated > 0;
        // An unknown format usually affects every plan, so report it only for the first.
        let is_repeated = |new: &Problem| {
            samples.with_unknown_format().is_some()
                && problems.iter().any(|old: &Problem| old.text == new.text)
        };
        let problem = problem.filter(|problem| !is_explained && !is_repeated(problem));
        problems.extend(completion(plan, &scope.advice).or(problem));
        lines.push(line);
    }
    work.missing.iter().for_each(|(name, _)| mark_seen(name));
    let missing = work.missing.iter().map(|(name, why)| (name, why.as_str()));
    for (name, why) in missing.chain(
        unseen
            .into_iter()
            .map(|name| (name, "no shard ran this plan")),
    ) {
        let is_built_in = work.outline.suite.contains(name);
        let is_omitted = work.outline.omitted.contains(name);
        // A gate file that accepts a limit of the host must keep working when the suite gains a plan.
        let is_tolerated = is_omitted
            && (work.outline.role(name) == PlanRole::Tolerated
                || work.missing.iter().any(|(other, reason)| {
                    reason == why && work.outline.role(other) == PlanRole::Tolerated
                }));
        if !is_tolerated {
            let kind = if is_built_in || is_omitted || name == RANDOM {
                ProblemKind::Inconclusive
            } else {
                ProblemKind::Missing
            };
            let hint = if is_omitted {
                "; to pass without this plan, list it in `inconclusive`"
            } else {
                ""
            };
            problems.push(Problem {
                needs_time: work.unfinished.contains(name),
                ..Problem::new(kind, name, format!("not run: {why}{hint}"), None)
            });
        }
        lines.push(PlanLine {
            name: name.clone(),
            result: if is_tolerated {
                PlanResult::Tolerated
            } else {
                PlanResult::NotRun
            },
            stopped_by: None,
            reason: Some(why.to_owned()),
            conclusive: 0,
            candidate: BuildTally::default(),
            previous: BuildTally::default(),
            run: None,
        });
    }
    let untested = lines
        .iter()
        .filter(|line| line.result == PlanResult::NotTested)
        .count();
    let all = work.outline.suite.len();
    if 3 * untested > all && !has_violation {
        let text = format!(
            "{untested} of the {all} built-in plans are not tested, which is more than a third; fix the causes of their blind spots first"
        );
        problems.push(Problem::new(ProblemKind::Inconclusive, "suite", text, None));
    }
    // A shard has only some of the upgrades, so its merge decides.
    let upgrades = Vec::from_iter(
        work.outline
            .suite
            .iter()
            .filter(|name| is_upgrade(name) && work.outline.role(name) == PlanRole::Suite),
    );
    let is_stopped = |name: &&String| {
        lines
            .iter()
            .any(|line| line.name == **name && line.result == PlanResult::NotTested)
    };
    if !upgrades.is_empty() && upgrades.iter().all(is_stopped) && !has_violation {
        let text = "no upgrade plan is tested; fix the cause of one of their blind spots, or list the plans in `inconclusive`";
        problems.push(Problem::new(
            ProblemKind::Inconclusive,
            "upgrades",
            text,
            None,
        ));
    }
    let position = |line: &PlanLine| scope.plans.iter().position(|name| *name == line.name);
    lines.sort_by_key(|line| position(line).unwrap_or(usize::MAX));
    (lines, problems)
}

/// Returns the line of a plan, and the problem if it has not tested the candidate. Returns `None` if it has not run.
fn of_plan(
    plan: &PlanEvidence,
    has_previous: bool,
    is_replaced: bool,
) -> Option<(PlanLine, Option<Problem>)> {
    let samples = &plan.samples;
    let run = &samples
        .current()
        .max_by_key(|one| one.occurrences.len())?
        .run;
    let is_tolerated = is_replaced
        || samples.role == PlanRole::Optional && samples.with_unknown_format().is_none()
        || samples.role == PlanRole::Tolerated && samples.current().any(BuildSample::has_verdict);
    let problem = |text: String, run: &str| {
        Problem::new(ProblemKind::Inconclusive, &samples.name, text, Some(run))
    };
    let (mut stopped_by, mut unreached) = (None, None);
    let (result, problem) = match status(samples, has_previous) {
        PlanStatus::NotRun => return None,
        PlanStatus::Tested => (PlanResult::Tested, None),
        _ if is_tolerated => (PlanResult::Tolerated, None),
        PlanStatus::Unreached {
            situation,
            next,
            is_out_of_reach,
        } => {
            let text = format!("no trial of the candidate reached the situation `{situation}`");
            unreached = Some(text.clone());
            if is_out_of_reach {
                (PlanResult::NotTested, None)
            } else {
                let text = text + "; run the gate again, or list the plan in `inconclusive`";
                (
                    PlanResult::Inconclusive,
                    Some(Problem {
                        needs_time: next.is_some(),
                        ..problem(text, run)
                    }),
                )
            }
        }
        PlanStatus::StoppedBy(bug) if samples.role == PlanRole::Suite => {
            stopped_by = Some(bug.signature.id());
            (PlanResult::NotTested, None)
        }
        PlanStatus::StoppedBy(bug) => {
            let text = format!(
                "{} stops the plan, so other bugs may have been missed; fix that finding, or list the plan in \
                 `inconclusive`",
                bug.signature.id()
            );
            (PlanResult::Inconclusive, Some(problem(text, run)))
        }
        PlanStatus::Unproven {
            last,
            has_attempts_left,
        } => {
            let problem = Problem {
                needs_time: has_attempts_left,
                ..problem(last.gap.as_ref()?.reason.clone(), &last.run)
            };
            (PlanResult::Inconclusive, Some(problem))
        }
    };
    let gap = samples.current().rev().find_map(|one| one.gap.as_ref());
    let reason = match &stopped_by {
        Some(bug) => Some(format!("{bug} stops the plan")),
        None => gap
            .filter(|_| samples.conclusive() == 0)
            .map(|gap| gap.reason.clone())
            .or(unreached),
    };
    let line = PlanLine {
        reason,
        name: samples.name.clone(),
        result,
        stopped_by,
        conclusive: samples.conclusive(),
        candidate: BuildTally::of(&samples.candidate),
        previous: BuildTally::of(&samples.previous),
        run: Some(run.clone()),
    };
    Some((line, problem))
}

/// Returns a problem if the candidate completes a plan less often than the previous release, or may do so.
fn completion(plan: &PlanEvidence, advice: &str) -> Option<Problem> {
    let one = plan
        .comparisons
        .iter()
        .find(|one| one.violation.is_none())?;
    let last = plan.samples.current().rfind(|sample| sample.is_stopped())?;
    let has_new_finding = (plan.comparisons.iter())
        .any(|other| other.violation.is_some() && other.result == ComparisonResult::Regression);
    let observed = format!("Observed: {}", last.gap.as_ref()?.reason);
    let (kind, result, details) = match one.result {
        ComparisonResult::Regression if !has_new_finding => {
            (ProblemKind::Regression, "Regression", observed)
        }
        ComparisonResult::Undecided => (
            ProblemKind::Undecided,
            "Undecided",
            format!("{observed}. {advice}"),
        ),
        _ => return None,
    };
    let evidence = format!("This happened {}", frequencies(one.candidate, one.previous));
    let parts = ["The plan does not complete".to_owned(), evidence, details];
    Some(Problem {
        needs_time: kind == ProblemKind::Undecided,
        ..Problem::compared(kind, &plan.samples.name, result, parts, &last.run)
    })
}
