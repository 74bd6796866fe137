//! Waits for the replicas to catch up after the last write, and records the applied index that each one reports and
//! whether it serves clients. The audit later compares their states on disk.

use std::time::{Duration, Instant as StdInstant};

use futures_util::future::join_all;
use keyquake_audit::{CatchUp, EvidenceIndex, LeaderChange, ReplicaProgress};
use tokio::time::Instant;

use super::exit_reason;
use super::running_cluster::RunningCluster;
use super::service::services;

/// The time between two queries.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A member with the last applied index that it reported.
#[derive(Clone)]
struct Replica {
    index: u16,
    /// Why the member is not required to catch up or serve clients.
    exemption: Option<String>,
    last: Option<u64>,
    /// When that index last changed.
    advanced: Option<Instant>,
}

impl Replica {
    fn report(&mut self, applied: u64, now: Instant) {
        if self
            .last
            .replace(applied)
            .is_some_and(|last| last != applied)
        {
            self.advanced = Some(now);
        }
    }

    /// Returns why the member does not have to catch up, if there is a reason.
    fn excuse(&self, voters: &[u16], is_up: impl Fn(u16) -> bool) -> Option<String> {
        if !is_up(self.index) {
            return Some("it was down".to_owned());
        }
        let has_quorum = voters.iter().filter(|voter| is_up(**voter)).count() * 2 > voters.len();
        let leaderless =
            (!has_quorum).then(|| "too few voters were up to elect a leader".to_owned());
        self.exemption.clone().or(leaderless)
    }

    /// Checks whether the member has made progress within the last recovery bound.
    fn is_advancing(&self, now: Instant, bound: Duration) -> bool {
        self.advanced.is_some_and(|at| now < at + bound)
    }
}

/// Waits until all members serve clients and reach the highest index that any of them had applied when this function
/// was called. Returns the evidence that is only available at the end of a run.
///
/// The timeout is the store's maximum recovery time. It starts once all members have had time to reconnect after the
/// last fault. A member that is still advancing gets up to twice as long, which shows whether it then gets stuck.
pub async fn wait_for_catch_up(running: &RunningCluster) -> EvidenceIndex {
    let RunningCluster {
        cluster, recorder, ..
    } = running;
    let mut nodes = Vec::new();
    for spec in &running.specs {
        if !running.rollout.is_outside(spec.index) {
            nodes.push(Replica {
                index: spec.index,
                exemption: exemption(running, spec.index).await,
                last: None,
                advanced: None,
            });
        }
    }
    let mut due: Vec<u16> = nodes
        .iter()
        .filter(|node| node.exemption.is_none())
        .map(|node| node.index)
        .collect();
    if due.len() * 2 <= nodes.len() {
        // Without a majority, no member can serve clients, so none is required to.
        due.clear();
    }
    let started = Instant::now();
    let reconnected = Duration::from_nanos(running.reconnected_ns());
    let reconnects_within = reconnected.saturating_sub(recorder.elapsed());
    let until = started + reconnects_within + running.system.facts().recovery_bound;
    let groups = 1..=running.plan.cluster.groups;
    let groups = groups.map(|group| progress(running, group, nodes.clone(), until));
    let (mut groups, mut services) = tokio::join!(join_all(groups), services(running, &due, until));
    for node in &mut groups[0].1 {
        node.service = services.remove(&node.node);
    }
    let (now, now_ns) = (StdInstant::now(), running.now_ns());
    let change = |(at, node): (StdInstant, u16)| LeaderChange {
        time_ns: now_ns.saturating_sub(now.duration_since(at).as_nanos() as u64),
        node: cluster.id(node).to_owned(),
    };
    let mut catch_ups = groups.into_iter().map(|(index, nodes)| CatchUp {
        index,
        waited_ns: started.elapsed().as_nanos() as u64,
        until_ns: Some(now_ns),
        nodes,
    });
    EvidenceIndex {
        settled: catch_ups.next(),
        further_groups: catch_ups.collect(),
        leaders_apart: running.times_apart().clone(),
        leaders: running.leader.changes().into_iter().map(change).collect(),
        ..EvidenceIndex::default()
    }
}

