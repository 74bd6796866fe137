//! Applies the plan's rolls to the specs of the nodes before anything is made, so that an impossible roll is an error
//! at the start and not in the middle of a run.

use anyhow::{Context, anyhow, ensure};
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::check_port;
use keyquake_operator::Operator;
use keyquake_plan::Plan;
use keyquake_plan::checks::{place, rolls};

/// All specs that nodes are started with in the course of the plan.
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
            // The node of a role is unknown here, so the roll is applied to all nodes.
            if !named.is_empty() && !named.contains(&node.index) {
                continue;
            }
            let rolled = operator.rolled(node, &roll).map_err(|error| anyhow!(error));
            *node = rolled.with_context(|| place(number, step))?;
            let to_other = roll.release.is_some() && !operator.names_release();
            if to_other && plan.cluster.runtime.is_process() {
                check_is_program(node).with_context(|| place(number, step))?;
            }
            all.push(node.clone());
        }
    }
    Ok(all)
}

/// A roll is proved by the program that the kernel shows; for a script that is the interpreter.
fn check_is_program(node: &NodeSpec) -> anyhow::Result<()> {
    let path = &node.launch.program;
    let mut start = [0; 2];
    let read = std::fs::File::open(path)
        .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut start));
    read.with_context(|| format!("failed to read the program {}", path.display()))?;
    ensure!(
        start != *b"#!",
        "{} is a script, and so it could not be seen whether {} runs release {}; give the program \
         that it starts",
        path.display(),
        node.id,
        node.release
    );
    Ok(())
}
