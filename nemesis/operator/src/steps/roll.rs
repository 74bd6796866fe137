//! `roll`: nodes stopped and started again on another release, with other flags or with files
//! that were tampered with, one after another. A step: it stays.

use std::time::Instant;

use async_trait::async_trait;
use keyquake_cluster::{NodeSpec, NodeStatus};
use keyquake_nemesis::{
    Context, Fault, FaultKind, Field, HEAL_WITHIN, PlannedFault, bring_up, is_asked_to_end, join,
};
use keyquake_rollout::{Outcome, Tamper};

use super::member::MEMBER;
use super::starting::{Start, rolled};
use super::{
    ENCRYPTION, EXPECT, FLAG, KEK, RELEASE, ROTATE_ON_STARTUP, ResolvedEntry, SIDECAR, StepContext,
    Supervision,
};
use crate::request::{Roll, read};
use crate::rollout::Expect;

pub static ROLL: FaultKind = FaultKind {
    name: "roll",
    does: "stops nodes and starts them again on another release, with other flags of encryption or with files tampered with, one after another, each once the one before serves and there is a leader; they stay so",
    needs: "a plan that names it; another release of a store that is not ours needs its program or image",
    proves: "each node's new process serves and says itself what it is (another store's program or image has the digest of that release); or it ends as it must, with the name it says, its disk as it was before",
    explains: is_asked_to_end,
    fields: &[
        RELEASE,
        ENCRYPTION,
        FLAG,
        KEK,
        SIDECAR,
        ROTATE_ON_STARTUP,
        Field::of::<Vec<Tamper>>("tamper"),
        EXPECT,
    ],
    describe: Roll::describe,
    ..FaultKind::STEP
};

impl Roll {
    /// What an entry makes of nodes, if it is a `roll`, or a `member` that starts one.
    pub fn of(planned: &PlannedFault) -> Option<Self> {
        let starts = [&ROLL, &MEMBER].contains(&planned.kind);
        read(&planned.details).ok().filter(|_| starts)
    }
}

struct RollStep<'a> {
    supervision: &'a Supervision<'a>,
    nodes: Vec<u16>,
    change: Roll,
    expect: Expect,
    /// The new processes, and whether they serve.
    started: Vec<(u16, u32, bool)>,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(RollStep {
        supervision,
        change: Roll::of(entry.planned).ok_or("it does not say what to make of nodes")?,
        expect: Expect::of(entry.planned),
        nodes: entry.nodes,
        started: Vec::new(),
    }))
}

impl RollStep<'_> {
    /// Restarts one node; gives its new process, whether it serves, and what was seen.
    async fn restart(
        &self,
        context: &StepContext<'_>,
        node: u16,
    ) -> Result<(u32, bool, String), String> {
        let begun = Instant::now();
        let spec = rolled(context, node, &self.change).await?;
        let start = Start {
            node,
            spec: Some(spec.clone()),
            tampers: &self.change.tampers,
            saves: false,
            expect: &self.expect,
            step: true,
        };
        let started = start.perform(context).await?;
        let (pid, how) = (started.pid, started.evidence);
        match started.outcome {
            Outcome::Serves => {}
            Outcome::Unknown => return Err(how),
            _ if !started.judged => return Err(how),
            _ => return Ok((pid, false, how)),
        }
        let said = self.check_release(context, &spec).await;
        let said = said.map_err(|error| format!("{how}, but {error}"))?;
        if !context.rollout.majority_applies() {
            return Ok((pid, true, format!("{how} ({said})")));
        }
        let leader = context.run.leader_by(begun + HEAL_WITHIN).await;
        let leader = leader.map_err(|error| format!("{how} ({said}), but {error}"))?;
        Ok((pid, true, format!("{how} ({said}), and {leader} leads")))
    }
}

impl RollStep<'_> {
    /// Whether a node has the flags and the release that the roll gave it. Its program is checked where the node does not
    /// name its release.
    async fn check_release(
        &self,
        context: &StepContext<'_>,
        spec: &NodeSpec,
    ) -> Result<String, String> {
        let said = context.operator.check_rolled(spec, &self.change).await?;
        if self.change.release.is_none() || context.operator.names_release() {
            return Ok(said);
        }
        let runs = context.releases.check(spec).await;
        let runs = runs.map_err(|error| format!("{error} ({said})"))?;
        Ok(format!("{said}; {runs}"))
    }
}

#[async_trait]
impl Fault for RollStep<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &node in &self.nodes {
            let (pid, serves, said) = self.restart(context, node).await.map_err(|error| {
                // The next nodes are not rolled: with two nodes down it would be an outage.
                let before = seen.iter().map(|done| format!("{done}; "));
                before.chain([error]).collect::<String>()
            })?;
            self.started.push((node, pid, serves));
            seen.push(said);
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let look = |&(node, pid, serves): &(u16, u32, bool)| {
            let name = context.run.cluster.id(node);
            match context.run.cluster.status(node) {
                NodeStatus::Running { pid: now } if now == pid && serves => {
                    Ok(format!("{name} runs"))
                }
                NodeStatus::Exited(ending) if !serves => Ok(format!("{name} {ending}")),
                status => Err(format!("{name} should run as pid {pid}, but is {status}")),
            }
        };
        join(self.started.iter().map(look).collect())
    }

    /// There is nothing to undo: a node that must not serve stays down until a later step.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &node in &self.nodes {
            let stays_down = |(of, _, serves): &(u16, u32, bool)| *of == node && !serves;
            seen.push(if self.started.iter().any(stays_down) {
                Ok(format!("{} stays down", context.run.cluster.id(node)))
            } else {
                bring_up(context.run, node).await
            });
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