/// Waits for the replicas of a Raft group to catch up. Returns the target index and the progress of each replica.
async fn progress(
    running: &RunningCluster,
    group: u16,
    mut nodes: Vec<Replica>,
    until: Instant,
) -> (u64, Vec<ReplicaProgress>) {
    query(running, group, &mut nodes).await;
    // Ignore nodes with damaged files when choosing the index that all replicas must reach, because they may report any
    // index.
    let goal = nodes
        .iter()
        .filter(|node| !running.active.is_damaged(node.index))
        .filter_map(|node| node.last)
        .max()
        .unwrap_or_default();
    let members: Vec<u16> = nodes.iter().map(|node| node.index).collect();
    let voters = running.rollout.voters(&members);
    let is_up = |node: u16| running.cluster.liveness(node).is_up();
    let excused = |node: &Replica| match &running.operator {
        None => Some("this store does not report the progress of its nodes".to_owned()),
        Some(_) => node.excuse(&voters, is_up),
    };
    let is_due =
        |node: &Replica| excused(node).is_none() && node.last.is_none_or(|applied| applied < goal);
    let bound = running.system.facts().recovery_bound;
    let has_time = |node: &Replica| {
        let now = Instant::now();
        now < until || now < until + bound && node.is_advancing(now, bound)
    };
    while nodes.iter().any(|node| is_due(node) && has_time(node)) {
        tokio::time::sleep(POLL_INTERVAL).await;
        query(running, group, &mut nodes).await;
    }
    let progress = |node: &Replica| ReplicaProgress {
        node: running.cluster.id(node.index).to_owned(),
        applied: node.last,
        moved: node.is_advancing(Instant::now(), bound),
        excused: excused(node),
        service: None,
    };
    (goal, nodes.iter().map(progress).collect())
}

/// Queries the applied index of all nodes concurrently. A node that does not respond keeps its previous value.
async fn query(running: &RunningCluster, group: u16, nodes: &mut [Replica]) {
    let Some(operator) = &running.operator else {
        return;
    };
    let applied_indices: Vec<Option<u64>> = match running.several_groups() {
        Some(groups) => {
            let views = groups.views(group).await.into_iter();
            views.map(|view| Some(view?.applied)).collect()
        }
        None => {
            let applied =
                async |node: &Replica| Some(operator.progress(node.index).await.ok()?.applied);
            join_all(nodes.iter().map(applied)).await
        }
    };
    for (node, applied) in nodes.iter_mut().zip(applied_indices) {
        if let Some(applied) = applied {
            node.report(applied, Instant::now());
        }
    }
}

/// Returns the reason why a member is allowed to be down or stalled, if there is one. Whether the member was right to
/// stop is checked by other invariants.
async fn exemption(running: &RunningCluster, node: u16) -> Option<String> {
    if running.active.is_damaged(node) {
        return Some("a planned fault damaged its files".to_owned());
    }
    let spec = running.cluster.spec(node).await.ok()?;
    let setup = running.operator.as_ref()?.setup(&spec).ok();
    let can_serve = setup.is_none_or(|setup| running.rollout.would_serve(node, setup));
    let exit_status = running.cluster.status(node).exit_status();
    let refusal = exit_status
        .and_then(|_| exit_reason::of_failure(running.operator.as_deref(), &spec, exit_status))
        .filter(|reason| !reason.halted && !reason.crashed)
        .and_then(|reason| reason.name);
    let is_allowed_refusal = setup
        .zip(refusal)
        .is_some_and(|(setup, error)| running.rollout.allows_refusal(node, setup, error));
    (!can_serve || is_allowed_refusal || running.rollout.explains(node)).then(|| {
        "it is expected to halt or refuse to start at this stage of the encryption rollout"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_must_catch_up_only_with_a_quorum() {
        let replica = Replica {
            index: 0,
            exemption: None,
            last: None,
            advanced: None,
        };
        assert_eq!(replica.excuse(&[0, 1, 2], |node| node < 2), None);
        assert!(replica.excuse(&[0, 1, 2, 3], |node| node < 2).is_some());
    }

    #[test]
    fn a_replica_that_advances_only_at_first_is_stuck() {
        let (start, bound) = (Instant::now(), Duration::from_secs(5));
        let mut replica = Replica {
            index: 0,
            exemption: None,
            last: None,
            advanced: None,
        };
        let reports = [
            (0, 30, false),
            (1, 37, true),
            (5, 37, true),
            (6, 37, false),
            (7, 38, true),
        ];
        for (second, applied, is_advancing) in reports {
            let now = start + Duration::from_secs(second);
            replica.report(applied, now);
            assert_eq!(replica.is_advancing(now, bound), is_advancing, "{second}");
        }
    }
}
