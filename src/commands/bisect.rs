//! `keyquake bisect`: the first of several builds that shows a finding, or the first that does not any more.

use anyhow::{anyhow, ensure};
use keyquake_campaigns::repeat::bisect::{Beginning, SURE};
use keyquake_campaigns::repeat::hints::hints;
use keyquake_campaigns::repeat::kept_plan::run_all_on;
use keyquake_campaigns::repeat::rate::Tally;
use keyquake_campaigns::repeat::revisions;
use keyquake_campaigns::repeat::session::{NO_LIMIT, Session};
use keyquake_campaigns::repeat::trials::PlanRunner;
use keyquake_docker::ImageSource;
use keyquake_plan::Programs;
use keyquake_trials::programs::split_release;
use keyquake_trials::progress::say;
use serde_json::json;

use super::repeat_session::open_session;
use crate::cli::{BisectArgs, ProgramArgs};
use crate::exit::{Done, Failure, input};

/// Trials of the last build, which has to show the finding.
const FIRST: u32 = 6;
/// Trials of a build at a time.
const AT_ONCE: u32 = 3;

/// A build that may be the first with the finding.
struct Build {
    name: String,
    programs: Programs,
    /// Whether `name` is a release that all nodes run.
    is_release: bool,
    /// Whether it has to be built first.
    is_source: bool,
    tally: Tally,
}

/// Tries builds until one is likely enough to be the first.
pub fn bisect(args: &BisectArgs) -> Result<Done, Failure> {
    let mut builds = builds(args).map_err(input)?;
    if args.mended {
        // The last build with the finding is the first one from the other end.
        builds.reverse();
    }
    let mut session = open_session(&args.repeat, args.trials, NO_LIMIT)?;
    let id = session.subject.id.clone();
    let last = builds.len() - 1;
    if !try_build(&mut session, args, &mut builds[last], FIRST)? {
        let name = &builds[last].name;
        let error =
            anyhow!("{name}, the last build, can't be built: see what --build printed above");
        session.close(false)?;
        return Err(input(error));
    }
    if builds[last].tally.shown == 0 {
        let (name, tally) = (&builds[last].name, builds[last].tally);
        let (end, give) = match args.mended {
            true => ("oldest build", "begin the list"),
            false => ("last build", "end the list"),
        };
        let error = anyhow!(
            "{id} came back in {tally} of {name}, the {end}: {give} with a build that shows it, or try:\n  {}",
            hints(&session.subject, session.trials.side_by_side, tally.trials).join("\n  ")
        );
        session.close(false)?;
        return Err(Failure::Suite(error));
    }
    let (first, probability) = loop {
        let mut beginning = Beginning::among(builds.len(), FIRST);
        for (at, build) in builds.iter().enumerate() {
            beginning.learn(at, build.tally);
        }
        let likeliest = beginning.likeliest();
        if likeliest.1 >= SURE || session.trials.are_over() {
            break likeliest;
        }
        let next = beginning.next();
        if !try_build(&mut session, args, &mut builds[next], AT_ONCE)? {
            say(format_args!(
                "{} can't be built, and is left out",
                builds[next].name
            ));
            builds.remove(next);
        }
    };
    session.close(false)?;
    print(args, &id, &builds, first, probability)
}

/// Runs the plan on a build; false if it can't be built.
fn try_build(
    session: &mut Session,
    args: &BisectArgs,
    build: &mut Build,
    trials: u32,
) -> anyhow::Result<bool> {
    if let Some(command) = args.build.as_deref().filter(|_| build.is_source) {
        let Some(program) = revisions::build(command, &build.name, &session.scratch())? else {
            return Ok(false);
        };
        build.programs.add(None, ImageSource::Program(program));
        build.is_source = false;
    }
    session.trials.options.programs = build.programs.clone();
    let mut plan = session.subject.plan.clone();
    if build.is_release {
        run_all_on(&mut plan, &build.name);
    }
    build.tally += session.trials.run_times(&plan, trials)?;
    say(format_args!("{}: came back in {}", build.name, build.tally));
    Ok(true)
}

