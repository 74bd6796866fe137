//! What to try if a finding does not come back.

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_plan::Plan;

use super::rate::MOST;
use super::subject::Subject;

/// The likeliest way comes first; `trials` have not shown the finding, each with so many `side_by_side`.
pub fn hints(subject: &Subject, side_by_side: u32, trials: u32) -> Vec<String> {
    let mut hints = Vec::new();
    if subject.side_by_side > 1 && subject.side_by_side != side_by_side {
        hints.push(format!(
            "the run that shows it had {} others beside it: --side-by-side {} makes the machine as busy",
            subject.side_by_side - 1,
            subject.side_by_side
        ));
    }
    if let Some(target) = moving_target(&subject.plan) {
        hints.push(format!(
            "the plan hits the {target}, which may be another node each time: the report names the one that was hit, \
             so name it in the plan"
        ));
    }
    let has_time = |fault: &PlannedFault| fault.when.is_none();
    if subject.plan.faults.iter().any(has_time) {
        hints.push(
            "the moment of a fault may matter: give it `when` in place of `at`, such as `when = { during = \
             \"rotate-storage\" }`"
                .to_owned(),
        );
    }
    if trials < MOST {
        hints.push(format!(
            "it may be rare: `keyquake replay {} --until-found` runs the plan until it comes back",
            subject.name
        ));
    }
    hints
}

/// The first target that depends on the leader.
fn moving_target(plan: &Plan) -> Option<String> {
    let mut targets = plan.faults.iter().map(|fault| &fault.target);
    let moving = targets.find(|target| {
        matches!(
            target,
            Target::Leader | Target::LeaderOf(_) | Target::Follower
        )
    })?;
    Some(moving.to_string())
}
