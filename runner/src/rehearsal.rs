//! Applies the plan's rolling restarts to the nodes' launch specifications without starting anything. An impossible
//! restart is thus rejected up front, instead of in the middle of a run.

use anyhow::{Context, anyhow, ensure};
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::check_port;
use keyquake_operator::Operator;
use keyquake_plan::Plan;
use keyquake_plan::checks::{place, rolls};

/// Returns every launch specification with which the plan starts a node.
pub fn rehearse(
    plan: &Plan,
    operator: Option<&dyn Operator>,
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
    let Some(operator) = operator else {
        return Ok(all);
    };
    for (number, step, roll) in rolls(plan) {
        let named = step.target.named();
        for node in &mut now {
            // A role such as `leader` is only resolved at run time, so a rolling restart that targets a role is applied
            // to all nodes.
            if !named.is_empty() && !named.contains(&node.index) {
                continue;
            }
            let rolled = operator.rolled(node, &roll).map_err(|error| anyhow!(error));
            *node = rolled.with_context(|| place(number, step))?;
            let to_other = roll.release.is_some() && !operator.names_release();
            if to_other && plan.cluster.runtime.is_process() {
                reject_script(node).with_context(|| place(number, step))?;
            }
            all.push(node.clone());
        }
    }
    Ok(all)
}

/// Rejects a script that is given in place of a binary. After a rolling restart, keyquake verifies a node's release
/// from the executable that the kernel reports, and for a script that is the interpreter.
fn reject_script(node: &NodeSpec) -> anyhow::Result<()> {
    let path = &node.launch.program;
    let mut start = [0; 2];
    let read = std::fs::File::open(path)
        .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut start));
    read.with_context(|| format!("failed to read the binary {}", path.display()))?;
    ensure!(
        start != *b"#!",
        "{} is a script, so keyquake cannot verify that {} runs release {}; pass the binary that the script starts",
        path.display(),
        node.id,
        node.release
    );
    Ok(())
}
