//! `save`: nodes stopped, their disks copied, and started again as they were; or copied while they run.
//! A step: what was saved is there for a later `roll` that puts it back.

use async_trait::async_trait;
use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{Context, Fault, FaultKind, Field, bring_up, is_asked_to_end, join};
use keyquake_rollout::{Outcome, Step};

use super::starting::Start;
use super::{EXPECT, ResolvedEntry, StepContext, Supervision};
use crate::request::{Save, read};
use crate::rollout::Expect;

pub static SAVE: FaultKind = FaultKind {
    name: "save",
    does: "stops nodes, copies data directory and sidecar of each, and starts them again as they were, one after another; or copies them while they run (`live`), as they are at one moment; a later roll can put the copy back (`tamper`)",
    needs: "a plan that names it, and room on the disk of the run's folder for the copy",
    proves: "what was copied, and that each node serves again",
    explains: is_asked_to_end,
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
    /// Copies the files of a running node. It is held still meanwhile, so that they are what a kill
    /// would leave.
    async fn copy(&self, context: &StepContext<'_>, node: u16) -> Result<String, String> {
        let cluster = context.run.cluster;
        let spec = cluster
            .spec(node)
            .await
            .map_err(|error| error.to_string())?;
        let frozen = cluster.freeze(node).await;
        let frozen = frozen.map_err(|error| error.to_string())?;
        let (status, stopped) = frozen.found();
        let saved = match (status, stopped) {
            (NodeStatus::Running { .. }, true) => context.operator.save(&spec),
            _ => Err(format!("it does not run: it is {status}")),
        };
        let thawed = cluster.thaw(frozen).await;
        let id = &spec.id;
        let saved = saved.map_err(|error| format!("{id} could not be copied: {error}"))?;
        thawed.map_err(|error| format!("{id} does not go on: {error}"))?;
        context.rollout.saved(node);
        context.observe(&Step::Copy { node }, Outcome::Accepted, Default::default());
        Ok(format!("{saved} while it ran"))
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
            Outcome::Refused(_) | Outcome::Halts(_) if started.judged => Ok(started.evidence),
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
            seen.push(match self.live {
                true => self.copy(context, node).await?,
                false => self.save(context, node).await?,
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
            seen.push(bring_up(context.run, node).await);
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
