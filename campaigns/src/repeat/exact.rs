//! Reproduces a finding in an exact (deterministic) run, whose seed then reproduces the finding every time.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use keyquake_plan::Plan;
use keyquake_results::{ExactRun, ExactSeed, Runs};
use keyquake_runner::ExactRuns;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::read::read_trial;

use super::rate::Tally;
use super::session::Session;
use super::trials::PlanRunner;

/// A finding that an exact run shows.
pub struct ExactFinding {
    pub run: ExactRun,
    /// The time of the finding in the run, if it has one.
    pub at: Option<Duration>,
}

/// Tries up to `most` seeds in total, divided evenly among `plans`, until a run shows the finding. Then repeats that
/// run to verify that it is deterministic. Returns `None` if no run shows the finding.
pub fn reproduce_exactly(
    session: &mut Session,
    plans: &[&Plan],
    most: u32,
) -> anyhow::Result<Option<ExactFinding>> {
    use_seeds(session, (1..).map(ExactSeed::from))?;
    let each = most.div_ceil(plans.len() as u32);
    for plan in plans {
        session.trials.left = each;
        let needs_more =
            |tally: Tally, in_progress| tally.shown == 0 && tally.trials + in_progress < each;
        let plan = std::slice::from_ref(*plan);
        if session.trials.run(plan, &needs_more)?[0].shown > 0 {
            return prove(session, &plan[0]);
        }
    }
    Ok(None)
}

/// Runs the plan with a seed that showed the finding before. Returns `None` if the finding no longer occurs.
pub fn show_again(
    session: &mut Session,
    plan: &Plan,
    seed: ExactSeed,
) -> anyhow::Result<Option<ExactFinding>> {
    use_seeds(session, std::iter::once(seed))?;
    session.trials.left = 1;
    match session.trials.run_times(plan, 1)?.shown {
        0 => Ok(None),
        _ => prove(session, plan),
    }
}

/// Repeats the run that showed the finding, and checks that both runs produced identical output. Returns `None` if
/// the second run was stopped.
fn prove(session: &mut Session, plan: &Plan) -> anyhow::Result<Option<ExactFinding>> {
    let first = shown(session)?;
    let seed = first.run.seed;
    print_timestamped(format_args!(
        "seed {seed} reproduces the finding; repeating the run to verify it"
    ));
    use_seeds(session, std::iter::once(seed))?;
    session.trials.left = 1;
    let repeated = session.trials.run_times(plan, 1)?;
    if repeated.trials == 0 {
        return Ok(None);
    }
    let second = shown(session)?;
    ensure!(
        repeated.shown == 1 && first.run == second.run,
        "two runs with seed {seed} differ, so the VM is not deterministic on this host; use `keyquake replay` \
         without --exact"
    );
    Ok(Some(second))
}

/// Makes the following trials exact runs with these seeds.
pub fn use_seeds(
    session: &mut Session,
    seeds: impl Iterator<Item = ExactSeed> + Send + 'static,
) -> anyhow::Result<()> {
    session.trials.options.elsewhere = Some(Arc::new(ExactRuns::new(seeds)?));
    Ok(())
}

/// Returns the last run that showed the finding.
fn shown(session: &Session) -> anyhow::Result<ExactFinding> {
    let path: &PathBuf = session
        .trials
        .shown
        .as_ref()
        .context("no run shows the finding")?;
    let run = Runs::at(path).find(&path.to_string_lossy())?;
    let record = read_trial(&run)?;
    let occurrence = record
        .as_ref()
        .and_then(|record| record.find(&session.subject.id));
    let at = occurrence
        .and_then(|one| one.time_ns)
        .map(Duration::from_nanos);
    let run = run
        .read_run()?
        .exact
        .context("the run is not an exact run")?;
    Ok(ExactFinding { run, at })
}