fn builds(args: &BisectArgs) -> anyhow::Result<Vec<Build>> {
    let build = |name: &str, programs, is_release, is_source| Build {
        name: name.to_owned(),
        programs,
        is_release,
        is_source,
        tally: Tally::default(),
    };
    let ProgramArgs { binary, image } = &args.repeat.programs;
    let mut builds = Vec::new();
    if let (Some(good), Some(bad)) = (&args.good, &args.bad) {
        let all = match args.mended {
            true => [vec![bad.clone()], revisions::revisions(bad, good)?].concat(),
            false => revisions::revisions(good, bad)?,
        };
        let build = |revision: &String| build(revision, Programs::default(), false, true);
        builds.extend(all.iter().map(build));
    }
    for release in &args.release {
        builds.push(build(release.trim(), Programs::default(), true, false));
    }
    for (words, is_binary) in [(binary, true), (image, false)] {
        for word in words {
            let (release, what) = split_release(word);
            // All nodes run this program, whatever their release is in the plan.
            let given = vec![what.to_owned()];
            let (binary, image) = match is_binary {
                true => (given, Vec::new()),
                false => (Vec::new(), given),
            };
            let programs = ProgramArgs { binary, image }.read()?;
            let name = release.unwrap_or(what);
            builds.push(build(name, programs, release.is_some(), false));
        }
    }
    ensure!(
        builds.len() > 1 || args.build.is_some(),
        "there is nothing to choose from: give two builds or more, oldest first (--release OLD,NEW, \
         --binary OLD=PATH --binary NEW=PATH, --image …, or --build with --good and --bad)"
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
    if args.mended {
        return print_mended(args, id, builds, first, probability);
    }
    let name = first.map(|at| builds[at].name.as_str());
    if args.json {
        let answer = json!({
            "finding": id, "first": name, "probability": probability, "builds": tallies(builds.iter()),
        });
        println!("{}", serde_json::to_string_pretty(&answer)?);
        return Ok(Done::Fine);
    }
    print_builds(args, builds.iter());
    let percent = in_percent(probability);
    match name {
        _ if probability < SURE => println!("{id}: there were too few trials to tell"),
        Some(name) if first == Some(0) => println!(
            "{id} is there in {name}, the first build of all, with a probability of {percent:.0} %"
        ),
        Some(name) => println!("{id} begins with {name}, with a probability of {percent:.0} %"),
        None => println!("{id} does not come back in any of them"),
    }
    Ok(Done::Fine)
}

/// The answer about builds from the newest to the oldest, of which `last_with` is the last release with the finding.
fn print_mended(
    args: &BisectArgs,
    id: &str,
    builds: &[Build],
    last_with: Option<usize>,
    probability: f64,
) -> Result<Done, Failure> {
    let newer = last_with.and_then(|at| at.checked_sub(1));
    let name = newer.map(|at| builds[at].name.as_str());
    if args.json {
        let answer = json!({
            "finding": id, "first_without": name, "probability": probability,
            "builds": tallies(builds.iter().rev()),
        });
        println!("{}", serde_json::to_string_pretty(&answer)?);
        return Ok(Done::Fine);
    }
    print_builds(args, builds.iter().rev());
    let percent = in_percent(probability);
    match name {
        _ if probability < SURE => println!("{id}: there were too few trials to tell"),
        Some(name) => println!("{id} is gone since {name}, with a probability of {percent:.0} %"),
        None => println!(
            "{id} is still there in {}, the newest build",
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
            "A build that did not show it may have it still: another build makes another run, whatever the seed"
        );
    }
}

/// A few trials never give certainty.
fn in_percent(probability: f64) -> f64 {
    (100.0 * probability).min(99.0)
}
