//! Asks the members at the end of a run whether they serve clients, over every protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use elle_rs::history::Action;
use futures_util::future::join_all;
use keyquake_audit::MemberService;
use keyquake_cluster::NodeStatus;
use keyquake_plan::Plan;
use keyquake_systems::Canary;
use keyquake_workloads::{Completion, Connect, Protocol};
use tokio::time::{Instant, timeout};

use super::running_cluster::RunningCluster;

/// How long one read may take.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// The time between two reads.
const AGAIN_AFTER: Duration = Duration::from_millis(100);
/// The key need not have been written.
const READ: Action = Action::Read {
    key: 0,
    value: None,
};

/// Whether members serve their clients, by name. Each may take until `until` to answer.
pub async fn services(
    running: &RunningCluster,
    members: &[u16],
    until: Instant,
) -> BTreeMap<String, MemberService> {
    let canary = Canary::of_seed(running.plan.seed);
    let connect = running.system.connect(&running.specs, canary);
    let asked = members.iter().map(|&member| {
        let connect = &*connect;
        async move {
            let ended = match running.cluster.status(member) {
                NodeStatus::Running { .. } => None,
                NodeStatus::Exited(ending) => Some(ending.to_string()),
                // A fault that could not be healed holds the node.
                NodeStatus::Paused { .. } | NodeStatus::NeverStarted => return None,
            };
            let mut protocols = match ended {
                None => protocols(connect, &running.plan, member, until).await,
                Some(_) => BTreeMap::new(),
            };
            // Other nodes may answer for one that a file describes, while it says itself that it can't serve.
            if running.operator.is_none()
                && ended.is_none()
                && protocols.values().all(Option::is_none)
                && let Some(spec) = running.specs.get(usize::from(member))
                && let Err(error) = running.system.ready(spec, until).await
            {
                protocols.insert(Protocol::Resp.to_string(), Some(error.to_string()));
            }
            let serves = ended.is_none() && protocols.values().all(Option::is_none);
            let service = MemberService {
                said: if serves {
                    None
                } else {
                    last_words(running, member).await
                },
                ended,
                protocols,
            };
            Some((running.cluster.id(member).to_owned(), service))
        }
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Why a read was not answered, by protocol; `None` if it was.
async fn protocols(
    connect: &dyn Connect,
    plan: &Plan,
    node: u16,
    until: Instant,
) -> BTreeMap<String, Option<String>> {
    let is_used = |protocol| plan.workloads.iter().any(|one| one.protocol == protocol);
    // Tables and buckets are made by the workloads that use them.
    let asked = Protocol::ALL.iter().copied().filter(|&protocol| {
        connect.capabilities(protocol).registers
            && (matches!(protocol, Protocol::Grpc | Protocol::Resp) || is_used(protocol))
    });
    let answers = asked.map(|protocol| async move {
        let answer = unanswered(connect, protocol, node, until).await;
        (protocol.to_string(), answer)
    });
    join_all(answers).await.into_iter().collect()
}

/// Reads until there is an answer; gives the last error when the time is up.
async fn unanswered(
    connect: &dyn Connect,
    protocol: Protocol,
    node: u16,
    until: Instant,
) -> Option<String> {
    loop {
        let mut client = connect.connect(protocol, node);
        let why = match timeout(ANSWERS_WITHIN, client.invoke(&READ)).await {
            Ok(Completion::Ok(_) | Completion::Corrupt { .. }) => return None,
            Ok(Completion::Fail(why) | Completion::Info(why)) => why.to_string(),
            Err(_) => format!("no answer within {} s", ANSWERS_WITHIN.as_secs()),
        };
        if Instant::now() >= until {
            return Some(why);
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

/// The line of a node's log that says why it does not serve.
async fn last_words(running: &RunningCluster, node: u16) -> Option<String> {
    let spec = running.cluster.spec(node).await.ok()?;
    match &running.operator {
        Some(operator) => Some(operator.exit_reason(&spec, 0)?.line),
        None => keyquake_operator::last_words(&spec),
    }
}
