//! Merges the shards of a gate into one verdict.

use std::path::Path;

use keyquake_judge::Verdict;
use keyquake_runner::with_causes;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::WorkDir;

use super::decision::{GateScope, decide};
use super::report::{GateReport, Problem, ProblemKind, TestedBuilds};
use super::result::{GateResult, RANDOM};
use super::samples::has_harm;
use super::session::{GateSession, GateWork};
use crate::campaign::named::Untried;
use crate::findings::known::KnownFindings;
use crate::share::fetch::fetch_run;
use crate::share::planned::{PlannedShards, mixed_builds, read_job};
use crate::share::session::ShardWork;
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
    let work_dir = WorkDir::open(results, ".gate", "gate or merge")?;
    for session in &found.sessions {
        for id in session.work.runs() {
            let object = |part| session.run_object(part, id);
            // A failed download does not affect the verdict, because the shard's status already includes the trial's
            // record.
            if let Err(error) = fetch_run(share_store, object, id, &work_dir, results) {
                warn(format_args!("run {id} is missing: {}", with_causes(&error)));
            }
        }
    }
    work_dir.end();
    Ok(report)
}

/// Builds the report of a job from `sessions`, which has one record per shard process, oldest first. The plans and
/// rules of the gate are taken from the latest record.
fn merged_report(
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
    let mut done: Vec<GateResult> = last.iter().flat_map(|one| one.work.done.clone()).collect();
    // A violation counts even if the shard was later rerun and did not reproduce it.
    let is_violated = |result: &&GateResult| {
        result.trial.verdict == Some(Verdict::Violated) || !result.trial.occurrences.is_empty()
    };
    let all = job.sessions.iter().flat_map(|one| &one.work.done);
    // Harm also outlasts a change of the gate's settings.
    let of_candidate = sessions
        .iter()
        .filter(|one| one.work.outline.programs == outline.programs);
    let harmful = of_candidate
        .flat_map(|one| &one.work.done)
        .filter(|result| result.trial.occurrences.iter().any(has_harm));
    for result in all.filter(is_violated).chain(harmful) {
        if !done.iter().any(|one| one.trial.id == result.trial.id) {
            done.push(result.clone());
        }
    }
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
        compared: last
            .iter()
            .flat_map(|one| one.work.compared.clone())
            .collect(),
        forms: last.iter().flat_map(|one| one.work.forms.clone()).collect(),
        done,
        ..GateWork::default()
    };
    add_earlier_controls(&mut work, sessions);
    let mut plans = Vec::new();
    if unfinished.is_empty() {
        plans.extend(outline.plans.iter().map(|(name, _)| name.clone()));
        plans.extend(std::iter::repeat_n(RANDOM.to_owned(), outline.random));
        work.untried = Untried::of_all(last.iter().map(|one| (&outline.words, &one.work.untried)));
    }
    for text in unfinished {
        interruptions.push(Problem::new(ProblemKind::Shard, "shards", text, None));
    }
    for (release, text) in mixed_builds(work.done.iter().flat_map(|result| &result.trial.builds)) {
        interruptions.push(Problem::new(
            ProblemKind::Shard,
            &format!("release {release}"),
            text,
            None,
        ));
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
            system: work
                .done
                .first()
                .map_or("unknown", |one| &one.trial.system)
                .to_owned(),
            candidate: describe(&outline.programs)
                .unwrap_or_else(|| "the store's default binary".to_owned()),
            previous: describe(&outline.previous),
            are_identical: work.compared.iter().any(|plan| plan.is_same_build),
        },
        began: job.began(),
    };
    GateReport {
        ended: job.seen(),
        ..decide(&work, scope, known)
    }
}

/// Adds the previous release's trials from earlier processes, because the candidate's violations from those count too.
fn add_earlier_controls(work: &mut GateWork, sessions: &[GateSession]) {
    let of_previous = sessions
        .iter()
        .filter(|one| one.work.outline.previous == work.outline.previous);
    for earlier in of_previous.flat_map(|one| &one.work.compared) {
        let Some(plan) = work
            .compared
            .iter_mut()
            .find(|plan| plan.name == earlier.name && plan.plan == earlier.plan)
        else {
            continue;
        };
        for sample in &earlier.previous {
            if !sample.is_blank() && plan.previous.iter().all(|one| one.run != sample.run) {
                plan.previous.push(sample.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use jiff::{Timestamp, ToSpan};
    use keyquake_trials::JobShard;

    use super::*;
    use crate::findings::tracked::tests::trial;
    use crate::gate::session::GateOutline;

    fn result(plan: &str, id: &str, verdict: Verdict) -> GateResult {
        let found: &[&str] = match verdict {
            Verdict::Violated => &["lost"],
            _ => &[],
        };
        let mut trial = trial(id, found);
        trial.verdict = Some(verdict);
        trial.builds = vec!["6a+6b sha256:1".to_owned()];
        GateResult {
            name: plan.to_owned(),
            plan: plan.to_owned(),
            trial,
            speed: None,
            form: None,
            is_replaced: false,
        }
    }

    fn session(shard: &str, started: i64, done: &[GateResult]) -> GateSession {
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
            done: done.to_vec(),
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
