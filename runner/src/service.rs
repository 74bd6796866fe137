//! Checks at the end of a run whether the members serve clients over every protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use elle_rs::history::Action;
use futures_util::future::join_all;
use keyquake_audit::MemberService;
use keyquake_cluster::NodeStatus;
use keyquake_plan::Plan;
use keyquake_systems::{Canary, SystemError};
use keyquake_workloads::{Completion, Connect, Protocol};
use tokio::time::{Instant, timeout};

use super::exit_reason;
use super::running_cluster::RunningCluster;

/// The timeout for one read.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before a failed read is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The read that is sent. The key does not need to exist.
const READ: Action = Action::Read {
    key: 0,
    value: None,
};

/// Returns whether each member serves clients, keyed by node name. Reads are retried until the deadline `until`. If too
/// few voters are up, only the members that have exited are listed, because nothing restarts them any more.
pub async fn services(
    running: &RunningCluster,
    members: &[u16],
    until: Instant,
) -> BTreeMap<String, MemberService> {
    let canary = Canary::of_seed(running.plan.seed);
    let connect = running.system.connect(&running.specs, canary);
    let nodes = running.specs.iter().map(|spec| spec.index);
    let voters = running.rollout.voters(&Vec::from_iter(
        nodes.filter(|node| !running.rollout.is_outside(*node)),
    ));
    let is_up = |node: &&u16| running.cluster.liveness(**node).is_up();
    let has_quorum = || voters.iter().filter(is_up).count() * 2 > voters.len();
    let may_retry = || Instant::now() < until && has_quorum();
    let queries = members.iter().map(|&member| {
        let (connect, has_quorum, may_retry) = (&*connect, &has_quorum, &may_retry);
        async move {
            let exit_description = match running.cluster.status(member) {
                NodeStatus::Running { .. } => None,
                NodeStatus::Exited(exit_status) => Some(exit_status.to_string()),
                // Skip the node, because a fault that could not be healed is still blocking it.
                NodeStatus::Paused { .. } | NodeStatus::NeverStarted => return None,
            };
            let mut protocols = match exit_description {
                None => protocols(connect, &running.plan, member, may_retry).await,
                Some(_) => BTreeMap::new(),
            };
            if exit_description.is_none() && !has_quorum() {
                return None;
            }
            // Also run the node's readiness check if a store file defines the store. The reads alone are not enough,
            // because other nodes may respond on behalf of a node that is not ready.
            if running.operator.is_none()
                && exit_description.is_none()
                && protocols.values().all(Option::is_none)
                && let Some(spec) = running.specs.get(usize::from(member))
                && let Err(error) = running.system.ready(spec, until).await
            {
                let error = match error {
                    SystemError::NotReady { last, .. } => format!("not ready: {last}"),
                    other => other.to_string(),
                };
                protocols.insert(Protocol::Resp.to_string(), Some(error));
            }
            let serves = exit_description.is_none() && protocols.values().all(Option::is_none);
            let service = MemberService {
                log_line: if serves {
                    None
                } else {
                    failure_log_line(running, member).await
                },
                ended: exit_description,
                protocols,
            };
            Some((running.cluster.id(member).to_owned(), service))
        }
    });
    join_all(queries).await.into_iter().flatten().collect()
}

/// Returns the error for each protocol, or `None` where a read succeeded.
async fn protocols(
    connect: &dyn Connect,
    plan: &Plan,
    node: u16,
    may_retry: &impl Fn() -> bool,
) -> BTreeMap<String, Option<String>> {
    let is_used = |protocol| plan.workloads.iter().any(|one| one.protocol == protocol);
    // Tables and buckets exist only if a workload created them. Skip the protocols that need them, unless the plan uses
    // those protocols.
    let protocols = Protocol::ALL.iter().copied().filter(|&protocol| {
        connect.capabilities(protocol).registers
            && (matches!(protocol, Protocol::Grpc | Protocol::Resp) || is_used(protocol))
    });
    let probes = protocols.map(|protocol| async move {
        let result = read_error(connect, protocol, node, may_retry).await;
        (protocol.to_string(), result)
    });
    join_all(probes).await.into_iter().collect()
}

/// Retries a read until it succeeds. Returns the last error once it must give up.
async fn read_error(
    connect: &dyn Connect,
    protocol: Protocol,
    node: u16,
    may_retry: &impl Fn() -> bool,
) -> Option<String> {
    let mut last_error = None;
    loop {
        let mut client = connect.connect(protocol, node);
        match timeout(READ_TIMEOUT, client.invoke(&READ)).await {
            Ok(Completion::Ok(_) | Completion::Corrupt { .. }) => return None,
            Ok(Completion::Fail(why) | Completion::Info(why)) => last_error = Some(why.to_string()),
            // Keep an earlier error, which says more than a timeout does.
            Err(_) => {}
        }
        if !may_retry() {
            return last_error
                .or_else(|| Some(format!("no response within {} s", READ_TIMEOUT.as_secs())));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the log line that explains why a node does not serve clients.
async fn failure_log_line(running: &RunningCluster, node: u16) -> Option<String> {
    let spec = running.cluster.spec(node).await.ok()?;
    let exit_status = running.cluster.liveness(node).exit_status();
    Some(exit_reason::of_failure(running.operator.as_deref(), &spec, exit_status)?.line)
}
