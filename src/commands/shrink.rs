//! `keyquake shrink`: finds the smallest plan that still reproduces a finding.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use keyquake_campaigns::repeat::exact::reproduce_exactly;
use keyquake_campaigns::repeat::hints::hints;
use keyquake_campaigns::repeat::kept_plan::{as_comment, write_new};
use keyquake_campaigns::repeat::rate::Tally;
use keyquake_campaigns::repeat::session::{NO_LIMIT, Session};
use keyquake_campaigns::repeat::shrink::Shrinking;
use keyquake_campaigns::repeat::subject::Subject;
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_plan::Plan;
use keyquake_trials::clock;
use keyquake_trials::progress::print_timestamped;

use super::repeat_session::{open_session, select_binaries};
use crate::cli::ShrinkArgs;
use crate::exit::{Done, Failure, input};

/// The maximum number of characters of the explanation in the plan's comment.
const SHOWN: usize = 300;

/// The number of trials that measure the reproduction rate of the shrunk plan.
const MEASURED: u32 = 10;

/// Shrinks the plan and writes the result to a file.
pub fn shrink(args: &ShrinkArgs) -> Result<Done, Failure> {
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
    let mut shrinking = Shrinking {
        plan: session.subject.plan.clone(),
        tally: Tally::default(),
        seen_at: session.subject.seen_at,
        is_exact: args.repeat.exact,
        trials: &mut session.trials,
        on_shrunk: &|plan| print_timestamped(size(plan)),
    };
    let reproduced = shrinking.shrink()?;
    let (mut plan, found) = (shrinking.plan, shrinking.tally);
    if !reproduced {
        let hints = hints(&session.subject, session.trials.parallel, found.trials);
        session.close(false)?;
        return Err(Failure::Suite(anyhow!(
            "cannot shrink the plan, because the full plan reproduced {id} in {found}. Try:\n  {}",
            hints.join("\n  ")
        )));
    }
    // Measure with fresh trials, because the trials that selected this plan overestimate its reproduction rate.
    session.trials.until = clock::now() + NO_LIMIT;
    if args.repeat.exact {
        return keep_exact(session, plan, &path);
    }
    session.trials.left = MEASURED;
    let last = session.trials.run_times(&plan, MEASURED)?;
    session.remember(&plan, last);
    let how_often = match last.trials {
        0 => String::new(),
        _ => format!(" in {last}"),
    };
    let comment = comment(&session.subject, &how_often, &path);
    // Record the finding in the plan, so that `keyquake replay` can look for it.
    let subject = &session.subject;
    let must = plan
        .must
        .get_or_insert_with(|| subject.must(subject.title()));
    must.frequency = last.frequency();
    let trials = session.trials.done;
    let run = session.close(true)?;
    write_new(&path, &comment, &plan)?;
    let how_often = match last.trials {
        0 => "the reproduction rate of the shrunk plan was not measured".to_owned(),
        _ => format!("reproduced in {last} with the shrunk plan"),
    };
    println!(
        "{id}: {how_often}; total trials: {trials}\nplan     {}",
        path.display()
    );
    if let Some(run) = run {
        println!("report   {}", run.join("report.html").display());
    }
    Ok(Done::Fine)
}

fn size(plan: &Plan) -> String {
    format!(
        "faults and steps: {}, workloads: {}, nodes: {}, time: {}",
        plan.faults.len(),
        plan.workloads.len(),
        plan.cluster.nodes,
        humantime::format_duration(plan.time)
    )
}

/// Writes the plan with a seed that reproduces the finding every time.
fn keep_exact(mut session: Session, mut plan: Plan, path: &Path) -> Result<Done, Failure> {
    let id = session.subject.id.clone();
    let found = reproduce_exactly(&mut session, &[&plan], MEASURED)?.ok_or_else(|| {
        Failure::Suite(anyhow!(
            "{id} did not reproduce in {MEASURED} runs of the shrunk plan"
        ))
    })?;
    let seed = found.run.seed;
    let how_often = format!(
        " every time with `keyquake run --plan {} --exact {seed}`",
        path.display()
    );
    let comment = comment(&session.subject, &how_often, path);
    let subject = &session.subject;
    plan.must
        .get_or_insert_with(|| subject.must(subject.title()));
    let trials = session.trials.done;
    let run = session.close(true)?;
    write_new(path, &comment, &plan)?;
    println!(
        "{id}: reproduces every time with seed {seed}; total trials: {trials}\nplan     {}",
        path.display()
    );
    if let Some(run) = run {
        println!("report   {}", run.join("report.html").display());
    }
    Ok(Done::Fine)
}

fn comment(subject: &Subject, how_often: &str, path: &Path) -> String {
    let what = keyquake_findings::shortened(&subject.what, SHOWN);
    let mut lines = vec![format!("Reproduces {}{how_often}.", subject.id), what];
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
