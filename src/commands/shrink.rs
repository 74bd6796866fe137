//! `keyquake shrink`: finds the smallest plan that still reproduces a finding.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::anyhow;
use keyquake_campaigns::repeat::candidates::candidates;
use keyquake_campaigns::repeat::exact::reproduce_exactly;
use keyquake_campaigns::repeat::hints::hints;
use keyquake_campaigns::repeat::kept_plan::{as_comment, write_new};
use keyquake_campaigns::repeat::observed::{typical_progress, with_progress};
use keyquake_campaigns::repeat::rate::Tally;
use keyquake_campaigns::repeat::shrink::{ShrinkEffort, Shrinking};
use keyquake_campaigns::repeat::subject::Subject;
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::counted;
use keyquake_trials::clock;
use keyquake_trials::progress::print_timestamped;

use super::repeat_session::{open_session, select_binaries};
use crate::cli::ShrinkArgs;
use crate::exit::{Done, Failure, input};

/// The maximum number of characters of the explanation in the plan's comment.
const SHOWN: usize = 300;

/// The number of trials that measure the reproduction rate of the shrunk plan.
const MEASURED: u32 = 10;
/// The share of `--time` that is reserved for that measurement.
const MEASURED_SHARE: f64 = 0.2;
/// The time that is reserved for stopping the last trials and saving the plan.
const CLEANUP: Duration = Duration::from_secs(5);

/// Shrinks the plan and writes the result to a file.
pub fn shrink(args: &ShrinkArgs) -> Result<Done, Failure> {
    let end = clock::now() + args.time.saturating_sub(CLEANUP);
    let search_end = clock::now() + args.time.mul_f64(1.0 - MEASURED_SHARE);
    let mut session = open_session(&args.repeat, args.trials, args.time)?;
    select_binaries(&mut session, &args.repeat)?;
    let id = session.subject.id.clone();
    let usual = || PathBuf::from(format!("{id}.toml"));
    let path = args.out.clone().unwrap_or_else(usual);
    if path.exists() {
        return Err(input(anyhow!(
            "{} already exists; remove it, or choose another file with --out",
            path.display()
        )));
    }
    print_timestamped(size(&session.subject.plan));
    let trials = &mut session.trials;
    (trials.until, trials.cancels_late_trials) = (search_end.min(end), true);
    trials.original = Some(session.subject.plan.clone());
    // Only the final check can tell an outage from host load.
    if !session.subject.is_timing_related {
        trials.options.stop = trials.options.stop.at_finding(&id);
    }
    let mut shrinking = Shrinking {
        plan: session.subject.plan.clone(),
        tally: Tally::default(),
        runs: Vec::new(),
        effort: ShrinkEffort::THOROUGH,
        is_exact: args.repeat.exact,
        trials,
        on_shrunk: &|plan| print_timestamped(size(plan)),
    };
    let reproduced =
        shrinking.shrink(candidates(&session.subject.plan, &session.subject.observed))?;
    let (mut plan, searched, runs) = (shrinking.plan, shrinking.tally, shrinking.runs);
    let is_out_of_time = session.trials.is_out_of_time();
    if !reproduced && !is_out_of_time {
        let (trials, parallel) = (session.trials.done, session.trials.concurrency(&plan));
        let hints = hints(&session.subject, parallel, searched.trials);
        session.close(false)?;
        return Err(Failure::Suite(anyhow!(
            "cannot shrink the plan, because {id} did not reproduce in {}. Try:\n  {}",
            counted(trials, "trial"),
            hints.join("\n  ")
        )));
    }
    let which = if plan == session.subject.plan {
        "unchanged"
    } else {
        "shrunk"
    };

    let (found_before, mut unfinished) = (session.trials.found, 0);
    (session.trials.until, session.trials.left) = (end, MEASURED);
    let (measured, frequency) = if args.repeat.exact {
        let found = reproduce_exactly(&mut session, &[&plan], MEASURED)?;
        let command = |seed| {
            format!(
                "every time under `keyquake run --plan {} --exact {seed}`",
                path.display()
            )
        };
        (found.map(|found| command(found.run.seed)), None)
    } else {
        plan = with_progress(plan, typical_progress(&runs));
        // The trials that selected the plan overestimate its reproduction rate, so measure it in new ones.
        let tally = session.trials.run_times(&plan, MEASURED)?;
        // A reproduction ends its trial early, so canceled trials are more often misses. Omitting them from the stored
        // rate would give a pinned plan too few trials.
        let started = Tally {
            trials: MEASURED - session.trials.left,
            ..tally
        };
        let stored = if tally.trials > 0 { started } else { tally };
        session.remember(&plan, stored);
        unfinished = started.trials - tally.trials;
        (
            (tally.trials > 0).then(|| format!("in {tally}")),
            stored.frequency(),
        )
    };
    let in_search = || {
        format!(
            "in {} of {} trials of the search",
            searched.shown, searched.trials
        )
    };
    let how_often = measured.or_else(|| (searched.trials > 0).then(in_search));
    let subject = &session.subject;
    // Record the finding in the plan, so that `keyquake replay` can look for it.
    plan.must
        .get_or_insert_with(|| subject.must(subject.title()))
        .frequency = frequency;
    write_new(&path, &comment(subject, how_often.as_deref(), &path), &plan)?;

    let (trials, found) = (session.trials.done, session.trials.found);
    // An earlier run may belong to a plan that was rejected.
    let run = session.close(found > found_before)?;
    let result = how_often.map_or_else(
        || "no trial finished".to_owned(),
        |text| format!("reproduced {text}"),
    );
    println!("{id}: {result} with the {which} plan; total trials: {trials}");
    if unfinished > 0 {
        println!(
            "{} of that plan did not finish",
            counted(unfinished, "more trial")
        );
    }
    if is_out_of_time {
        println!("the search ran out of time; a longer --time may find a smaller plan");
    }
    println!("plan     {} ({})", path.display(), size(&plan));
    if let Some(run) = run {
        println!("report   {}", run.join("report.html").display());
    }
    Ok(if found == 0 {
        Done::Judged(Verdict::Inconclusive)
    } else {
        Done::Fine
    })
}

fn size(plan: &Plan) -> String {
    format!(
        "faults and steps: {}, workloads: {}, clients: {}, nodes: {}, time: {}",
        plan.faults.len(),
        plan.workloads.len(),
        plan.workloads
            .iter()
            .map(|one| u64::from(one.clients))
            .sum::<u64>(),
        plan.cluster.nodes,
        humantime::format_duration(plan.time)
    )
}

fn comment(subject: &Subject, how_often: Option<&str>, path: &Path) -> String {
    let what = keyquake_findings::shortened(&subject.what, SHOWN);
    let headline = match how_often {
        Some(text) => format!("Reproduces {} {text}.", subject.id),
        None => format!(
            "The plan of {}. Its reproduction rate is unknown.",
            subject.id
        ),
    };
    let mut lines = vec![headline, what];
    lines.extend(subject.builds.iter().map(|one| format!("Seen on {one}.")));
    lines.push(String::new());
    let is_built_in = keyquake_systems::facts(subject.plan.cluster.system).is_built_in;
    let binary_option = if is_built_in { "" } else { " --binary PATH" };
    lines.push(format!(
        "  keyquake replay {}{binary_option}",
        path.display()
    ));
    as_comment(&lines.join("\n"))
}
