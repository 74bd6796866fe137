//! The `roll` step: restarts nodes one at a time with another release, different flags or tampered files. It is not
//! undone.

use std::time::Instant;

use async_trait::async_trait;
use keyquake_cluster::{NodeSpec, NodeStatus};
use keyquake_nemesis::{
    Context, Fault, FaultKind, Field, HEAL_WITHIN, PlannedFault, ensure_serving, join,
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
    does: "restarts nodes with another release, different encryption flags or tampered files, one at a time, waiting \
        until each serves requests and the cluster has a leader; the step is never undone",
    needs: "must be scheduled in a plan; for an external store, a binary or image of each release",
    proves: "each restarted node serves requests and reports its release and flags (for an external store, its binary \
        or image has the digest of that release), or it exits as expected with a named error and leaves its disk \
        unchanged",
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
    /// Returns the changes that a `roll` or `member` entry makes to its nodes, or `None` for any other entry.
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
    /// The node index and pid of each new process, and whether it is serving requests.
    started: Vec<(u16, u32, bool)>,
}

pub(super) fn make<'a>(
    supervision: &'a Supervision<'a>,
    entry: ResolvedEntry<'_>,
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(RollStep {
        supervision,
        change: Roll::of(entry.planned)
            .ok_or("the step does not specify valid changes to the nodes")?,
        expect: Expect::of(entry.planned),
        nodes: entry.nodes,
        started: Vec::new(),
    }))
}

impl RollStep<'_> {
    /// Restarts one node. Returns its new pid, whether it is serving requests, and a description of the restart.
    async fn restart(
        &self,
        context: &StepContext<'_>,
        node: u16,
    ) -> Result<(u32, bool, String), String> {
        let start_time = Instant::now();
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
            _ if !started.checked => return Err(how),
            _ => return Ok((pid, false, how)),
        }
        if context.rollout.may_exit(node) {
            // The node could exit during the queries below.
            return Ok((pid, true, how));
        }
        let release_info = self
            .check_release(context, &spec)
            .await
            .map_err(|error| format!("{how}, but {error}"))?;
        if !context.rollout.majority_applies() {
            return Ok((pid, true, format!("{how} ({release_info})")));
        }
        let leader = context
            .run
            .leader_by(start_time + HEAL_WITHIN)
            .await
            .map_err(|error| format!("{how} ({release_info}), but {error}"))?;
        Ok((
            pid,
            true,
            format!("{how} ({release_info}); the leader is {leader}"),
        ))
    }
}

impl RollStep<'_> {
    /// Checks that a node has the flags and release that the `roll` step gave it. If the node does not report its
    /// release, its binary is checked instead.
    async fn check_release(
        &self,
        context: &StepContext<'_>,
        spec: &NodeSpec,
    ) -> Result<String, String> {
        let release_info = context.operator.check_rolled(spec, &self.change).await?;
        if self.change.release.is_none() || context.operator.names_release() {
            return Ok(release_info);
        }
        let runs = context
            .releases
            .check(spec)
            .await
            .map_err(|error| format!("{error} ({release_info})"))?;
        Ok(format!("{release_info}; {runs}"))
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
            let (pid, serves, release_info) =
                self.restart(context, node).await.map_err(|error| {
                    // Skip the remaining nodes, because taking a second node down would cause an outage.
                    let before = seen.iter().map(|done| format!("{done}; "));
                    before.chain([error]).collect::<String>()
                })?;
            self.started.push((node, pid, serves));
            seen.push(release_info);
        }
        Ok(seen.join("; "))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &(node, pid, serves) in &self.started {
            let name = context.run.cluster.id(node);
            seen.push(match context.run.cluster.thawed_status(node).await {
                NodeStatus::Running { pid: now } if now == pid && serves => {
                    Ok(format!("{name} is running"))
                }
                NodeStatus::Exited(exit_status) if !serves || context.rollout.may_exit(node) => {
                    Ok(format!("{name} {exit_status}"))
                }
                status => Err(format!(
                    "{name} should be running as pid {pid} (node status: {status})"
                )),
            });
        }
        join(seen)
    }

    /// Does nothing, because a `roll` step is never undone. A node that failed to start as expected stays down until a
    /// later step restarts it.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let context = &self.supervision.at(context);
        let mut seen = Vec::new();
        for &node in &self.nodes {
            let stays_down = |(of, _, serves): &(u16, u32, bool)| *of == node && !serves;
            seen.push(if self.started.iter().any(stays_down) {
                Ok(format!("{} stays down", context.run.cluster.id(node)))
            } else if context.rollout.may_exit(node) {
                Ok(format!(
                    "{} does not have to serve",
                    context.run.cluster.id(node)
                ))
            } else {
                ensure_serving(context.run, node).await
            });
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
