//! The length of a drawn run: without `--time`, long enough for each fault that was named.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{CANDIDATES, Machine, PlanOptions, plan_that_takes, random_seed};
use crate::{Plan, Programs, untried};

/// The default length of a run.
pub(super) const USUAL: Duration = Duration::from_secs(30);
/// Longer runs are tried in steps of these seconds, up to [`LONGEST`].
const STEP: u64 = 5;
const LONGEST: u64 = 600;

/// A drawn plan, with a note on its length.
pub struct PlanWithNote {
    pub plan: Plan,
    /// Says that the run is longer than usual, or too short for the faults that were named.
    pub note: Option<String>,
}

/// Draws the plan of a seed. Without `--time`, it is long enough for the faults that were named.
///
/// # Errors
/// The options contradict each other, or the store or machine can't do what they ask.
pub fn plan(
    shape: &PlanOptions,
    programs: &Programs,
    machine: Machine<'_>,
) -> anyhow::Result<PlanWithNote> {
    let seed = shape.seed.unwrap_or_else(random_seed);
    let tried = BTreeMap::new();
    let draw = |time| plan_that_takes(time, (seed, CANDIDATES), shape, programs, machine, &tried);
    let plan = draw(shape.time.unwrap_or(USUAL))?;
    plan.check()?;
    if plan.untried.is_empty() {
        return Ok(PlanWithNote { plan, note: None });
    }
    let first = plan.time.as_secs() / STEP + 1;
    let mut longer = (first..=LONGEST / STEP).map(|steps| draw(Duration::from_secs(steps * STEP)));
    let longer = longer.find(|plan| !plan.as_ref().is_ok_and(|plan| !plan.untried.is_empty()));
    let longer = longer.transpose()?;
    let missing = format!("`{}`", plan.untried.join("`, `"));
    let time = humantime::format_duration(plan.time);
    let (plan, note) = match (shape.time, longer) {
        (None, Some(longer)) => {
            let needed = humantime::format_duration(longer.time);
            let note =
                format!("the run takes {needed}: the usual {time} is too short for {missing}");
            (longer, note)
        }
        (Some(_), Some(longer)) => {
            // With an operator's steps, no time is enough for every seed.
            let enough = untried::time_for_all(&plan, &plan.untried);
            let enough = enough.map_or_else(
                || {
                    let seconds = longer.time.as_secs();
                    format!("--time {seconds}s is enough for --seed {seed}")
                },
                |seconds| format!("--time {seconds}s is enough"),
            );
            let note = format!(
                "warning: {time} is too short for {missing}, so the run will be inconclusive; {enough}, and without \
                 --time a run is as long as it must be"
            );
            (plan, note)
        }
        (_, None) => {
            let note = format!(
                "warning: no schedule of this seed has {missing}, so the run will be inconclusive; name fewer faults, or \
                 another --seed"
            );
            (plan, note)
        }
    };
    Ok(PlanWithNote {
        plan,
        note: Some(note),
    })
}
