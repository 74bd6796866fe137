//! `keyquake merge` for a replay: one rate of all trials that many machines have made.

use std::path::Path;

use anyhow::anyhow;
use keyquake::Plan;
use keyquake::with_causes;

use crate::cli::MergeArgs;
use crate::exit::{Done, Failure};
use crate::repeat::answer::ReplayAnswer;
use crate::repeat::frequencies;
use crate::repeat::rate::Tally;
use crate::repeat::shard::{ReplaySession, ReplayWork};
use crate::repeat::subject::Subject;
use crate::share::place::SharedPlace;
use crate::share::planned::shards::{PlannedShards, different_programs};

/// Prints the answer that one machine would give after all these trials.
pub fn merge_replay(args: &MergeArgs, place: &SharedPlace, job: &str) -> Result<Done, Failure> {
    let (sessions, damaged) = ReplaySession::read_job(place, job)?;
    let shards = PlannedShards::of(&sessions).ok_or_else(|| {
        let damaged = damaged.join("; ");
        anyhow!("no result of the replay {job} can be read: {damaged}")
    })?;
    // The latest session says what all are about.
    let mut all: ReplayWork = shards.latest.work.clone();
    let others = shards.sessions.iter();
    others.for_each(|session| all.take_over(&session.work));
    let tally = all.tally();

    let plan = Plan::parse(&all.outline.plan)?;
    let mut subject = Subject::of_kept(all.subject.clone(), plan.clone())?;
    subject.side_by_side = all.subject_side_by_side;
    let mut answer = ReplayAnswer::new(&subject, &plan, tally, all.side_by_side)?;
    answer.lacks = shards.lacks;
    let different = different_programs(all.builds.iter()).into_iter();
    let different = different.map(|(release, text)| format!("release {release}: {text}"));
    answer.lacks.extend(different);
    let damaged = damaged.iter().map(|what| format!("can't be read: {what}"));
    answer.lacks.extend(damaged);
    if all.is_unchanged && answer.lacks.is_empty() {
        remember(&args.results.root, job, &subject.id, &plan, tally);
    }
    let (text, verdict) = answer.render(args.json)?;
    println!("{text}");
    Ok(verdict.map_or(Done::Fine, Done::Judged))
}

/// Stores the rate for `keyquake findings pin`. A failure is only a warning.
fn remember(results: &Path, job: &str, finding: &str, plan: &Plan, tally: Tally) {
    let Some(frequency) = tally.frequency() else {
        return;
    };
    if let Err(error) = frequencies::put_job(results, job, finding, plan, frequency) {
        eprintln!("warning: {}", with_causes(&error));
    }
}
