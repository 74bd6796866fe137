//! Faults that were asked for by name and that a schedule has no time for. A run without them can't be valid.

use std::collections::BTreeSet;

use keyquake_nemesis::PlannedFault;
use keyquake_nemesis::draw::time_for;
use keyquake_operator::CATALOGUE;

use super::Plan;

/// The word of `--faults` for an operator's steps.
pub const OPERATOR: &str = "operator";
/// The word of `--faults` for a run without faults.
pub const NONE: &str = "none";

/// The words of `--faults` that no fault or step of the schedule fulfils.
pub fn of(words: &[String], schedule: &[PlannedFault]) -> Vec<String> {
    let untried = words.iter().filter(|word| !is_tried(word, schedule));
    untried.cloned().collect()
}

/// Whether a fault or step of the schedule fulfils the word. For a family such as `partition`, one member is
/// enough.
fn is_tried(word: &str, schedule: &[PlannedFault]) -> bool {
    if word == OPERATOR {
        return schedule.iter().any(|planned| planned.kind.step);
    }
    let meant = CATALOGUE.family(word).unwrap_or_default();
    word == NONE || schedule.iter().any(|planned| meant.contains(&planned.kind))
}

impl Plan {
    /// Names the faults that were asked for and are not in the schedule, and a `--time` that is long enough.
    pub fn untried_message(&self) -> Option<String> {
        let untried = of(&self.untried, &self.faults);
        if untried.is_empty() {
            return None;
        }
        let time = humantime::format_duration(self.time);
        let enough = match time_for_all(self, &untried) {
            Some(seconds) => format!("--time {seconds}s is enough"),
            None => "give it more (--time)".to_owned(),
        };
        Some(format!(
            "not tried, though asked for by name: `{}`; {time} is too short for that, {enough}",
            untried.join("`, `")
        ))
    }
}

/// The seconds in which every seed tries the faults of the plan and the untried ones. `None` with an operator: the
/// time of its steps varies.
pub fn time_for_all(plan: &Plan, untried: &[String]) -> Option<u64> {
    let steps = |planned: &PlannedFault| planned.kind.step;
    if untried.iter().any(|word| word == OPERATOR) || plan.faults.iter().any(steps) {
        return None;
    }
    let families = untried
        .iter()
        .filter_map(|word| CATALOGUE.family(word).ok());
    let planned = plan.faults.iter().map(|planned| planned.kind);
    let kinds = families.flatten().chain(planned).map(|kind| kind.name);
    let kinds: BTreeSet<_> = kinds.collect();
    let time = time_for(kinds.len() as u64);
    Some(time.as_millis().div_ceil(1000) as u64)
}
