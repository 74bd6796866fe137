//! Ends a plan with a restart of every node, so that damage to stored state shows in the final reads.
//!
//! The restart lasts until the end of the plan's time, which makes it a [`keyquake_runner::closing_restart`]. The runner
//! starts it only once the cluster has recovered, and afterwards reads every key through every node.

use keyquake_nemesis::{KILL, POWER_LOSS, PlannedFault, RESTART, Target};
use keyquake_operator::ROLL;
use keyquake_plan::Plan;
use keyquake_runner::CLOSING_DOWNTIME;
use toml::Table;

use super::form::PlanForm;
use super::template::{Template, WeakerStep};
use crate::campaign::available::unpromised;

/// The name of the step that removes the ending.
pub const FINAL_RESTART: &str = "final-restart";

pub(super) fn weaker_step() -> WeakerStep {
    WeakerStep {
        name: FINAL_RESTART.to_owned(),
        omits: "A final restart of every node".to_owned(),
        situations: Vec::new(),
        cluster: Table::new(),
        workload: Table::new(),
        removes_workload: false,
        final_restart: None,
    }
}

/// Appends the restart, unless the form omits it or the plan already ends with one.
pub(super) fn append(plan: &mut Plan, template: &Template, form: &PlanForm) {
    if form.iter().any(|one| one.step == FINAL_RESTART) || ends_with_restart(plan) {
        return;
    }
    // A kill is faster. When all nodes shut down together, the last ones often wait seconds for a majority.
    let unpromised = unpromised(plan.cluster.system, None);
    let Some(kind) = [&KILL, &RESTART]
        .into_iter()
        .find(|kind| !unpromised.contains_key(kind.name))
    else {
        return;
    };
    let of_step =
        (template.steps_of(form, None).into_iter()).find_map(|step| step.final_restart.as_ref());
    let target = of_step.or(template.final_restart.as_ref());
    plan.faults.push(PlannedFault {
        at: plan.time,
        hold: CLOSING_DOWNTIME,
        ..PlannedFault::held(0, 0, kind, target.cloned().unwrap_or(Target::All))
    });
    plan.time += CLOSING_DOWNTIME;
}

/// Returns whether the last entry makes every node start from the data that the workloads wrote.
fn ends_with_restart(plan: &Plan) -> bool {
    plan.faults.last().is_some_and(|last| {
        [&RESTART, &KILL, &POWER_LOSS, &ROLL].contains(&last.kind)
            && (last.target == Target::All || plan.all_nodes() == 1)
            && plan.workloads.iter().all(|one| one.starts_at <= last.at)
    })
}
