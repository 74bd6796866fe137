//! `clock`: wrong clocks for a node, while the machine's stay right.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{ClockChange, ClockReadings, NodeStatus};

use super::down::bring_up_all;
use super::{clock_change, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;
use crate::planned::PlannedFault;

pub static CLOCK: FaultKind = FaultKind {
    name: "clock",
    does: "changes the clocks that a node reads, and no other ones: the wall clock is off by `offset`, leaps by `jump` again and again, goes ahead and behind by `swing` (both each second, or `every` so often), or gains `drift` of the time; the monotonic clock gains `monotonic-drift`, and never goes backwards. A node that is started meanwhile gets the same clocks; all are right when healed",
    needs: "a plan or --faults that names it; an x86-64 processor, and the right to trace the node's processes, as a debugger does",
    proves: "the node read the right time before, and the wrong one since; healed: it reads the right time again, by the kernel's own functions",
    needs_clocks: true,
    only_by_name: true,
    holds_nodes: false,
    draw_details: clock_change::draw,
    fields: &clock_change::FIELDS,
    describe: clock_change::describe,
    ..FaultKind::HELD
};

/// The change of clocks that this entry of a plan makes; `None` for other faults.
pub fn planned_clock_change(planned: &PlannedFault) -> Option<ClockChange> {
    let is_of_clocks = planned.kind == &CLOCK;
    is_of_clocks.then(|| clock_change::read(&planned.details).ok())?
}

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(WrongClocks {
        nodes: resolved.nodes,
        // The plan was checked, so its fields can be read.
        change: clock_change::read(resolved.details).unwrap_or_default(),
        are_read: false,
    })
}

/// How long a node may take to read a clock.
const READ_WITHIN: Duration = Duration::from_secs(5);
/// How long a node that has read the monotonic clock may take to read the wall clock too. Some need it rarely.
const WALL_WITHIN: Duration = Duration::from_millis(500);
const LOOK_AGAIN: Duration = Duration::from_millis(10);

struct WrongClocks {
    nodes: Vec<u16>,
    change: ClockChange,
    /// Whether the nodes have read wrong clocks.
    are_read: bool,
}

/// Whether another fault or a step may have ended or stopped a node.
fn is_held_by_another(context: &Context<'_>, node: u16) -> bool {
    let mut others = context.others();
    others.any(|other| {
        other.kind.holds_nodes && !other.kind.needs_links && other.nodes.contains(&node)
    })
}

async fn change(context: &Context<'_>, node: u16, change: ClockChange) -> Result<String, String> {
    let name = context.cluster.id(node);
    let status = context.cluster.thawed_status(node).await;
    if !matches!(status, NodeStatus::Running { .. }) {
        return Err(format!(
            "the clocks of {name} can't be changed: it is {status}"
        ));
    }
    let changed = context.cluster.change_clocks(node, change).await;
    changed.map_err(|error| error.to_string())?;
    Ok(format!("the clocks of {name} are changed"))
}

/// Lets a node read the right time by the changed functions.
async fn read_right(context: &Context<'_>, node: u16) -> Result<String, String> {
    let right = ClockChange::default();
    change(context, node, right).await?;
    read(context, node, right).await
}

/// Waits until a node has read its clocks since this change. One that does not run reads none.
async fn read(context: &Context<'_>, node: u16, change: ClockChange) -> Result<String, String> {
    let name = context.cluster.id(node);
    let begun = Instant::now();
    loop {
        match context.cluster.thawed_status(node).await {
            NodeStatus::Running { .. } => {}
            status if is_held_by_another(context, node) => {
                return Ok(format!("{name} is {status}"));
            }
            status => return Err(format!("{name} should read wrong clocks, but is {status}")),
        }
        let readings = match context.cluster.clock_readings(node).await {
            Ok(Some(readings)) => readings,
            Ok(None) => {
                return Err(format!(
                    "{name} should read wrong clocks, but has the machine's"
                ));
            }
            // The node has just ended.
            Err(_) if !context.cluster.status(node).is_up() => continue,
            Err(error) => return Err(error.to_string()),
        };
        let waited = begun.elapsed();
        if is_shown(readings, change, waited) {
            let ClockReadings { wall, monotonic } = readings;
            return Ok(format!(
                "{name} read the wall clock {} times, last {wall}, and the monotonic clock {} times, last {monotonic}",
                wall.times, monotonic.times
            ));
        }
        if waited > READ_WITHIN {
            return Err(format!(
                "{name} read no changed clock in {} s: it asks the kernel itself, and not by the functions for that (vDSO)",
                READ_WITHIN.as_secs()
            ));
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Whether these readings show a change, after so long.
fn is_shown(readings: ClockReadings, change: ClockChange, waited: Duration) -> bool {
    let monotonic = readings.monotonic.times > 0;
    match readings.wall.times {
        _ if change.monotonic_drift != 0.0 => monotonic,
        0 => monotonic && waited > WALL_WITHIN,
        _ => true,
    }
}

#[async_trait]
impl Fault for WrongClocks {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let wrong = self.change;
        let begin = |&node: &u16| async move {
            let right = read_right(context, node).await?;
            let changed = change(context, node, wrong).await?;
            Ok(format!("{right}; {changed}"))
        };
        join(join_all(self.nodes.iter().map(begin)).await)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let reads = self
            .nodes
            .iter()
            .map(|node| read(context, *node, self.change));
        let seen = join(join_all(reads).await)?;
        self.are_read = true;
        Ok(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let are_read = self.are_read;
        let restore = |&node: &u16| async move {
            let name = context.cluster.id(node);
            let right = match context.cluster.thawed_status(node).await {
                NodeStatus::Running { .. } if are_read => read_right(context, node).await,
                status => Ok(format!("{name} is {status}")),
            };
            let restored = context.cluster.restore_clocks(node).await;
            restored.map_err(|error| error.to_string())?;
            // Another fault may have ended the node meanwhile, which then reads nothing.
            let right = right.unwrap_or_else(|reason| reason);
            Ok(format!("{right}; {name} has the machine's clocks"))
        };
        let restored = join_all(self.nodes.iter().map(restore)).await;
        let mut own = self.nodes.clone();
        own.retain(|node| !is_held_by_another(context, *node));
        join(vec![join(restored), bring_up_all(context, &own).await])
    }
}
