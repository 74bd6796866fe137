//! `keyquake bisect`: finds the build that introduced a finding, or the build that fixed it.

use anyhow::{anyhow, ensure};
use keyquake_campaigns::repeat::bisect::{Bisection, SURE};
use keyquake_campaigns::repeat::hints::hints;
use keyquake_campaigns::repeat::kept_plan::run_all_on;
use keyquake_campaigns::repeat::rate::{Tally, enough};
use keyquake_campaigns::repeat::session::{NO_LIMIT, Session};
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_campaigns::repeat::{frequencies, revisions};
use keyquake_docker::ImageSource;
use keyquake_plan::{Frequency, Programs};
use keyquake_trials::binaries::split_release;
use keyquake_trials::progress::print_timestamped;
use serde_json::json;

use super::repeat_session::open_session;
use crate::cli::{BisectArgs, ProgramArgs};
use crate::exit::{Done, Failure, input};

/// The number of initial trials on the build that must reproduce the finding. A finding that is known to be rare gets
/// more if these miss it.
const FIRST: u32 = 6;
/// The number of trials per build in each later round.
const TRIALS_PER_ROUND: u32 = 3;

/// One of the builds that are being bisected.
struct Build {
    name: String,
    programs: Programs,
    /// Whether `name` is a release that all nodes run.
    is_release: bool,
    /// Whether `name` is a revision that has not been built yet.
    is_source: bool,
    tally: Tally,
}

/// Tests builds until the first one with the finding is identified with high enough probability.
pub fn bisect(args: &BisectArgs) -> Result<Done, Failure> {
    let mut builds = builds(args).map_err(input)?;
    if args.fixed {
        // The search finds the first build in the list that has the finding. With `--fixed`, the newest such build is
        // needed, so reverse the list.
        builds.reverse();
    }
    let mut session = open_session(&args.repeat, args.trials, NO_LIMIT)?;
    let id = session.subject.id.clone();
    let last = builds.len() - 1;
    if !try_build(&mut session, args, &mut builds[last], FIRST)? {
        let name = &builds[last].name;
        let error = anyhow!(
            "failed to build {name}, the build that is expected to reproduce the finding; see the output of --build \
             above"
        );
        session.close(false)?;
        return Err(input(error));
    }
    let attempts = known_frequency(&session)?.map_or(FIRST, enough).max(FIRST);
    if builds[last].tally.shown == 0 && attempts > FIRST {
        try_build(&mut session, args, &mut builds[last], attempts - FIRST)?;
    }
    if builds[last].tally.shown == 0 {
        let (name, tally) = (&builds[last].name, builds[last].tally);
        let (end, give) = if args.fixed {
            ("oldest build", "start the list")
        } else {
            ("last build", "end the list")
        };
        let error = anyhow!(
            "{id} reproduced in {tally} on {name}, the {end}; {give} with a build that reproduces it, or try:\n  {}",
            hints(
                &session.subject,
                session.trials.width.now as u32,
                tally.trials
            )
            .join("\n  ")
        );
        session.close(false)?;
        return Err(Failure::Suite(error));
    }
    let (first, probability) = loop {
        let mut beginning = Bisection::among(builds.len(), attempts);
        for (at, build) in builds.iter().enumerate() {
            beginning.learn(at, build.tally);
        }
        let likeliest = beginning.likeliest();
        if likeliest.1 >= SURE || session.trials.is_exhausted() {
            break likeliest;
        }
        let next = beginning.next();
        if !try_build(&mut session, args, &mut builds[next], TRIALS_PER_ROUND)? {
            print_timestamped(format_args!(
                "skipping {}, which failed to build",
                builds[next].name
            ));
            builds.remove(next);
        }
    };
    session.close(false)?;
    print(args, &id, &builds, first, probability)
}

/// Returns how often the plan has reproduced the finding, according to the plan itself or to earlier replays.
fn known_frequency(session: &Session) -> anyhow::Result<Option<Frequency>> {
    let plan = &session.subject.plan;
    match plan.must.as_ref().and_then(|must| must.frequency) {
        None => frequencies::of(&session.results, &session.subject.id, plan),
        stated => Ok(stated),
    }
}

/// Runs the plan on a build. Returns false if the revision fails to build.
fn try_build(
    session: &mut Session,
    args: &BisectArgs,
    build: &mut Build,
    trials: u32,
) -> anyhow::Result<bool> {
    if let Some(command) = args.build.as_deref().filter(|_| build.is_source) {
        let Some(binary) = revisions::build(command, &build.name, &session.scratch())? else {
            return Ok(false);
        };
        build.programs.add(None, ImageSource::Program(binary));
        build.is_source = false;
    }
    session.trials.options.programs = build.programs.clone();
    let mut plan = session.subject.plan.clone();
    if build.is_release {
        run_all_on(&mut plan, &build.name);
    }
    build.tally += session.trials.run_times(&plan, trials)?;
    print_timestamped(format_args!(
        "{}: reproduced in {}",
        build.name, build.tally
    ));
    Ok(true)
}

