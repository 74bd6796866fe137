//! The `save` step: copies the disks of nodes, either during a restart or while they run. A later `roll` can restore
//! the copy.

use async_trait::async_trait;
use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, ensure_serving, join};
use keyquake_rollout::{Outcome, Step};

use super::starting::Start;
use super::{EXPECT, ResolvedEntry, StepContext, Supervision};
use crate::request::{Save, read};
use crate::rollout::Expect;

pub static SAVE: FaultKind = FaultKind {
    name: "save",
    does: "stops each node in turn, copies its data directory and sidecar, and restarts it unchanged; with `live`, \
        takes a point-in-time copy of the running node instead; a later `roll` step can restore the copy with its \
        `tamper` field",
    needs: "must be scheduled in a plan; disk space for the copy in the run directory",
    proves: "the files were copied, and each node serves requests again",
    fields: &[Field::of::<bool>("live"), EXPECT],
    describe: Save::describe,
    ..FaultKind::STEP
};

struct SaveStep<'a> {
    supervision: &'a Supervision<'a>,
    nodes: Vec<u16>,
    live: bool,
    expect: Expect,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(SaveStep {
        supervision,
        live: read::<Save>(&entry.planned.details)?.live,
        expect: Expect::of(entry.planned),
        nodes: entry.nodes,
    }))
}

impl SaveStep<'_> {
    /// Copies the files of a running node. The node is frozen during the copy, so the copy matches what a kill would
    /// leave behind.
    async fn copy(&self, context: &StepContext<'_>, node: u16) -> Result<String, String> {
        let cluster = context.run.cluster;
        let spec = cluster
            .spec(node)
            .await
            .map_err(|error| error.to_string())?;
        let frozen = cluster
            .freeze(node)
            .await
            .map_err(|error| error.to_string())?;
        let (status, stopped) = frozen.found();
        let saved = match (status, stopped) {
            (NodeStatus::Running { .. }, true) => context.operator.save(&spec),
            _ => Err(format!("it is not running ({status})")),
        };
        let thawed = cluster.thaw(frozen).await;
        let id = &spec.id;
        let saved = saved.map_err(|error| format!("failed to copy the files of {id}: {error}"))?;
        thawed.map_err(|error| format!("failed to resume {id}: {error}"))?;
        context.rollout.saved(node);
        context.observe(&Step::Copy { node }, Outcome::Accepted, Default::default());
        Ok(format!("{saved} while it was running"))
    }

    async fn save(&self, context: &StepContext<'_>, node: u16) -> Result<String, String> {
        let start = Start {
            node,
            spec: None,
            tampers: &[],
            saves: true,
            expect: &self.expect,
            step: true,
        };
        let started = start.perform(context).await?;
        match started.outcome {
            Outcome::Serves => Ok(started.evidence),
            Outcome::Refused(_) | Outcome::Halts(_) if started.checked => Ok(started.evidence),
            _ => Err(started.evidence),
        }
    }
}

#[async_trait]
impl Fault for SaveStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &node in &self.nodes {
            seen.push(if self.live {
                self.copy(context, node).await?
            } else {
                self.save(context, node).await?
            });
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("the copies are kept".to_owned())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &node in &self.nodes {
            seen.push(ensure_serving(context.run, node).await);
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
