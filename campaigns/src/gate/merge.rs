//! Merges the shards of a gate into one verdict.

use std::path::Path;

use keyquake_judge::Verdict;

use super::assess::reported_trials;
use super::decision::{GateScope, decide};
use super::log::{GateTrial, RANDOM, TrialSource};
use super::record::excerpt::carry_over;
use super::report::{GateReport, Problem, ProblemKind, TestedBuilds};
use super::session::{GateSession, GateWork};
use crate::campaign::named::Untried;
use crate::compare::samples::BuildSide;
use crate::findings::known::KnownFindings;
use crate::share::planned::{PlannedShards, fetch_runs, mixed_builds, read_job};
use crate::share::store::ShareStore;

/// Returns the report of a job, and downloads the runs that it links to into `results`.
pub fn merge(
    share_store: &ShareStore,
    job: &str,
    known: &KnownFindings,
    results: &Path,
) -> anyhow::Result<GateReport> {
    let found = read_job(share_store, job)?;
    let damaged = (found.damaged.iter()).map(|object| {
        Problem::new(
            ProblemKind::Shard,
            "share",
            format!("failed to read {object}"),
            None,
        )
    });
    let report = merged_report(&found.sessions, damaged.collect(), known);
    fetch_runs(share_store, &found.sessions, results)?;
    if report.verdict == Verdict::Valid {
        carry_over(
            &PlannedShards::of(&found.sessions).job.latest().work,
            results,
        );
    }
    Ok(report)
}

/// Builds the report of a job from `sessions`, which has one record per shard process, oldest first. The plans and
/// rules of the gate are taken from the latest record.
pub(super) fn merged_report(
    sessions: &[GateSession],
    mut interruptions: Vec<Problem>,
    known: &KnownFindings,
) -> GateReport {
    let PlannedShards {
        job,
        last,
        missing: unfinished,
    } = PlannedShards::of(sessions);
    let outline = &job.latest().work.outline;
    // Only report missing trials for shards that finished. An interrupted shard is reported as a single problem,
    // instead of one problem for each plan that it did not run.
    let completed = last.iter().filter(|one| one.is_done);
    let mut work = GateWork {
        outline: outline.clone(),
        missing: completed
            .clone()
            .flat_map(|one| one.work.missing.clone())
            .collect(),
        unfinished: completed
            .flat_map(|one| one.work.unfinished.clone())
            .collect(),
        plans: last.iter().flat_map(|one| one.work.plans.clone()).collect(),
        log: last.iter().flat_map(|one| one.work.log.clone()).collect(),
        record: job.latest().work.record.clone(),
        ..GateWork::default()
    };
    for session in sessions {
        let source = if session.is_compatible(job.latest()) {
            TrialSource::RestartedShard
        } else {
            TrialSource::OtherSettings
        };
        let other = &session.work.outline;
        let is_same_build = |one: &&GateTrial| match one.side {
            BuildSide::Candidate => other.programs == outline.programs,
            BuildSide::Previous => other.previous == outline.previous,
        };
        for one in session.work.log.iter().filter(is_same_build) {
            work.adopt(one.clone(), source);
        }
    }
    for text in &unfinished {
        interruptions.push(Problem::new(ProblemKind::Shard, "shards", text, None));
    }
    let done = reported_trials(&work, known);
    let system = done
        .first()
        .map_or("unknown", |one| &one.trial.system)
        .to_owned();
    for (release, text) in mixed_builds(done.iter().flat_map(|result| &result.trial.builds)) {
        interruptions.push(Problem::new(
            ProblemKind::Shard,
            &format!("release {release}"),
            text,
            None,
        ));
    }
    let mut plans = Vec::new();
    if unfinished.is_empty() {
        plans.extend(outline.plans.iter().map(|(name, _)| name.clone()));
        plans.extend(std::iter::repeat_n(RANDOM.to_owned(), outline.random));
        work.untried = Untried::of_all(last.iter().map(|one| (&outline.words, &one.work.untried)));
    }
    let describe = |digests: &[String]| {
        let all = Vec::from_iter(digests.iter().map(|digest| digest.trim_start_matches('=')));
        (!all.is_empty()).then(|| all.join(", "))
    };
    let scope = GateScope {
        plans,
        interruptions,
        advice: "To continue, run the plan's shard again".to_owned(),
        tested: TestedBuilds {
            system,
            candidate: describe(&outline.programs)
                .unwrap_or_else(|| "the store's default binary".to_owned()),
            previous: describe(&outline.previous),
            are_identical: outline.are_builds_identical(),
        },
        began: job.began(),
    };
    GateReport {
        ended: job.seen(),
        ..decide(&work, scope, known)
    }
}

#[cfg(test)]
mod tests {
    use jiff::{Timestamp, ToSpan};
    use keyquake_judge::Verdict;
    use keyquake_trials::JobShard;