fn builds(args: &BisectArgs) -> anyhow::Result<Vec<Build>> {
    let build = |name: &str, binaries, is_release, is_source| Build {
        name: name.to_owned(),
        programs: binaries,
        is_release,
        is_source,
        tally: Tally::default(),
    };
    let ProgramArgs { binary, image } = &args.repeat.programs;
    let mut builds = Vec::new();
    if let (Some(good), Some(bad)) = (&args.good, &args.bad) {
        let all = if args.fixed {
            [vec![bad.clone()], revisions::revisions(bad, good)?].concat()
        } else {
            revisions::revisions(good, bad)?
        };
        let build = |revision: &String| build(revision, Programs::default(), false, true);
        builds.extend(all.iter().map(build));
    }
    for release in &args.release {
        builds.push(build(release.trim(), Programs::default(), true, false));
    }
    for (specs, is_binary) in [(binary, true), (image, false)] {
        for spec in specs {
            let (release, what) = split_release(spec);
            // All nodes run this binary, regardless of their release in the plan.
            let given = vec![what.to_owned()];
            let (binary, image) = if is_binary {
                (given, Vec::new())
            } else {
                (Vec::new(), given)
            };
            let binaries = ProgramArgs { binary, image }.read()?;
            let name = release.unwrap_or(what);
            builds.push(build(name, binaries, release.is_some(), false));
        }
    }
    ensure!(
        builds.len() > 1 || args.build.is_some(),
        "bisecting requires at least two builds, oldest first (--release OLD,NEW, --binary OLD=PATH --binary \
         NEW=PATH, --image …, or --build with --good and --bad)"
    );
    Ok(builds)
}

fn print(
    args: &BisectArgs,
    id: &str,
    builds: &[Build],
    first: Option<usize>,
    probability: f64,
) -> Result<Done, Failure> {
    if args.fixed {
        return print_fixed(args, id, builds, first, probability);
    }
    let name = first.map(|at| builds[at].name.as_str());
    if args.json {
        let result = json!({
            "finding": id, "first": name, "probability": probability, "builds": tallies(builds.iter()),
        });
        println!("{}", serde_json::to_string_pretty(&result)?);
        return Ok(Done::Fine);
    }
    print_builds(args, builds.iter());
    let percent = in_percent(probability);
    match name {
        _ if probability < SURE => println!("{id}: too few trials to decide"),
        Some(name) if first == Some(0) => println!(
            "{id} is already present in {name}, the oldest build ({percent:.0} % probability)"
        ),
        Some(name) => println!("{id} was introduced in {name} ({percent:.0} % probability)"),
        None => println!("{id} does not reproduce in any of these builds"),
    }
    Ok(Done::Fine)
}

/// Prints the result of `--fixed`. `builds` is sorted newest first, and `last_with` is the index of the newest build
/// with the finding.
fn print_fixed(
    args: &BisectArgs,
    id: &str,
    builds: &[Build],
    last_with: Option<usize>,
    probability: f64,
) -> Result<Done, Failure> {
    let newer = last_with.and_then(|at| at.checked_sub(1));
    let name = newer.map(|at| builds[at].name.as_str());
    if args.json {
        let result = json!({
            "finding": id, "first_without": name, "probability": probability,
            "builds": tallies(builds.iter().rev()),
        });
        println!("{}", serde_json::to_string_pretty(&result)?);
        return Ok(Done::Fine);
    }
    print_builds(args, builds.iter().rev());
    let percent = in_percent(probability);
    match name {
        _ if probability < SURE => println!("{id}: too few trials to decide"),
        Some(name) => println!("{id} was fixed in {name} ({percent:.0} % probability)"),
        None => println!(
            "{id} is still present in {}, the newest build",
            builds[0].name
        ),
    }
    Ok(Done::Fine)
}

fn tallies<'a>(builds: impl Iterator<Item = &'a Build>) -> Vec<serde_json::Value> {
    let tally = |build: &Build| json!({ "build": build.name, "shown": build.tally.shown, "trials": build.tally.trials });
    builds.map(tally).collect()
}

fn print_builds<'a>(args: &BisectArgs, builds: impl Iterator<Item = &'a Build>) {
    for build in builds.filter(|build| build.tally.trials > 0) {
        println!(
            "{:<12} {} of {} trials",
            build.name, build.tally.shown, build.tally.trials
        );
    }
    if args.repeat.exact {
        println!(
            "A build that did not reproduce the finding may still have the bug, because the same seed produces a \
             different run on a different build"
        );
    }
}

/// Converts a probability to a percentage, capped at 99 because a few trials never give certainty.
fn in_percent(probability: f64) -> f64 {
    (100.0 * probability).min(99.0)
}
