//! `keyquake replay`: measures how often a finding reproduces, and, for a saved plan, checks that the result is the one
//! that the plan expects.

use anyhow::{anyhow, ensure};
use keyquake_campaigns::gate::identity::names;
use keyquake_campaigns::repeat::difference::first_difference;
use keyquake_campaigns::repeat::kept_plan::run_all_on;
use keyquake_campaigns::repeat::rate::{MOST, Tally, enough, missed};
use keyquake_campaigns::repeat::result::{ReplayResult, expected};
use keyquake_campaigns::repeat::session::{NO_LIMIT, Session};
use keyquake_campaigns::repeat::shard::{ReplayOutline, ReplayWork, times_of};
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::planned::resume;
use keyquake_plan::{Expected, Frequency, Plan};
use keyquake_runner::with_causes;

use super::prove::prove;
use super::repeat_session::{open_session, select_binaries};
use super::replay_exact::replay_exact;
use super::sharding::{open_share_store, shared_job};
use crate::cli::ReplayArgs;
use crate::exit::{Done, Failure, input};

/// The number of trials if the plan does not record a reproduction rate.
const USUAL: u32 = 20;

/// Runs the plan repeatedly, and prints the reproduction rate.
pub fn replay(args: &ReplayArgs) -> Result<Done, Failure> {
    check_share(args).map_err(input)?;
    if !args.previous_binary.is_empty() || !args.previous_image.is_empty() {
        return prove(args);
    }
    if args.repeat.exact {
        return replay_exact(args);
    }
    let mut session = open_session(&args.repeat, args.times.unwrap_or(USUAL), NO_LIMIT)
        .map_err(|failure| with_advice(failure, args))?;
    select_binaries(&mut session, &args.repeat)?;
    let mut plan = session.subject.plan.clone();
    if let Some(release) = &args.release {
        run_all_on(&mut plan, release);
    }
    if let Some(must) = &mut plan.must {
        must.resolve(
            &plan.cluster.release,
            &names(&session.trials.options.programs),
        );
    }
    // If every trial must be valid, an inconclusive one fails that expectation.
    if expected(&plan).map_err(input)? != Expected::Valid {
        session.trials.invariant = session.subject.invariant().map(str::to_owned);
    }
    let known = plan.must.as_ref().and_then(|must| must.frequency);
    let usual = || {
        if args.until_found {
            MOST
        } else {
            known.map_or(USUAL, enough)
        }
    };
    let times = args.times.unwrap_or_else(usual);
    let job = shared_job(&args.share, session.subject.file_name(), None)?;
    if let Some(known) = known {
        let id = &session.subject.id;
        eprintln!("{}", before(id, known, times, args.times.is_some()));
    }
    // A different build may not have the bug, so don't record its reproduction rate as that of the finding.
    let is_unchanged =
        plan.must.is_none() && args.release.is_none() && args.repeat.programs.is_empty();
    let (own, earlier) = match &job {
        None => (times, Tally::default()),
        Some(job) => {
            let earlier = open_share(&mut session, job.clone(), &plan, times, is_unchanged)?;
            (times_of(job.part.shard, times), earlier)
        }
    };
    let left = own.saturating_sub(earlier.trials);
    (session.trials.left, session.trials.until_found) = (left, args.until_found);
    let ran = session.trials.run_times(&plan, left);
    let is_done = ran.is_ok() && !session.trials.options.stop.is_stopped();
    let share = session.trials.share.take();
    let upload_result = share.map(|share| share.end(is_done));
    let mut tally = ran?;
    // Don't record the reproduction rate if the trials stopped at the first reproduction, because that biases it. For a
    // sharded job, `keyquake merge` records the rate.
    let is_rate = !args.until_found || tally.shown == 0;
    if is_rate && is_unchanged && job.is_none() {
        session.remember(&plan, tally);
    }
    tally += earlier;
    let parallel = session.trials.concurrency(&plan);
    let mut result = ReplayResult::new(&session.subject, &plan, tally, parallel)?;
    result.until_found = args.until_found;
    result.unchecked_reason = session.trials.unchecked_reason.take();
    let (original, miss) = (
        &session.subject.observed.timeline,
        session.trials.first_miss.as_ref(),
    );
    result.difference = miss.and_then(|trial| first_difference(&plan, original, trial));
    result.run = session.close(args.until_found)?;
    let (text, verdict) = match job.filter(|job| !job.part.shard.is_unsharded()) {
        Some(job) => (result.render_shard(&job, args.json)?, None),
        None => result.render(args.json)?,
    };
    println!("{text}");
    upload_result.transpose()?;
    Ok(verdict.map_or(Done::Fine, Done::Judged))
}

/// Starts uploading results to the `--share` location. Returns the trial counts from earlier invocations of this shard.
fn open_share(
    session: &mut Session,
    job: SharedJob,
    plan: &Plan,
    times: u32,
    is_unchanged: bool,
) -> Result<Tally, Failure> {
    let subject = &session.subject;
    let mut named = plan.clone();
    named
        .must
        .get_or_insert_with(|| subject.must(&subject.what));
    let work = ReplayWork {
        outline: ReplayOutline {
            plan: named.to_toml()?,
            times,
        },
        subject: subject.name.clone(),
        subject_parallel: subject.parallel,
        parallel: session.trials.width.now as u32,
        is_unchanged,
        builds: Default::default(),
        done: Default::default(),
    };
    let share_store = open_share_store(&job, JobKind::Replay)?;
    let (mut share, earlier) = resume(job, share_store, work, &session.results, &session.work_dir)?;
    let mut tally = Tally::default();
    share.update(None, |work| {
        earlier.iter().for_each(|other| work.take_over(other));
        tally = work.tally();
    });
    session.trials.options.mark = Some(share.mark.clone());
    session.trials.share = Some(share);
    Ok(tally)
}

fn check_share(args: &ReplayArgs) -> anyhow::Result<()> {
    let has_shards = args.share.share.is_some();
    ensure!(
        has_shards || args.share.shard.is_none(),
        "--shard requires --share, because a shard runs only some of the trials and `keyquake merge` computes the \
         overall rate"
    );
    ensure!(
        !has_shards || !args.until_found,
        "--until-found cannot be combined with --share, because other hosts would not learn that the finding \
         reproduced"
    );
    ensure!(
        !args.repeat.exact || (!has_shards && !args.until_found),
        "--exact cannot be combined with --until-found or --share; it runs on one host and stops at the first \
         trial that reproduces the finding"
    );
    Ok(())
}

/// Extends the error with advice for a shard whose host does not have the run that produced the finding.
fn with_advice(failure: Failure, args: &ReplayArgs) -> Failure {
    match (failure, &args.share.share) {
        (Failure::Input(error), Some(_)) if !args.repeat.subject.ends_with(".toml") => {
            input(anyhow!(
                "{}\nThis host needs the finding's run or a plan. Run `keyquake findings pin FINDING PLAN.toml` on \
                 a host that has the run, or use `keyquake merge` to download the run from the location where the \
                 campaign uploaded its results",
                with_causes(&error)
            ))
        }
        (failure, _) => failure,
    }
}

/// Returns a message that states the plan's known reproduction rate, and the chance that `times` trials miss the bug.
fn before(id: &str, known: Frequency, times: u32, is_given: bool) -> String {
    let missed = 100.0 * missed(known, times);
    let most = match is_given {
        false if times == MOST => " (the maximum without --times)",
        _ => "",
    };
    format!(
        "this plan previously reproduced {id} in {} of {} trials; at that rate, {times} trials{most} have a \
         {missed:.0} % chance of missing the bug",
        known.shown(),
        known.trials()
    )
}
