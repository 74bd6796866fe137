//! Prepares a plan's nodes and applies its rolling restarts without starting anything. An impossible launch is thus
//! rejected up front, instead of in the middle of a run.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow};
use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_nemesis::check_port;
use keyquake_operator::{ROLL, Roll};
use keyquake_plan::checks::place;
use keyquake_plan::{Encryption, Plan, Programs};
use keyquake_systems::{System, SystemError, SystemOptions, system_of};

use crate::error::RunError;

/// Returns the store of a plan, and the specifications of its nodes in the run directory `dir`.
pub fn prepare_nodes(
    plan: &Plan,
    programs: &Programs,
    network: &NetworkKind,
    dir: &Path,
) -> Result<(Arc<dyn System>, Vec<NodeSpec>), SystemError> {
    let cluster = &plan.cluster;
    let files = programs.files(!cluster.runtime.is_process());
    let system = system_of(cluster.configured_system(), files);
    let options = SystemOptions {
        release: Some(cluster.release.clone()),
        node_releases: cluster.releases.clone(),
        spares: cluster.spares,
        collide: cluster.collide,
        bugs: cluster.bugs.clone(),
        encryption: cluster.encryption != Encryption::Off,
        kms: cluster.kms,
        first_port: cluster.first_port,
        snapshot_every: cluster.snapshot_every,
        sharding: cluster.sharding(),
        env: Vec::new(),
    };
    let specs = system.prepare(cluster.nodes, dir, network, &options)?;
    Ok((system, specs))
}

/// Returns every launch specification with which the plan starts a node.
pub fn rehearse(
    plan: &Plan,
    programs: &Programs,
    network: &NetworkKind,
) -> anyhow::Result<Vec<NodeSpec>> {
    // A store's operator can only be created inside a runtime, although it does not connect yet.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.context("failed to start the async runtime")?;
    let _inside = runtime.enter();
    // Nothing is written to the run directory, so it need not exist.
    let (system, initial) = prepare_nodes(plan, programs, network, Path::new("/run-directory"))?;
    Ok(launches(plan, &*system, &initial).map_err(RunError::plan)?)
}

fn launches(
    plan: &Plan,
    system: &dyn System,
    initial: &[NodeSpec],
) -> anyhow::Result<Vec<NodeSpec>> {
    let mut now = initial.to_vec();
    let mut all = now.clone();
    for (number, step) in plan.faults.iter().enumerate() {
        for node in initial {
            let refused = check_port(step, node).map_err(|error| anyhow!(error));
            refused.with_context(|| place(number, step))?;
        }
    }
    let (operator, maintenance) = (system.operator(initial), system.maintenance(initial));
    for (number, step) in plan.faults.iter().enumerate() {
        // A `member` step can name the release of a joining node.
        let Some(roll) = Roll::of(step).filter(|roll| step.kind == &ROLL || roll.release.is_some())
        else {
            continue;
        };
        let named = step.target.named();
        for node in &mut now {
            // A role such as `leader` is only resolved at run time, so a rolling restart that targets a role is applied
            // to all nodes.
            if !named.is_empty() && !named.contains(&node.index) {
                continue;
            }
            let rolled = match (&operator, &maintenance, &roll.release) {
                (Some(operator), ..) => operator.rolled(node, &roll),
                (_, Some(maintenance), Some(release)) => maintenance.with_release(node, release),
                _ => continue,
            };
            *node = rolled
                .map_err(|error| anyhow!(error))
                .with_context(|| place(number, step))?;
            all.push(node.clone());
        }
    }
    Ok(all)
}
