//! Detects that the majority of voters is permanently lost. Continuing with the plan would be pointless, because each
//! remaining step would wait for a leader that can never be elected.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use keyquake_nemesis::PlannedFault;
use keyquake_operator::{LostNode, ROLL, Roll};
use keyquake_record::fault_number;
use keyquake_workloads::LeaderHint;

use super::running_cluster::RunningCluster;

/// The interval for polling the nodes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The cluster may be without a leader for the store's maximum recovery time plus this margin.
const LEADER_MARGIN: Duration = Duration::from_secs(5);

impl RunningCluster {
    /// Waits until the majority is lost. Returns a message with the cause and the number of faults and steps that
    /// were never started.
    pub async fn lost_majority(&self) -> String {
        let nodes = 0..self.cluster.node_count();
        let mut led = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_disturbed = self.active.now().iter().any(|fault| !fault.kind.step);
            if is_disturbed || self.leader.leader().is_some() {
                led = Instant::now();
            }
            let leads = led.elapsed() <= self.system.facts().recovery_bound + LEADER_MARGIN;
            let mut members: Vec<u16> = nodes.clone().collect();
            members.retain(|node| !self.rollout.is_outside(*node));
            let lost = self.rollout.lost_majority(&members, leads, |_| false);
            if lost.is_none() {
                continue;
            }
            let changed = self.changed(&members).await;
            let is_changed = |node: u16| changed.contains(&node);
            let lost = self.rollout.lost_majority(&members, leads, is_changed);
            if let Some(lost) = lost {
                return self.describe(&lost);
            }
        }
    }

    /// Returns the nodes that the plan will restart with a different release, different flags or modified files.
    async fn changed(&self, members: &[u16]) -> Vec<u16> {
        let mut changed = Vec::new();
        for &node in members {
            if let (Some(operator), Ok(now)) = (&self.operator, self.cluster.spec(node).await) {
                let is_other = |roll: Roll| {
                    let rolled = operator.rolled(&now, &roll);
                    !roll.tampers.is_empty() || rolled.is_ok_and(|then| then.launch != now.launch)
                };
                if self.pending_rolls(node).any(is_other) {
                    changed.push(node);
                }
            }
        }
        changed
    }

    /// Returns the unfinished rolling restarts that target a node. This includes one that is in progress, because it
    /// may not have reached the node yet.
    fn pending_rolls(&self, node: u16) -> impl Iterator<Item = Roll> {
        let active = self.active.now();
        let steps = (0..).zip(&self.plan.faults);
        let upcoming = steps.filter(move |(number, planned)| {
            let named = planned.target.named();
            let is_active = active.iter().any(|fault| fault.fault == *number);
            (is_active || !self.active.has_started(*number))
                && planned.kind == &ROLL
                && (named.is_empty() || named.contains(&node))
        });
        upcoming.filter_map(|(_, planned)| Roll::of(planned))
    }

    fn describe(&self, lost: &BTreeMap<u16, LostNode>) -> String {
        let untried =
            (0..self.plan.faults.len() as u32).filter(|fault| !self.active.has_started(*fault));
        format!(
            "the majority is permanently lost: {}; skipped {} of {} faults and steps",
            causes(lost, &self.plan.faults, |node| self
                .cluster
                .id(node)
                .to_owned()),
            untried.count(),
            self.plan.faults.len()
        )
    }
}

/// Describes why each node was lost. Losses that the plan did not cause are listed first.
fn causes(
    lost: &BTreeMap<u16, LostNode>,
    plan: &[PlannedFault],
    id: impl Fn(u16) -> String,
) -> String {
    let mut causes: Vec<(&LostNode, Vec<String>)> = Vec::new();
    for (node, how) in lost {
        let is_same =
            |one: &LostNode| one.fault == how.fault && (how.fault.is_some() || one == how);
        match causes.iter_mut().find(|(one, _)| is_same(one)) {
            Some((_, nodes)) => nodes.push(id(*node)),
            None => causes.push((how, vec![id(*node)])),
        }
    }
    causes.sort_by_key(|(how, _)| how.fault.is_some());
    let causes = causes.iter().map(|(how, nodes)| {
        let nodes = nodes.join(", ");
        let line = &how.line;
        let planned = how.fault.and_then(|fault| plan.get(fault as usize));
        match (how.fault, planned) {
            (Some(index), Some(planned)) => {
                let number = fault_number(index);
                let (title, starts) = (planned.title(), planned.describe_start());
                format!("{nodes} went down permanently at step {number} of the plan (`{title}` {starts}): {line}")
            }
            _ => format!("{nodes} went down unexpectedly: {line}"),
        }
    });
    causes.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::Target;
    use keyquake_operator::{Roll, planned};

    use super::*;

    #[test]
    fn lists_unexpected_exits_before_planned_ones() {
        let lost = |fault, line: &str| LostNode {
            fault,
            line: line.to_owned(),
        };
        let plan = [planned(
            1_000,
            &ROLL,
            Target::Nodes(vec![0]),
            &Roll::default(),
        )];
        let nodes = [
            (0, lost(Some(0), "ErrKEKMismatch")),
            (1, lost(None, "panic: one")),
            (2, lost(None, "panic: two")),
        ];
        let message = causes(&nodes.into(), &plan, |node| format!("n{}", node + 1));
        let (first, rest) = message.split_once("; ").unwrap();
        assert!(first.starts_with("n2 went down") && first.ends_with("panic: one"));
        let (second, last) = rest.split_once("; ").unwrap();
        assert!(second.starts_with("n3 went down"), "{second}");
        assert!(
            last.starts_with("n1 went down permanently at step 1 of the plan (`roll"),
            "{last}"
        );
    }
}
