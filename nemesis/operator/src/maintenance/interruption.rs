//! Determines whether an injected fault explains why a request to a node failed or got no response.

use std::pin::pin;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use keyquake_nemesis::{ActiveFault, Context};
use keyquake_record::{KeyChangeCrash, fault_number};

/// How long to keep waiting for a response once a fault affects the request. This is short because a running step
/// delays all later entries of the schedule.
const TIMEOUT_UNDER_FAULT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a request did not succeed.
pub(super) struct Failure {
    pub(super) error: String,
    /// A description of the faults that explain the error, if any do.
    pub(super) faults: Option<String>,
}

/// Runs a request to a node. If a fault affects the request, cancels it after [`TIMEOUT_UNDER_FAULT`].
pub(super) async fn watch(
    context: &Context<'_>,
    node: u16,
    request: impl Future<Output = Result<String, String>>,
) -> Result<String, Failure> {
    let failed_at = OnceLock::new();
    let mut request = pin!(request);
    let mut search = pin!(find_faults(context, node, &failed_at));
    let (result, faults) = tokio::select! {
        biased;
        result = &mut request => (result, None),
        faults = &mut search => {
            let result = tokio::time::timeout(TIMEOUT_UNDER_FAULT, &mut request).await;
            let late = |_| Err(format!("no response within {TIMEOUT_UNDER_FAULT:?}"));
            (result.unwrap_or_else(late), faults)
        }
    };
    let error = match result {
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    failed_at.get_or_init(Instant::now);
    // `search` has not completed yet if `faults` is `None`, so it can be awaited again. It never returns `None` before
    // `failed_at` is set.
    let faults = match faults {
        Some(faults) => Some(faults),
        None => search.await,
    };
    Err(Failure { error, faults })
}

/// Waits until an active fault affects requests to a node, and returns a description of the faults. Once `failed_at` is
/// set, checks one last time and returns, ignoring faults that started after that time.
async fn find_faults(
    context: &Context<'_>,
    node: u16,
    failed_at: &OnceLock<Instant>,
) -> Option<String> {
    loop {
        let end = failed_at.get().copied();
        let mut faults: Vec<ActiveFault> = context.others().collect();
        faults.retain(|fault| !fault.kind.step && end.is_none_or(|end| fault.since <= end));
        let members = context.members();
        // The leader is queried last, because that is slow if a node does not respond.
        if !faults.is_empty()
            && (!has_majority(&faults, &members, node)
                || !has_leader(&faults, &members, node, context.leader.leader().await))
        {
            let names: Vec<String> = faults.iter().map(describe).collect();
            return Some(names.join(" and "));
        }
        if end.is_some() {
            return None;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the nodes of the active crash faults that started after `since`.
pub(super) fn crashes_since(
    context: &Context<'_>,
    since: Instant,
    leader: u16,
) -> Vec<KeyChangeCrash> {
    context
        .others()
        .filter(|other| other.kind.is_crash && other.since > since)
        .flat_map(|ActiveFault { fault, nodes, .. }| {
            nodes.into_iter().map(move |node| KeyChangeCrash {
                node,
                fault,
                was_leader: node == leader,
            })
        })
        .collect()
}

fn describe(fault: &ActiveFault) -> String {
    format!("fault {} ({})", fault_number(fault.fault), fault.title)
}

/// Checks that the faults affect neither of two nodes, nor the links between them.
fn are_connected(faults: &[ActiveFault], one: u16, other: u16) -> bool {
    !faults.iter().any(|fault| {
        // A partition lists the nodes on both sides, so only its cut links show which nodes it separates.
        if fault.cuts.is_empty() {
            fault.nodes.contains(&one) || fault.nodes.contains(&other)
        } else {
            fault.cuts.contains(&(one, other)) || fault.cuts.contains(&(other, one))
        }
    })
}

/// Checks whether a node can reach a majority of the members, with no fault affecting it or them.
fn has_majority(faults: &[ActiveFault], members: &[u16], node: u16) -> bool {
    let is_connected = |member: &&u16| are_connected(faults, node, **member);
    members.iter().filter(is_connected).count() * 2 > members.len()
}

/// Checks whether a node is connected to a leader that has a majority.
fn has_leader(faults: &[ActiveFault], members: &[u16], node: u16, leader: Option<u16>) -> bool {
    leader.is_some_and(|leader| {
        are_connected(faults, node, leader) && has_majority(faults, members, leader)
    })
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{FaultKind, KILL, PARTITION_ONE};

    use super::*;

    const MEMBERS: [u16; 3] = [0, 1, 2];

    fn active(kind: &'static FaultKind, nodes: &[u16], cuts: &[(u16, u16)]) -> [ActiveFault; 1] {
        [ActiveFault {
            fault: 0,
            kind,
            title: kind.to_string(),
            nodes: nodes.to_vec(),
            cuts: cuts.to_vec(),
            since: Instant::now(),
        }]
    }

    #[test]
    fn a_fault_on_another_follower_explains_nothing() {
        let isolated = active(&PARTITION_ONE, &MEMBERS, &[(2, 0), (2, 1), (0, 2), (1, 2)]);
        for faults in [active(&KILL, &[2], &[]), isolated] {
            assert!(has_majority(&faults, &MEMBERS, 0));
            assert!(has_leader(&faults, &MEMBERS, 0, Some(1)));
            // The fault does explain failed requests to its target node, and to every node if the target is the leader.
            assert!(!has_majority(&faults, &MEMBERS, 2));
            assert!(!has_leader(&faults, &MEMBERS, 0, Some(2)));
            assert!(!has_leader(&faults, &MEMBERS, 0, None));
        }
    }

    #[test]
    fn a_fault_on_the_majority_affects_the_other_nodes() {
        assert!(!has_majority(&active(&KILL, &[1, 2], &[]), &MEMBERS, 0));
    }
}