    use super::*;
    use crate::findings::tracked::tests::trial;
    use crate::gate::session::GateOutline;

    fn result(plan: &str, id: &str, verdict: Verdict) -> GateTrial {
        let found: &[&str] = match verdict {
            Verdict::Violated => &["lost"],
            _ => &[],
        };
        let mut trial = trial(id, found);
        trial.verdict = Some(verdict);
        trial.builds = vec!["6a+6b sha256:1".to_owned()];
        GateTrial::new(plan, plan, BuildSide::Candidate, trial)
    }

    fn session(shard: &str, started: i64, done: &[GateTrial]) -> GateSession {
        let start: Timestamp = "2026-12-01T22:00:00Z".parse().unwrap();
        let plans = ["a", "b", "c"].map(|name| (name.to_owned(), name.to_owned()));
        let part = JobShard {
            job: "release".to_owned(),
            shard: shard.parse().unwrap(),
        };
        let outline = GateOutline {
            plans: plans.to_vec(),
            ..GateOutline::default()
        };
        let work = GateWork {
            gate: "gate".to_owned(),
            outline,
            log: done.to_vec(),
            ..GateWork::default()
        };
        GateSession {
            began: start + started.minutes(),
            seen: start + (started + 5).minutes(),
            is_done: true,
            ..GateSession::new(part, work)
        }
    }

    fn merged_verdict(sessions: &[GateSession]) -> (Verdict, String) {
        let report = merged_report(sessions, Vec::new(), &KnownFindings::default());
        let problems = report
            .problems
            .iter()
            .map(|one| format!("{}: {}", one.name, one.text));
        (report.verdict, problems.collect::<Vec<_>>().join("\n"))
    }

    #[test]
    fn passes_only_if_all_shards_finish_and_all_plans_run() {
        use Verdict::{Inconclusive, Valid, Violated};
        let [a, b, c] = ["a", "b", "c"].map(|name| result(name, name, Valid));
        let first = session("1/2", 0, &[a.clone(), b.clone()]);
        let second = session("2/2", 1, std::slice::from_ref(&c));
        assert_eq!(
            merged_verdict(&[first.clone(), second.clone()]),
            (Valid, String::new())
        );
        let (verdict, why) = merged_verdict(std::slice::from_ref(&first));
        assert_eq!(verdict, Inconclusive);
        assert!(why.contains("1 of 2 shards never started (2)"), "{why}");

        let died = GateSession {
            is_done: false,
            ..second.clone()
        };
        let (verdict, why) = merged_verdict(&[first.clone(), died.clone()]);
        assert_eq!(verdict, Inconclusive);
        assert!(why.contains("did not finish"), "{why}");
        // The dead shard was rerun.
        let again = session("2/2", 9, std::slice::from_ref(&c));
        assert_eq!(merged_verdict(&[first.clone(), died, again]).0, Valid);

        let forgetful = session("2/2", 1, &[]);
        assert_eq!(merged_verdict(&[first.clone(), forgetful]).0, Violated);
        let mut of_another_build = c.clone();
        of_another_build.trial.builds = vec!["6b sha256:2".to_owned()];
        let (verdict, why) = merged_verdict(&[first, session("2/2", 1, &[of_another_build])]);
        assert_eq!(verdict, Inconclusive);
        assert!(why.contains("release 6b"), "{why}");
    }

    #[test]
    fn keeps_earlier_violations_and_ignores_incompatible_sessions() {
        use Verdict::{Inconclusive, Valid, Violated};
        let [a, b, c] = ["a", "b", "c"].map(|name| result(name, name, Valid));
        let first = session("1/2", 0, &[a, b]);
        let broken = session("2/2", 1, &[result("c", "old", Violated)]);
        let second = session("2/2", 2, &[c]);
        let (verdict, why) = merged_verdict(&[first.clone(), broken.clone(), second.clone()]);
        assert_eq!(verdict, Violated);
        assert!(why.contains("lost"), "{why}");
        let mut repeated = second.clone();
        repeated.work.log.push(GateTrial {
            is_earlier: true,
            ..broken.work.log[0].clone()
        });
        assert_eq!(
            merged_verdict(&[first.clone(), broken.clone(), repeated]).0,
            Violated
        );
        let mut reconfigured = broken;
        reconfigured.work.outline.slower = 3.0;
        assert_eq!(
            merged_verdict(&[first.clone(), reconfigured, second.clone()]).0,
            Violated
        );
        let mut of_before = first;
        of_before.work.outline.seed = 2;
        let (verdict, why) = merged_verdict(&[of_before, second]);
        assert_eq!(verdict, Inconclusive);
        assert!(why.contains("used different options or files"), "{why}");
    }
}
