//! `clock`: skews a node's clocks without changing those of the host.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{ClockChange, ClockReadings, NodeStatus};
use keyquake_record::counted;

use super::down::ensure_all_serving;
use super::{clock_change, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;
use crate::planned::PlannedFault;

pub static CLOCK: FaultKind = FaultKind {
    name: "clock",
    does: "skews the clocks of the target node only: the wall clock is shifted by `offset`, jumps repeatedly by \
        `jump`, alternates between ahead and behind by `swing` (both once per second, or at the interval `every`), \
        or drifts by `drift`; the monotonic clock drifts by `monotonic-drift` and never goes backwards; a node that \
        restarts keeps the skew until the fault is healed",
    needs: "must be named in a plan or in --faults; an x86-64 CPU, and permission to trace the node's processes \
        (ptrace)",
    proves: "the node read the correct time before the fault and the skewed time during it; after healing, it reads \
        the correct time again and uses the host's clocks",
    needs_clocks: true,
    only_by_name: true,
    holds_nodes: false,
    draw_details: clock_change::generate,
    fields: &clock_change::FIELDS,
    describe: clock_change::describe,
    ..FaultKind::HELD
};

/// Returns the clock change of a `clock` entry, or `None` for any other entry.
pub fn planned_clock_change(planned: &PlannedFault) -> Option<ClockChange> {
    let is_of_clocks = planned.kind == &CLOCK;
    is_of_clocks.then(|| clock_change::read(&planned.details).ok())?
}

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(ClockSkew {
        nodes: resolved.nodes,
        // The plan has been validated, so its fields parse.
        change: clock_change::read(resolved.details).unwrap_or_default(),
        are_read: false,
    })
}

/// How long a node may take to read a clock.
const READ_WITHIN: Duration = Duration::from_secs(5);
/// How long to wait for a node to read the wall clock after it has read the monotonic clock. Some stores rarely read
/// the wall clock.
const WALL_WITHIN: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

struct ClockSkew {
    nodes: Vec<u16>,
    change: ClockChange,
    /// Whether the nodes have read the skewed clocks.
    are_read: bool,
}

async fn change(context: &Context<'_>, node: u16, change: ClockChange) -> Result<String, String> {
    let name = context.cluster.id(node);
    let status = context.cluster.thawed_status(node).await;
    if !matches!(status, NodeStatus::Running { .. }) {
        return Err(format!(
            "cannot change the clocks of {name}: it is not running ({status})"
        ));
    }
    let changed = context.cluster.change_clocks(node, change).await;
    changed.map_err(|error| error.to_string())?;
    Ok(format!("the clocks of {name} were changed"))
}

/// Intercepts a node's clock functions without any skew, and waits until the node has read the correct time through
/// them.
async fn read_unskewed(context: &Context<'_>, node: u16) -> Result<String, String> {
    let right = ClockChange::default();
    change(context, node, right).await?;
    read(context, node, right).await
}

/// Waits until a node has read its clocks with `change` in effect. This requires the node to be running.
async fn read(context: &Context<'_>, node: u16, change: ClockChange) -> Result<String, String> {
    let name = context.cluster.id(node);
    let started = Instant::now();
    loop {
        match context.cluster.thawed_status(node).await {
            NodeStatus::Running { .. } => {}
            status if context.is_held_by_another(node) => {
                return Ok(format!("{name}: {status}"));
            }
            status => {
                return Err(format!(
                    "cannot verify the clock skew of {name}: it is not running ({status})"
                ));
            }
        }
        let readings = match context.cluster.clock_readings(node).await {
            Ok(Some(readings)) => readings,
            Ok(None) => {
                return Err(format!(
                    "the clocks of {name} should be skewed, but it uses the host's clocks"
                ));
            }
            // The node has just exited.
            Err(_) if !context.cluster.status(node).is_up() => continue,
            Err(error) => return Err(error.to_string()),
        };
        let waited = started.elapsed();
        if is_shown(readings, change, waited) {
            let ClockReadings { wall, monotonic } = readings;
            return Ok(format!(
                "{name} read the wall clock {} (last reading: {wall}) and the monotonic clock {} (last reading: \
                 {monotonic})",
                counted(wall.times, "time"),
                counted(monotonic.times, "time")
            ));
        }
        if waited > READ_WITHIN {
            return Err(format!(
                "{name} did not read an intercepted clock within {} s; its clocks cannot be skewed if it makes system \
                 calls directly instead of using the vDSO",
                READ_WITHIN.as_secs()
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks whether a node's clock reads prove that the change took effect. `waited` is the time spent waiting so far.
fn is_shown(readings: ClockReadings, change: ClockChange, waited: Duration) -> bool {
    let monotonic = readings.monotonic.times > 0;
    match readings.wall.times {
        _ if change.monotonic_drift != 0.0 => monotonic,
        0 => monotonic && waited > WALL_WITHIN,
        _ => true,
    }
}

#[async_trait]
impl Fault for ClockSkew {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let wrong = self.change;
        let start_one = |&node: &u16| async move {
            let right = read_unskewed(context, node).await?;
            let changed = change(context, node, wrong).await?;
            Ok(format!("{right}; {changed}"))
        };
        join(join_all(self.nodes.iter().map(start_one)).await)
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
                NodeStatus::Running { .. } if are_read => read_unskewed(context, node).await,
                status => Ok(format!("{name}: {status}")),
            };
            let restored = context.cluster.restore_clocks(node).await;
            restored.map_err(|error| error.to_string())?;
            // Don't fail if the node did not read its clock again, because another fault may have terminated it.
            let right = right.unwrap_or_else(|reason| reason);
            Ok(format!("{right}; {name} uses the host's clocks"))
        };
        let restored = join_all(self.nodes.iter().map(restore)).await;
        let mut own = self.nodes.clone();
        own.retain(|node| !context.is_held_by_another(*node));
        join(vec![
            join(restored),
            ensure_all_serving(context, &own).await,
        ])
    }
}
