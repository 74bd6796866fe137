//! `keyquake replay --exact`: searches for a seed that reproduces a finding deterministically in an emulated VM.

use std::time::Duration;

use anyhow::anyhow;
use keyquake_campaigns::repeat::cuts::until;
use keyquake_campaigns::repeat::exact::{ExactFinding, reproduce_exactly, show_again, use_seeds};
use keyquake_campaigns::repeat::kept_plan::run_all_on;
use keyquake_campaigns::repeat::session::{NO_LIMIT, Session};
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::ExactSeed;
use keyquake_trials::progress::print_timestamped;
use serde_json::json;

use super::repeat_session::{open_session, select_binaries};
use crate::cli::ReplayArgs;
use crate::exit::{Done, Failure, input};

/// The default number of seeds to try.
const SEEDS: u32 = 20;

pub fn replay_exact(args: &ReplayArgs) -> Result<Done, Failure> {
    let most = args.times.unwrap_or(SEEDS);
    let mut session = open_session(&args.repeat, most, NO_LIMIT)?;
    select_binaries(&mut session, &args.repeat)?;
    let mut plan = session.subject.plan.clone();
    if let Some(release) = &args.release {
        run_all_on(&mut plan, release);
    }
    if let Some(from) = args.from {
        return branches(args, session, &plan, from, most);
    }
    let found = find(&mut session, &plan, most)?;
    let (id, what) = (
        session.subject.id.clone(),
        label_leading(&session.subject.what),
    );
    let tried = session.trials.done;
    let run = session.close(true)?;
    if args.json {
        let seed = found.as_ref().map(|found| found.run.seed);
        let result = json!({ "finding": id, "seed": seed, "trials": tried, "run": run });
        println!("{}", serde_json::to_string_pretty(&result)?);
        return Ok(found.map_or(Done::Judged(Verdict::Inconclusive), |_| Done::Fine));
    }
    println!("{id}  {what}");
    let (Some(found), Some(run)) = (found, run) else {
        println!(
            "did not reproduce in {}. The bug may still exist, because an emulated VM has a single CPU and cannot \
             trigger races that need two CPUs",
            keyquake_results::counted(u64::from(tried), "exact run")
        );
        return Ok(Done::Judged(Verdict::Inconclusive));
    };
    println!(
        "reproduces every time with seed {}: two runs produced identical output",
        found.run.seed
    );
    println!("report   {}", run.join("report.html").display());
    let name = run.file_name().unwrap_or_default().to_string_lossy();
    let at = found.at.unwrap_or(plan.time / 2);
    println!("look     keyquake look {name} --at {}ms", at.as_millis());
    Ok(Done::Fine)
}

/// Searches for a seed that reproduces the finding, starting with the run's own seed.
fn find(session: &mut Session, plan: &Plan, most: u32) -> anyhow::Result<Option<ExactFinding>> {
    if let Some(known) = session.subject.exact().map(|run| run.seed) {
        let found = show_again(session, plan, known)?;
        if found.is_some() {
            return Ok(found);
        }
        print_timestamped(format_args!(
            "the run's own seed, {known}, no longer reproduces the finding; trying other seeds"
        ));
    }
    // Try a truncated plan first. Events after the finding rarely matter, and a shorter run is faster.
    let seen_at = session.subject.observed.seen_at(plan);
    let short = seen_at.and_then(|seen_at| until(plan, seen_at));
    let plans: Vec<&Plan> = short.as_ref().into_iter().chain([plan]).collect();
    reproduce_exactly(session, &plans, most)
}

/// Continues an exact run from a given time with many new seeds, and counts how many reproduce the finding.
fn branches(
    args: &ReplayArgs,
    mut session: Session,
    plan: &Plan,
    from: Duration,
    most: u32,
) -> Result<Done, Failure> {
    let exact = session.subject.exact().cloned().ok_or_else(|| {
        input(anyhow!(
            "--from requires an exact run, which {} is not; create one with `keyquake replay {} --exact`",
            session.subject.name,
            session.subject.name
        ))
    })?;
    let first = exact.seed.first;
    let seeds = (1..).map(move |seed| ExactSeed {
        first,
        then: Some((from, seed)),
    });
    use_seeds(&mut session, seeds)?;
    let tally = session.trials.run_times(plan, most)?;
    let (id, what) = (
        session.subject.id.clone(),
        label_leading(&session.subject.what),
    );
    let run = session.close(true)?;
    if args.json {
        let result =
            json!({ "finding": id, "shown": tally.shown, "trials": tally.trials, "run": run });
        println!("{}", serde_json::to_string_pretty(&result)?);
        return Ok(Done::Fine);
    }
    println!(
        "{id}  {what}\nreproduced in {} of {} runs, each of which continued from the --from time with a different seed",
        tally.shown, tally.trials
    );
    if let Some(run) = run {
        println!("report   {}", run.join("report.html").display());
    }
    Ok(Done::Fine)
}
