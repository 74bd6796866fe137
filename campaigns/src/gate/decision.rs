//! Decides whether a build can be released. [`verdict`] is the only source of a passing result, for a gate on one host
//! as well as for a merge of shards.
//!
//! If the candidate's cluster fails to start twice without a finding, and the previous release's never does, the gate
//! is undecided.

mod blind_spots;
mod plans;

use jiff::Timestamp;
use keyquake_judge::Verdict;
use keyquake_trials::clock;

use super::assess::{assess, reported_trials};
use super::compared::{ComparedFinding, compared};
use super::findings::GateFindings;
use super::fixes::{self, FixedFinding};
use super::log::{GateTrial, RANDOM};
use super::report::{
    GateLine, GateReport, PlanLine, PlanResult, Problem, ProblemKind, TestedBuilds,
};
use super::session::{GateOutline, GateWork};
use super::speed::Speed;
use crate::compare::samples::PlanRole;
use crate::compare::symptom::ComparisonResult;
use crate::findings::class::reproduction;
use crate::findings::damage::Damage;
use crate::findings::known::KnownFindings;

/// What the decision needs to know in addition to the results.
pub struct GateScope {
    /// The names of the plans that had to run. [`RANDOM`] appears once for each random trial.
    pub plans: Vec<String>,
    /// The reasons why results may be missing, such as a signal or a dead shard.
    pub interruptions: Vec<Problem>,
    /// What to do if the gate needs more trials.
    pub advice: String,
    pub tested: TestedBuilds,
    pub began: Timestamp,
}

/// Returns `Valid` only if nothing blocks the release and there is positive evidence for every plan.
fn verdict(problems: &[Problem], plans: &[PlanLine], required: &[String]) -> Verdict {
    let is_proven = |line: &PlanLine| match line.result {
        PlanResult::Tested | PlanResult::NotTested | PlanResult::Tolerated => true,
        PlanResult::Regression | PlanResult::Inconclusive | PlanResult::NotRun => false,
    };
    let has_evidence = plans.iter().all(is_proven)
        && required
            .iter()
            .all(|name| plans.iter().any(|line| line.name == *name))
        && plans.iter().any(|line| line.result == PlanResult::Tested);
    match problems.iter().map(|problem| problem.kind.verdict()).max() {
        Some(blocked) => blocked,
        None if has_evidence => Verdict::Valid,
        None => Verdict::Inconclusive,
    }
}

pub fn decide(work: &GateWork, mut scope: GateScope, known: &KnownFindings) -> GateReport {
    let (outline, done) = (&work.outline, &reported_trials(work, known));
    scope
        .plans
        .retain(|name| outline.role(name) != PlanRole::Optional);
    let evidence = assess(work, known);
    let findings = GateFindings::of(done, known);
    let compared = compared(&evidence, known);
    let mut problems = if evidence.has_previous() {
        let blocking = |one| compared_problem(one, outline, &scope.advice);
        compared.iter().filter_map(blocking).collect()
    } else {
        findings.problems.clone()
    };
    for returned in outline
        .fixed
        .iter()
        .filter_map(|one| returned(one, outline, done, known))
    {
        problems.retain(|other| other.name != returned.name);
        problems.insert(0, returned);
    }
    // The comparisons cover every finding, including those that `findings` omits because host load may explain them.
    let uncompared = (done.iter().copied())
        .filter(|one| !evidence.has_previous() || one.trial.occurrences.is_empty());
    problems.extend(findings.unexplained(uncompared));
    let has_violation = problems
        .iter()
        .any(|one| one.kind.verdict() == Verdict::Violated);
    let (plans, of_plans) = plans::lines(work, &evidence, &scope, has_violation);
    problems.extend(of_plans);
    problems.extend(performance(work, done));
    if outline.role(RANDOM) == PlanRole::Random {
        let text = "no random trial covered this value; increase `random`, or remove the value from the gate file";
        let untried = work.untried.all().map(ToString::to_string);
        problems
            .extend(untried.map(|name| Problem::new(ProblemKind::Inconclusive, &name, text, None)));
    }
    // After a regression, the gate stops gathering the evidence that a pass would need. The tables still list what is
    // undecided.
    if problems
        .iter()
        .any(|one| one.kind == ProblemKind::Regression)
    {
        problems.retain(|one| one.kind.verdict() == Verdict::Violated);
    }
    problems.extend(scope.interruptions);
    let verdict = verdict(&problems, &plans, &scope.plans);
    if verdict != Verdict::Valid && problems.is_empty() {
        let text = "no trial was complete and conclusive";
        problems.push(Problem::new(
            ProblemKind::Inconclusive,
            "all trials",
            text,
            None,
        ));
    }
    let line = |result: &GateTrial| GateLine {
        name: result.name.clone(),
        run: result.trial.id.clone(),
        form: result.form.clone(),
        is_superseded: work.is_superseded(&result.name, &result.plan),
        verdict: result.trial.verdict,
        accepted: findings.accepted_of(&result.trial.id),
        took_s: result.trial.phases.values().sum::<u64>() as f64 / 1e3,
        speed: result.speed,
        before: work.reference_speed(result),
        machine: result.trial.machine.clone(),
        was_starved: result.trial.was_starved,
        is_other_machine: work.reference_speed(result).is_none()
            && outline.baseline.is_from_other_host(result),
    };
    let is_measured = |name: &String| {
        done.iter()
            .any(|one| one.name == *name && work.reference_speed(one).is_some())
    };
    let unmeasured = Vec::from_iter(done.iter().copied().filter(|one| !is_measured(&one.name)));
    GateReport {
        verdict,
        tested: scope.tested,
        began: scope.began,
        ended: clock::timestamp(),
        command: String::new(),
        advice: scope.advice,
        part: None,
        builds: done
            .iter()
            .flat_map(|one| one.trial.builds.iter().cloned())
            .collect(),
        record: work.record.as_ref().map(|record| record.summary.clone()),
        problems,
        blind_spots: blind_spots::collect(work, &evidence, &plans, known),
        plans,
        trials: done.iter().copied().map(line).collect(),
        accepted: findings.accepted.iter().map(|one| one.id.clone()).collect(),
        warnings: findings
            .warning()
            .into_iter()
            .chain(outline.baseline.warnings(&unmeasured))
            .collect(),
        accepted_because: findings.accepted,
        compared,
    }
}

