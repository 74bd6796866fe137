//! Removes nodes from a plan, and renames the remaining ones.

use keyquake_cluster::node_name;
use keyquake_nemesis::{Target, Trigger, position};
use keyquake_plan::Plan;

/// The size of the smallest cluster that tolerates a failure.
const MEMBERS: usize = 3;

/// Keeps three members, including all that the schedule names. Returns `None` if it names more.
pub fn keep_three(plan: &mut Plan) -> Option<()> {
    let members = plan.cluster.nodes;
    let mut kept = Vec::from_iter(plan.faults.iter_mut().flat_map(named).map(|node| *node));
    kept.retain(|node| *node < members);
    kept.sort_unstable();
    kept.dedup();
    let leaders = plan.faults.iter().filter_map(|entry| entry.progress.leader);
    for node in leaders.chain(0..members) {
        if kept.len() < MEMBERS && node < members && !kept.contains(&node) {
            kept.push(node);
        }
    }
    if kept.len() > MEMBERS {
        return None;
    }
    kept.sort_unstable();
    plan.cluster.nodes = kept.len() as u16;
    kept.extend(members..members + plan.cluster.spares);
    let renamed = |node: u16| Some(kept.iter().position(|one| *one == node)? as u16);
    for entry in &mut plan.faults {
        for node in named(entry) {
            *node = renamed(*node)?;
        }
        entry.progress.leader = entry.progress.leader.and_then(renamed);
        entry.progress.node = entry.progress.node.and_then(renamed);
    }
    plan.cluster.releases = std::mem::take(&mut plan.cluster.releases)
        .into_iter()
        .filter_map(|(name, release)| Some((node_name(renamed(position(&name).ok()?)?), release)))
        .collect();
    Some(())
}

/// Returns the nodes in an entry's target and trigger.
fn named(entry: &mut keyquake_nemesis::PlannedFault) -> Vec<&mut u16> {
    let mut nodes: Vec<&mut u16> = match &mut entry.target {
        Target::Nodes(nodes) => nodes.iter_mut().collect(),
        Target::Groups(groups) => groups.iter_mut().flatten().collect(),
        Target::Cuts(cuts) => cuts.iter_mut().flat_map(|(from, to)| [from, to]).collect(),
        Target::Leader | Target::LeaderOf(_) | Target::Follower | Target::All => Vec::new(),
    };
    if let Some(
        Trigger::Log { node, .. } | Trigger::Answer { node, .. } | Trigger::File { node, .. },
    ) = entry.when.as_mut().map(|when| &mut when.trigger)
    {
        nodes.extend(node);
    }
    nodes
}
