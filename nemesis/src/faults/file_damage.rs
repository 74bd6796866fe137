//! `file-damage`: kills a node, permanently damages one of its files, and restarts it.
//!
//! From then on, the node is allowed to exit or stop serving at any time. It is never restored from a copy or given an
//! empty disk. That would be unsafe, because the node may have voted or acknowledged log entries even if it never
//! served a client.
//!
//! If the restarted node exits or serves nothing for 10 s, and has not changed the file, the damage is undone and the
//! node is restarted once more. After any other failure, it stays down.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use toml::{Table, Value};

use super::damaged_file::{Damage, DamagedFile};
use super::down::is_killed;
use super::kill::kill_all;
use super::{ensure_serving, failing_disk};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Field};
use crate::target::{Target, Targets};

/// The values of the field `damage`. The first is the default.
const DAMAGES: [(&str, Damage); 2] = [("flip", Damage::Flip), ("truncate", Damage::Truncate)];
/// How long to wait for a damaged node to serve requests before stopping it.
const SERVES_WITHIN: Duration = Duration::from_secs(10);

pub static FILE_DAMAGE: FaultKind = FaultKind {
    name: "file-damage",
    does: "kills a node and permanently damages a file whose path ends with `file`: `damage` is `flip` (one bit, the \
        default) or `truncate`, and the seed `draw` selects the file and the position; on healing, restarts the \
        node, which may refuse to start or exit at any later time",
    needs: "must be named in a plan or in --faults; the plan must have no operator steps, and must leave a majority of \
        the nodes undamaged",
    proves: "the node was down, and the file stayed damaged until the node was restarted",
    nodes_min: 3,
    only_by_name: true,
    terminates_nodes: true,
    explains: is_killed,
    targets: Targets::ONE_NODE,
    // Don't target a role such as the leader. It could resolve to a different node each time, and only a minority of
    // the nodes may be damaged.
    draw_target: |_, order| Target::Nodes(order.into_iter().take(1).collect()),
    draw_details: |rng, _| {
        let (name, _) = DAMAGES[rng.below(DAMAGES.len() as u64) as usize];
        let seed = rng.below(1_000_000) as i64;
        Table::from_iter([
            ("damage".to_owned(), Value::from(name)),
            ("draw".to_owned(), Value::from(seed)),
        ])
    },
    fields: &[
        Field::of::<String>("damage"),
        Field::of::<String>("file"),
        Field::of::<u32>("draw"),
    ],
    describe: |details| {
        let (name, _) = damage(details)?;
        Ok(format!("{name} in {}", failing_disk::file(details)))
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    let seed = resolved.details.get("draw").and_then(Value::as_integer);
    Box::new(FileDamage {
        // The plan has been validated, so it has one target node and its fields parse.
        node: resolved.nodes.first().copied().unwrap_or_default(),
        damage: damage(resolved.details).unwrap_or(DAMAGES[0]).1,
        pattern: failing_disk::file(resolved.details),
        seed: seed.unwrap_or_default() as u64,
        file: None,
    })
}

fn damage(details: &Table) -> Result<(&'static str, Damage), String> {
    let Some(given) = details.get("damage").and_then(Value::as_str) else {
        return Ok(DAMAGES[0]);
    };
    let found = DAMAGES.into_iter().find(|(name, _)| *name == given);
    found.ok_or_else(|| format!("unknown damage `{given}`; expected flip or truncate"))
}

struct FileDamage {
    node: u16,
    damage: Damage,
    pattern: String,
    seed: u64,
    /// `None` until a file has been damaged.
    file: Option<Arc<DamagedFile>>,
}

#[async_trait]
impl Fault for FileDamage {
    fn nodes(&self) -> Vec<u16> {
        vec![self.node]
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let (node, name) = (self.node, context.cluster.id(self.node));
        check_majority(context, node)?;
        let killed = match kill_all(context, &[node]).await {
            Err(_) if context.active.is_damaged(node) && !context.cluster.status(node).is_up() => {
                format!("{name} was already down because of earlier file damage")
            }
            killed => killed?,
        };
        let spec = context.cluster.spec(node).await;
        let dir = spec.map_err(|error| error.to_string())?.data_dir;
        let (pattern, damage, seed) = (self.pattern.clone(), self.damage, self.seed);
        let file = blocking(move || DamagedFile::create(&dir, &pattern, damage, seed))
            .await
            .map_err(|error| format!("failed to damage a file of {name}: {error}"))?
            .ok_or_else(|| {
                format!(
                    "{name} has no file that matches `{}` and contains data; set `file` to a file in its data \
                     directory",
                    self.pattern
                )
            })?;
        context.active.mark_damaged(node);
        self.file = Some(Arc::new(file));
        Ok(killed)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let name = context.cluster.id(self.node);
        let status = context.cluster.status(self.node);
        let Some(file) = self.file.clone().filter(|_| !status.is_up()) else {
            return Err(format!("{name} should be down (node status: {status})"));
        };
        let description = file.to_string();
        match blocking(move || file.is_damaged()).await {
            Ok(true) => Ok(format!("{name} is down, and {description}")),
            Ok(false) => Err(format!(
                "the file damage on {name} is no longer present (expected: {description})"
            )),
            Err(error) => Err(format!(
                "failed to read the damaged file of {name}: {error}"
            )),
        }
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let (node, name) = (self.node, context.cluster.id(self.node));
        let Some(file) = self.file.take() else {
            return ensure_serving(context, node).await;
        };
        let first = serve_or_stop(context, node).await?;
        if context.cluster.status(node).is_up() {
            return Ok(format!("{first}; the file remains damaged"));
        }
        let is_repaired = blocking(move || file.repair())
            .await
            .map_err(|error| format!("failed to repair the damaged file of {name}: {error}"))?;
        if !is_repaired {
            return Ok(format!(
                "{first}; the node stays down: it has modified the damaged file, so the file can't be repaired"
            ));
        }
        let second = serve_or_stop(context, node).await?;
        Ok(format!("{first}; the file was repaired; {second}"))
    }
}

/// Checks that a majority remains if `target` never starts again. The plan guarantees this only as long as the store
/// loses no node by itself.
fn check_majority(context: &Context<'_>, target: u16) -> Result<(), String> {
    let members = context.members();
    let is_lost = |node: &u16| {
        // A node that another fault took down is restarted when that fault is healed.
        let is_down = !context.cluster.status(*node).is_up() && !context.is_held_by_another(*node);
        *node != target && (is_down || context.active.is_damaged(*node))
    };
    let lost = Vec::from_iter(
        members
            .iter()
            .copied()
            .filter(is_lost)
            .map(|node| context.cluster.id(node)),
    );
    if 2 * (lost.len() + 1) < members.len() {
        return Ok(());
    }
    Err(format!(
        "skipped, because damaging {} could cost the cluster its majority (already down or damaged: {})",
        context.cluster.id(target),
        lost.join(", ")
    ))
}

/// Starts a damaged node if it is down, and stops it again if it does not serve requests. Both outcomes are allowed.
pub(super) async fn serve_or_stop(context: &Context<'_>, node: u16) -> Result<String, String> {
    let (cluster, started) = (context.cluster, Instant::now());
    let name = cluster.id(node);
    let status = cluster.status(node);
    // Start the node directly, because the supervisor would report a failed start as an error.
    let how = if status.is_up() {
        format!("{name} is {status}")
    } else {
        let spec = cluster.spec(node).await.map_err(|e| e.to_string())?;
        let pid = cluster.restart(node, spec).await;
        let pid = pid.map_err(|e| e.to_string())?;
        context.supervisor.restarted(context, node).await;
        format!("{name} was restarted (pid {pid})")
    };
    let Err(reason) = context.serves(node, started + SERVES_WITHIN).await else {
        let waited_ms = started.elapsed().as_millis();
        return Ok(format!(
            "{how}, and was serving requests after {waited_ms} ms"
        ));
    };
    let stopped = cluster.stop(node, Duration::ZERO).await;
    stopped.map_err(|error| format!("failed to stop {name}: {error}"))?;
    context.supervisor.killed(context, node);
    Ok(format!(
        "{how}, but is not serving requests, which is allowed after file damage: {reason}"
    ))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let finished = tokio::task::spawn_blocking(work).await;
    finished.map_err(io::Error::other)?
}
