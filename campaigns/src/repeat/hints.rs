//! Suggestions for a finding that does not reproduce.

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_plan::Plan;

use super::rate::MOST;
use super::subject::Subject;

/// Returns suggestions, most promising first. `trials` is the number of trials that missed the finding, and
/// `parallel` their concurrency.
pub fn hints(subject: &Subject, parallel: u32, trials: u32) -> Vec<String> {
    let mut hints = Vec::new();
    if subject.parallel > 1 && subject.parallel != parallel {
        hints.push(format!(
            "the original run was one of {} concurrent trials; use --parallel {} to recreate that load",
            subject.parallel,
            subject.parallel
        ));
    }
    if let Some(target) = moving_target(&subject.plan) {
        hints.push(format!(
            "the plan targets the {target}, which may be a different node in each run; target the node that the \
             report names instead"
        ));
    }
    let has_time = |fault: &PlannedFault| fault.when.is_none();
    if subject.plan.faults.iter().any(has_time) {
        hints.push(
            "the timing of a fault may matter; replace its `at` with a trigger, such as `when = { during = \
             \"rotate-storage\" }`"
                .to_owned(),
        );
    }
    if trials < MOST {
        hints.push(format!(
            "the finding may be rare; `keyquake replay {} --until-found` runs the plan until it reproduces",
            subject.name
        ));
    }
    hints
}

/// Returns the first target that depends on which node is the leader, and has no recorded node.
fn moving_target(plan: &Plan) -> Option<String> {
    let mut targets = plan
        .faults
        .iter()
        .filter(|fault| fault.progress.is_unknown())
        .map(|fault| &fault.target);
    let moving = targets.find(|target| {
        matches!(
            target,
            Target::Leader | Target::LeaderOf(_) | Target::Follower
        )
    })?;
    Some(moving.to_string())
}
