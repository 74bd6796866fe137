//! Tracks requested faults that did not fit in the schedule. A run that omits a requested fault can't be valid.

use std::collections::BTreeSet;

use keyquake_nemesis::PlannedFault;
use keyquake_nemesis::generate::time_for;
use keyquake_operator::CATALOGUE;

use super::Plan;

/// The value of `--faults` that selects operator steps.
pub const OPERATOR: &str = "operator";
/// The value of `--faults` that selects a run without faults.
pub const NONE: &str = "none";

/// Returns the values of `--faults` that no fault or step in the schedule covers.
pub fn of(requested: &[String], schedule: &[PlannedFault]) -> Vec<String> {
    let untried = requested.iter().filter(|name| !is_tried(name, schedule));
    untried.cloned().collect()
}

/// Checks whether a fault or step in the schedule covers this value of `--faults`. For a family such as `partition`,
/// one of its faults is enough.
fn is_tried(name: &str, schedule: &[PlannedFault]) -> bool {
    if name == OPERATOR {
        return schedule.iter().any(|planned| planned.kind.step);
    }
    let family = CATALOGUE.family(name).unwrap_or_default();
    name == NONE
        || schedule
            .iter()
            .any(|planned| family.contains(&planned.kind))
}

impl Plan {
    /// Returns a message that lists the requested faults that are missing from the schedule, and suggests a long
    /// enough `--time`.
    pub fn untried_message(&self) -> Option<String> {
        let untried = of(&self.untried, &self.faults);
        if untried.is_empty() {
            return None;
        }
        let time = humantime::format_duration(self.time);
        let enough = match time_for_all(self, &untried) {
            Some(seconds) => format!("--time {seconds}s is enough"),
            None => "increase --time".to_owned(),
        };
        Some(format!(
            "requested but not injected: `{}`; the run time of {time} is too short; {enough}",
            untried.join("`, `")
        ))
    }
}

/// Returns a duration, in seconds, that is long enough for every seed to schedule both the plan's faults and the
/// untried ones. Returns `None` if there are operator steps, because their duration varies.
pub fn time_for_all(plan: &Plan, untried: &[String]) -> Option<u64> {
    let steps = |planned: &PlannedFault| planned.kind.step;
    if untried.iter().any(|name| name == OPERATOR) || plan.faults.iter().any(steps) {
        return None;
    }
    let families = untried
        .iter()
        .filter_map(|name| CATALOGUE.family(name).ok());
    let planned = plan.faults.iter().map(|planned| planned.kind);
    let kinds: BTreeSet<_> = families
        .flatten()
        .chain(planned)
        .map(|kind| kind.name)
        .collect();
    let time = time_for(kinds.len() as u64);
    Some(time.as_millis().div_ceil(1000) as u64)
}
