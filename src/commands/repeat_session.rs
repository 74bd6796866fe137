//! Sets up the [`Session`] that runs trials for `replay`, `shrink` and `bisect`, from the options that they share.

use std::path::Path;
use std::time::Duration;

use keyquake_campaigns::repeat::session::Session;
use keyquake_campaigns::repeat::subject::Subject;
use keyquake_trials::binaries::split_release;
use rayon::ThreadPoolBuilder;

use crate::cli::RepeatArgs;
use crate::exit::{Failure, input};

/// Reads the finding, and prepares at most `trials` trials that must start within `time`.
pub fn open_session(args: &RepeatArgs, trials: u32, time: Duration) -> Result<Session, Failure> {
    let (results, exact) = (args.results.root.clone(), args.exact);
    let read = || Subject::read(&results, &args.subject, args.finding.as_deref(), exact);
    let subject = without_threads(read)?.map_err(input)?;
    let cluster = &subject.plan.cluster;
    for spec in &args.programs.binary {
        let path = Path::new(split_release(spec).1);
        cluster
            .system
            .check_binary(path, !cluster.runtime.is_process())
            .map_err(input)?;
    }
    Ok(Session::open(
        subject,
        results,
        exact,
        args.side_by_side,
        trials,
        time,
    )?)
}

/// Selects the binaries given in the options. Without such options, uses the binaries of the original run or, for a
/// saved plan, those in `.config/keyquake.toml`.
pub fn select_binaries(session: &mut Session, args: &RepeatArgs) -> Result<(), Failure> {
    let cluster = &session.subject.plan.cluster;
    let of_run = if args.programs.is_empty() {
        session.subject.programs().map_err(input)?
    } else {
        None
    };
    let given = || args.programs.for_store(cluster.system, cluster.runtime);
    session.trials.options.programs = of_run.map_or_else(given, Ok).map_err(input)?;
    Ok(())
}

/// Runs `read` without starting worker threads, because a multithreaded process cannot create its own namespaces.
pub(super) fn without_threads<T: Send>(read: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    let this_thread = ThreadPoolBuilder::new().num_threads(1).use_current_thread();
    Ok(this_thread.build()?.install(read))
}
