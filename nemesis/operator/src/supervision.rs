//! Supervises the nodes of a store that has an operator. Checks each start against the rollout rules, and creates the
//! steps.

use std::path::PathBuf;

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, InFlight, PlannedFault, Supervisor};
use keyquake_rollout::Outcome;

use crate::rollout::Expect;
use crate::steps::{self, Start, Supervision};

#[async_trait]
impl Supervisor for Supervision<'_> {
    fn is_member(&self, node: u16) -> bool {
        !self.rollout.is_outside(node)
    }

    fn sidecar(&self, node: u16) -> Option<PathBuf> {
        self.operator.sidecar(node)
    }

    fn killed(&self, context: &Context<'_>, node: u16) {
        let context = self.at(context);
        for rotation in self.rotations.in_progress() {
            rotation.record_kill(&context, node);
        }
        context.mark_down(node);
    }

    async fn restarted(&self, context: &Context<'_>, node: u16) {
        if !self.rollout.counts_as_up(node)
            && let Ok(spec) = context.cluster.spec(node).await
        {
            self.at(context).mark_serving(&spec);
        }
    }

    async fn start_again(&self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let start = Start {
            node,
            spec: None,
            tampers: &[],
            saves: false,
            expect: &Expect::default(),
            step: false,
        };
        let started = start.perform(&self.at(context)).await?;
        match started.outcome {
            Outcome::Serves => Ok(started.evidence),
            // A node that refuses to start or halts is checked separately, as the outcome of its start.
            Outcome::Refused(_) | Outcome::Halts(_) if started.checked => Ok(started.evidence),
            _ => Err(started.evidence),
        }
    }

    async fn halt_reason(&self, context: &Context<'_>, node: u16) -> Option<String> {
        let spec = context.cluster.spec(node).await.ok()?;
        let reason = self.operator.exit_reason(&spec, 0, None)?;
        reason.halted.then_some(reason.line)
    }

    async fn exit_reason(&self, context: &Context<'_>, node: u16) -> Option<String> {
        let reason = self.at(context).exit_reason(node, None).await;
        reason.map(|reason| reason.line)
    }

    fn step(
        &self,
        planned: &PlannedFault,
        nodes: Vec<u16>,
        flight: Option<&InFlight>,
    ) -> Result<Box<dyn Fault + '_>, String> {
        steps::make(self, planned, nodes, flight)
    }
}
