//! Chooses the duration of a generated run. Without `--time`, the run is long enough for every requested fault.

use std::collections::BTreeMap;
use std::time::Duration;

use super::draft::Request;
use super::kinds::RUN;
use super::options::{HostCapabilities, PlanOptions};
use crate::{Plan, Programs, untried};

/// The default duration of a run.
pub(super) const USUAL: Duration = Duration::from_secs(30);
/// Longer durations are tried in increments of this many seconds, up to [`LONGEST`].
const STEP: u64 = 5;
const LONGEST: u64 = 600;

/// A generated plan, with a note about its duration.
pub struct PlanWithNote {
    pub plan: Plan,
    /// Explains that the run is longer than the default, or too short for the requested faults.
    pub note: Option<String>,
}

/// Generates the plan for a seed. Without `--time`, the plan is long enough for the requested faults.
///
/// # Errors
/// The options contradict each other, or the store or the host does not support them.
pub fn plan(
    options: &PlanOptions,
    binaries: &Programs,
    host: HostCapabilities<'_>,
) -> anyhow::Result<PlanWithNote> {
    let seed = options.seed_or_random();
    let request = Request {
        options,
        binaries,
        host,
        tried: &BTreeMap::new(),
    };
    let generate = |time| RUN.generate(request, seed, time);
    let usual = options.time.unwrap_or(USUAL);
    let plan = generate(usual)?;
    plan.check()?;
    if plan.untried.is_empty() {
        let note = (plan.time > usual).then(|| {
            format!(
                "the run is extended to {}, so that one fault outlasts the store's recovery bound",
                humantime::format_duration(plan.time)
            )
        });
        return Ok(PlanWithNote { plan, note });
    }
    let first = usual.as_secs() / STEP + 1;
    let longer = (first..=LONGEST / STEP)
        .map(|steps| generate(Duration::from_secs(steps * STEP)))
        .find(|plan| !plan.as_ref().is_ok_and(|plan| !plan.untried.is_empty()))
        .transpose()?;
    let missing = format!("`{}`", plan.untried.join("`, `"));
    let time = humantime::format_duration(usual);
    let (plan, note) = match (options.time, longer) {
        (None, Some(longer)) => {
            let needed = humantime::format_duration(longer.time);
            let note = format!(
                "the run is extended to {needed}, because the default of {time} is too short for {missing}"
            );
            (longer, note)
        }
        (Some(_), Some(longer)) => {
            // With operator steps, there is no single duration that is long enough for every seed.
            let enough = untried::time_for_all(&plan, &plan.untried).map_or_else(
                || {
                    let seconds = longer.time.as_secs();
                    format!("--time {seconds}s is enough for --seed {seed}")
                },
                |seconds| format!("--time {seconds}s is enough"),
            );
            let note = format!(
                "warning: {time} is too short for {missing}, so the run will be inconclusive; {enough}, or omit \
                 --time to choose the duration automatically"
            );
            (plan, note)
        }
        (_, None) => {
            let note = format!(
                "warning: no schedule for this seed includes {missing}, so the run will be inconclusive; request \
                 fewer faults, or use another --seed"
            );
            (plan, note)
        }
    };
    Ok(PlanWithNote {
        plan,
        note: Some(note),
    })
}
