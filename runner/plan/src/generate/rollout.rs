//! Generates the operator steps of a store with the encryption rollout, together with their faults.

use std::time::Duration;

use keyquake_nemesis::PlannedFault;
use keyquake_operator::{InitialCluster, generate_lifecycle};

use super::draft::Draft;
use super::{groups, operator, variety};

/// The generator of steps that suits a cluster.
pub enum RolloutSteps {
    /// Splits, transfers and key changes in several Raft groups, which the rollout model does not cover.
    Groups,
    /// The key lifecycle on this release.
    Lifecycle(String),
    /// A random walk through the rollout model.
    Walk(InitialCluster),
}

pub fn random(draft: &mut Draft<'_>) -> anyhow::Result<()> {
    RolloutSteps::prepare(draft, false)?.apply(draft);
    Ok(())
}

impl RolloutSteps {
    /// Selects the generator, and adds the spares that it needs. If the plan `tests_kms` and has KMS faults, any
    /// release gets the steps of the key lifecycle.
    pub fn prepare(draft: &mut Draft<'_>, tests_kms: bool) -> anyhow::Result<RolloutSteps> {
        let Draft {
            plan,
            request,
            allowed,
            ..
        } = draft;
        if plan.cluster.groups > 1 {
            return Ok(RolloutSteps::Groups);
        }
        let tests_kms = tests_kms && allowed.faults.iter().any(|kind| kind.needs_kms);
        if let Some(release) = operator::lifecycle_release(&plan.cluster, tests_kms) {
            return Ok(RolloutSteps::Lifecycle(release));
        }
        plan.cluster.spares = operator::spares(plan.cluster.nodes);
        plan.cluster.collide = variety::collides(plan.seed, plan.cluster.spares);
        Ok(RolloutSteps::Walk(InitialCluster {
            snapshot_within: operator::snapshot_within(plan),
            filter: request.options.filter.clone(),
            ..operator::initial_cluster(
                &plan.cluster,
                request.binaries,
                allowed.without.clone(),
                request.tried,
            )?
        }))
    }

    pub fn generate(&self, draft: &Draft<'_>, seed: u64, time: Duration) -> Vec<PlannedFault> {
        let (cluster, allowed) = (&draft.plan.cluster, &draft.allowed);
        match self {
            RolloutSteps::Groups => {
                let faults = groups::consecutive_faults(seed, time, cluster, &allowed.faults);
                groups::with_steps(faults, cluster, &allowed.without, (seed, time))
            }
            RolloutSteps::Lifecycle(release) => generate_lifecycle(
                seed,
                time,
                (cluster.nodes, cluster.kms.is_some()),
                release,
                &allowed.faults,
                &allowed.without,
            ),
            RolloutSteps::Walk(initial) => {
                keyquake_operator::generate(seed, time, &allowed.by_name, initial)
            }
        }
    }

    pub fn apply(&self, draft: &mut Draft<'_>) {
        draft.plan.faults = self.generate(draft, draft.plan.seed, draft.plan.time);
    }
}