/// Returns the problem if a fixed finding is back, and the user has neither waived it nor accepted it since.
fn returned(
    fixed: &FixedFinding,
    outline: &GateOutline,
    done: &[&GateTrial],
    known: &KnownFindings,
) -> Option<Problem> {
    let trials = done
        .iter()
        .filter(|one| one.name == fixed.plan)
        .map(|one| &one.trial);
    let mut newer = known.clone();
    newer
        .findings
        .retain(|entry| !fixed.acceptances.contains(&entry.reason()));
    let shown = Vec::from_iter(
        trials
            .clone()
            .filter_map(|trial| Some((trial, reproduction(trial, &fixed.id)?))),
    );
    let (trial, found) = shown.iter().find(|(trial, found)| {
        !newer.accepts(found, &trial.occurrences, clock::local().date())
            && !outline
                .waivers(known)
                .iter()
                .any(|waiver| waiver.covers(found))
    })?;
    let parts = [
        format!("{} ({})", found.title, found.severity),
        format!(
            "It was fixed in {}, but its reproducer shows it in {} of {} trials",
            fixed.build,
            shown.len(),
            trials.count()
        ),
        format!("Observed: {}", found.explanation),
    ];
    Some(Problem {
        waiver: Some(outline.blank_waiver(&fixed.id, Some(Damage::of(found)))),
        ..Problem::compared(
            ProblemKind::Regression,
            &fixed.id,
            "Regression",
            parts,
            &trial.id,
        )
    })
}

/// Returns the problem for a compared finding, or `None` if the finding does not block the release.
fn compared_problem(
    finding: &ComparedFinding,
    outline: &GateOutline,
    advice: &str,
) -> Option<Problem> {
    let strict = || "It is not accepted, and `block-pre-existing` is set".to_owned();
    let (kind, result, details) = match finding.result {
        ComparisonResult::Regression => (
            ProblemKind::Regression,
            "Regression",
            format!("Observed: {}", finding.observed),
        ),
        ComparisonResult::Waived => return None,
        ComparisonResult::Undecided if finding.is_new_harm => {
            let next = finding.failure.as_deref().unwrap_or(advice);
            let details = format!(
                "Observed: {}. This blocks the release until the previous release shows it, or you waive it. {next}",
                finding.observed
            );
            (ProblemKind::Undecided, "Undecided", details)
        }
        _ if finding.is_accepted => return None,
        ComparisonResult::Undecided => {
            let details = finding.failure.as_deref().unwrap_or(advice);
            (ProblemKind::Undecided, "Undecided", details.to_owned())
        }
        _ if !outline.block_pre_existing => return None,
        ComparisonResult::PreExisting => (ProblemKind::Finding, "Pre-existing", strict()),
        ComparisonResult::Rare => (ProblemKind::Finding, "Rare", strict()),
    };
    let title = format!("{} ({})", finding.headline(), finding.severity);
    let parts = [title, finding.evidence(), details];
    Some(Problem {
        needs_time: kind == ProblemKind::Undecided
            && finding.failure.is_none()
            && !finding.is_new_harm,
        waiver: (kind != ProblemKind::Finding)
            .then(|| outline.blank_waiver(&finding.id, finding.damage)),
        ..Problem::compared(kind, &finding.id, result, parts, &finding.run)
    })
}

/// Compares the best performance under each plan with the baseline.
fn performance(work: &GateWork, done: &[&GateTrial]) -> Vec<Problem> {
    let (outline, baseline) = (&work.outline, &work.outline.baseline);
    let dropped = baseline
        .plans
        .keys()
        .filter(|name| !outline.names(name) && !name.starts_with(fixes::PREFIX))
        .map(|name| {
            let text =
                "the plan is in the baseline of the last release, but missing from the gate file";
            Problem::new(ProblemKind::Missing, name, text, None)
        });
    let slower = baseline.plans.keys().filter_map(|name| {
        let own = done
            .iter()
            .filter(|one| one.name == *name && !work.is_superseded(name, &one.plan));
        let Some((last, before)) = own
            .clone()
            .rev()
            .find_map(|one| Some((one, work.reference_speed(one)?)))
        else {
            let text =
                "the baseline does not apply, and the previous release has not run this plan";
            let problem = Problem {
                needs_time: true,
                ..Problem::new(ProblemKind::Inconclusive, name, text, None)
            };
            return own
                .clone()
                .any(|one| work.needs_reference(one))
                .then_some(problem);
        };
        let (run, results) = (
            &last.trial.id,
            own.filter(|one| work.reference_speed(one).is_some()),
        );
        let (kind, text) = match results.filter_map(|one| one.speed).reduce(Speed::best) {
            Some(now) => (
                ProblemKind::Slower,
                now.slower_than(&before, outline.slower)?,
            ),
            None => (
                ProblemKind::Inconclusive,
                "failed to measure performance from the trial's history".to_owned(),
            ),
        };
        Some(Problem::new(kind, name, text, Some(run)))
    });
    dropped.chain(slower).collect()
}

#[cfg(test)]
pub(super) mod tests;
