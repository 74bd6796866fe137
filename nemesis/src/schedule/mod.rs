//! Parses, serializes and validates a schedule of faults.
//!
//! ```toml
//! [[faults]]
//! at = "3.2s"
//! for = "2.5s"
//! fault = "kill"
//! target = "leader"
//! ```

mod entry;
mod minority;
mod trigger;

use std::time::Duration;

use keyquake_cluster::node_name;

use self::minority::DamagedNodes;
use crate::group::{ActiveEntries, Groups};
use crate::kind::FaultKind;
use crate::planned::PlannedFault;
use crate::target::Target;
use crate::trigger::{Trigger, When};

pub use minority::confine_damage;

#[derive(Debug, thiserror::Error)]
#[error("fault {number} of the schedule (`{kind}` {at}) is invalid: {reason}")]
pub struct ScheduleError {
    /// The one-based index of the invalid fault.
    pub number: usize,
    pub kind: &'static FaultKind,
    /// A description of when the fault would be applied.
    pub at: String,
    pub reason: String,
}

/// Validates a schedule against the size of a cluster. All named nodes must exist, entries must be in chronological
/// order, the cluster must be large enough for each fault, no two entries may conflict, and `file-damage` may affect
/// only a minority of the nodes. The `spares` are numbered after the members and can be named too.
///
/// Returns the time at which the last fault ends if every trigger fires as late as possible. The wait for a number of
/// operations does not count, because it depends on the store's speed and extends the run as needed.
pub fn validate(
    schedule: &[PlannedFault],
    nodes: u16,
    spares: u16,
) -> Result<Duration, ScheduleError> {
    let all = nodes + spares;
    let groups = Groups::of(schedule);
    let mut active = ActiveEntries::at_schedule_start(schedule, &groups);
    let mut damaged = DamagedNodes::default();
    let mut end = Duration::ZERO;
    let mut last_at = Duration::ZERO;
    for (number, planned) in schedule.iter().enumerate() {
        let refuse = |reason: String| ScheduleError {
            number: number + 1,
            kind: planned.kind,
            at: planned.describe_start(),
            reason,
        };
        if planned.when.is_none() {
            if planned.at < last_at {
                let last = humantime::format_duration(last_at);
                return Err(refuse(format!(
                    "the previous entry starts later, at {last}; list entries in chronological order"
                )));
            }
            last_at = planned.at;
        }
        let call = groups.call_of(number);
        check_trigger(planned, call, nodes, all).map_err(&refuse)?;
        active.next(number).map_err(&refuse)?;
        let extension = match &planned.when {
            Some(when) if matches!(when.trigger, Trigger::Operations(_)) => when.waits_at_most(),
            _ => Duration::ZERO,
        };
        end = end.max(groups.ends(number).saturating_sub(extension));
        let min = planned.kind.nodes_min;
        if nodes < min {
            return Err(refuse(format!(
                "it needs at least {min} nodes, but the cluster has {nodes}"
            )));
        }
        let mut named = planned.target.named();
        named.extend(
            planned
                .progress
                .leader
                .into_iter()
                .chain(planned.progress.node),
        );
        if let Some(stranger) = named.into_iter().find(|&node| node >= all) {
            return Err(refuse(no_such_node(stranger, all)));
        }
        if planned.target == Target::Follower && nodes < 2 {
            return Err(refuse("a cluster of one node has no follower".into()));
        }
        damaged.next(planned, nodes).map_err(&refuse)?;
        planned
            .kind
            .check_size(&planned.target, nodes)
            .map_err(refuse)?;
    }
    Ok(end)
}

fn no_such_node(node: u16, nodes: u16) -> String {
    let name = node_name(node);
    format!("there is no {name}: the last node is n{nodes}")
}

/// Checks that an entry's trigger can fire. `call_of` is the entry whose call the trigger refers to.
fn check_trigger(
    planned: &PlannedFault,
    call_of: Option<usize>,
    nodes: u16,
    all: u16,
) -> Result<(), String> {
    let Some(When { trigger, .. }) = &planned.when else {
        return Ok(());
    };
    if let Some(call) = trigger.call()
        && call_of.is_none()
    {
        return Err(format!(
            "its trigger refers to `{call}`, so it must follow the `admin` or `task` step that sends it, with no \
             `at` entry in between"
        ));
    }
    if let (Trigger::Between { .. }, 0..2) = (trigger, nodes) {
        return Err("`between` needs at least two nodes".to_owned());
    }
    if matches!(trigger, Trigger::Applying(_)) && !planned.kind.is_crash {
        return Err("`applying` works only with `kill` and `power-loss`".to_owned());
    }
    match trigger.node() {
        Some(stranger) if stranger >= all => Err(no_such_node(stranger, all)),
        _ => Ok(()),
    }
}

#[cfg(test)]
pub(crate) mod tests;
