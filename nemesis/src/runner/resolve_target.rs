//! Resolves a target to nodes when a fault or step starts.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{ResolvedFault, Runner};
use crate::fault::ResolvedTarget;
use crate::faults::maker;
use crate::target::Target;

/// How long a fault waits for a leader before its target counts as unresolvable.
const LEADER_WITHIN: Duration = Duration::from_secs(3);
/// How long a step waits for a leader. This is longer than for a fault, because a step need not happen at a precise
/// time.
const STEP_LEADER_WITHIN: Duration = Duration::from_secs(15);
/// How long any entry waits after another one has waited in vain. Each wait delays the schedule, so a cluster that has
/// failed for good would otherwise prolong the run by minutes.
const LEADERLESS_WITHIN: Duration = Duration::from_secs(1);
const QUERY_INTERVAL: Duration = Duration::from_millis(50);

impl Runner<'_> {
    /// Resolves the target to nodes and creates the fault.
    pub(super) async fn resolve_target(&self, number: usize) -> ResolvedFault<'_> {
        let planned = self.progress.planned(number);
        let size = self.context.cluster.node_count();
        let within = if planned.kind.step {
            STEP_LEADER_WITHIN
        } else {
            LEADER_WITHIN
        };
        let within = within.max(self.context.leader.election_time());
        let name = |node: u16| self.context.cluster.id(node).to_owned();
        let (nodes, how) = match &planned.target {
            Target::Leader => {
                let leader = self.find_leader(1, size, within).await?;
                (
                    vec![leader],
                    format!("target: the leader, {}", name(leader)),
                )
            }
            Target::LeaderOf(group) => {
                let leader = self.find_leader(*group, size, within).await?;
                let how = format!("target: the {}, {}", planned.target, name(leader));
                (vec![leader], how)
            }
            Target::Follower => {
                let leader = self.find_leader(1, size, within).await?;
                // Prefer a node that is neither in use by another fault nor down because of file damage.
                let members = self.context.members();
                let others: Vec<_> = (1..size)
                    .map(|step| (leader + step) % size)
                    .filter(|node| members.contains(node))
                    .collect();
                let is_lost = |node: u16| {
                    self.active.is_damaged(node) && !self.context.cluster.status(node).is_up()
                };
                let is_free = |node: &&u16| !self.progress.holds_node(**node) && !is_lost(**node);
                let recorded = planned.progress.node.filter(|node| others.contains(node));
                let mut candidates = recorded.iter().chain(&others);
                let follower = candidates.find(is_free).or(others.first());
                let follower = *follower.ok_or("the leader is the only member")?;
                let how = format!(
                    "target: follower {} (the leader is {})",
                    name(follower),
                    name(leader)
                );
                (vec![follower], how)
            }
            Target::Nodes(nodes) => (nodes.clone(), format!("target: {}", planned.target)),
            Target::All => (self.context.members(), "target: all".to_owned()),
            Target::Groups(_) | Target::Cuts(_) => (vec![], format!("target: {}", planned.target)),
        };
        if let Some(stranger) = planned
            .target
            .named()
            .into_iter()
            .find(|&node| node >= size)
        {
            return Err(format!(
                "there is no n{}: the last node is n{size}",
                u32::from(stranger) + 1
            ));
        }
        let flight = self.progress.own_flight(number);
        let first = nodes.first().copied();
        let fault = match maker(planned.kind) {
            Some(make) => make(ResolvedTarget {
                target: &planned.target,
                nodes,
                cluster_size: size,
                details: &planned.details,
            }),
            None => self.context.supervisor.step(planned, nodes, flight)?,
        };
        Ok((fault, how, first))
    }

    async fn find_leader(&self, group: u16, size: u16, within: Duration) -> Result<u16, String> {
        let is_leaderless = self.is_leaderless.load(Ordering::Relaxed);
        let within = if is_leaderless {
            LEADERLESS_WITHIN
        } else {
            within
        };
        let deadline = Instant::now() + within;
        let mut ticker = tokio::time::interval(QUERY_INTERVAL);
        loop {
            ticker.tick().await;
            let response =
                tokio::time::timeout_at(deadline.into(), self.context.leader.leader_of(group))
                    .await;
            let mut leader = response.ok().flatten();
            let is_late = Instant::now() >= deadline;
            if leader.is_none() && is_late && !is_leaderless {
                // On a slow host, the leader may miss the timeout of every ordinary query.
                leader = self.context.leader.slow_leader_of(group).await;
            }
            match leader {
                Some(leader) if leader < size => {
                    self.is_leaderless.store(false, Ordering::Relaxed);
                    return Ok(leader);
                }
                _ if is_late => {
                    // The shorter wait of a fault may end during an ordinary election.
                    self.is_leaderless
                        .fetch_or(within > LEADER_WITHIN, Ordering::Relaxed);
                    return Err(format!(
                        "there was no leader for {} s, so the target could not be resolved",
                        within.as_secs()
                    ));
                }
                _ => {}
            }
        }
    }
}
