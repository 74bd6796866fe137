//! Determines the Raft role of the node that returned an incorrect response.

use keyquake_judge::{REPLICA_LAG, Violation};
use keyquake_record::{FindingFacts, ReaderRole, RecordedOperation};

use crate::context::FindingContext;
use crate::faults::Faults;

/// The maximum delay between a leader's election and keyquake observing it.
const LEADER_LAG_NS: u64 = 1_000_000_000;
/// The time that nodes may need to reconnect after a fault.
const REJOINS_WITHIN_NS: u64 = 2_000_000_000;

/// The role of a node when it returned an incorrect response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// A fault may have isolated the node from the others.
    CutOff,
    Follower,
    Leader,
}

/// Returns the role of the node that responded last, or `None` if the leader is unknown.
pub fn role(violation: &Violation, context: &FindingContext, faults: &Faults) -> Option<Role> {
    if let Some(FindingFacts::StaleRead { role, during_fault }) = violation.circumstances() {
        return Some(match role {
            // If the read is within normal replication lag, the follower was connected even if a fault was active. An
            // isolated node would have kept falling further behind.
            ReaderRole::Follower if violation.mechanism.as_deref() == Some(REPLICA_LAG) => {
                Role::Follower
            }
            _ if during_fault => Role::CutOff,
            ReaderRole::Leader => Role::Leader,
            _ => Role::Follower,
        });
    }
    let last = |changes: bool| {
        let operations = context.operations(violation);
        let alike = operations.filter(|one| one.changes == changes);
        alike.max_by_key(|one| one.invoked_ns)
    };
    match last(false) {
        Some(read) => role_at(context, faults, read),
        // A finding whose operations are all writes is attributed to the leader, because writes go through its log
        // regardless of which node received the request.
        None => last(true)
            .and(context.leaders.first())
            .map(|_| Role::Leader),
    }
}

/// Returns whether a stale read came from a leader that was neither newly elected nor about to be replaced.
pub fn is_of_stable_leader(violation: &Violation, context: &FindingContext) -> bool {
    let is_stable = |time_ns: u64| {
        context
            .leaders
            .iter()
            .all(|one| one.since_ns.abs_diff(time_ns) > LEADER_LAG_NS)
    };
    matches!(
        violation.circumstances(),
        Some(FindingFacts::StaleRead {
            role: ReaderRole::Leader,
            ..
        })
    ) && violation.time_ns.is_some_and(is_stable)
}

/// Returns the role of a node at the time of its response, according to the recorded leaders.
fn role_at(context: &FindingContext, faults: &Faults, read: &RecordedOperation) -> Option<Role> {
    let leader_at = |time_ns: u64| {
        let known = context
            .leaders
            .iter()
            .take_while(|leader| leader.since_ns <= time_ns);
        known.last().map(|leader| leader.node)
    };
    let late_leader = leader_at(read.last_ns() + LEADER_LAG_NS)?;
    let since_ns = read.invoked_ns.saturating_sub(REJOINS_WITHIN_NS);
    Some(if faults.active(since_ns, read.last_ns()).is_some() {
        Role::CutOff
    } else if [leader_at(read.last_ns()), Some(late_leader)] == [read.node; 2] {
        Role::Leader
    } else {
        Role::Follower
    })
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Kind;
    use keyquake_record::Leadership;

    use super::*;
    use crate::faults::ActiveFault;

    #[test]
    fn node_counts_as_isolated_during_a_fault() {
        let second = 1_000_000_000;
        let context = FindingContext {
            leaders: [(0, 0), (5 * second, 1)]
                .map(|(since_ns, node)| Leadership { since_ns, node })
                .to_vec(),
            ..FindingContext::default()
        };
        let faults = Faults(vec![ActiveFault {
            from_ns: 3 * second,
            until_ns: 9 * second,
            ..ActiveFault::default()
        }]);
        let role = |node, at: u64| {
            let read = RecordedOperation {
                index: 0,
                invoked_ns: at * second,
                completed_ns: Some(at * second),
                outcome: Kind::Ok,
                error: None,
                node: Some(node),
                changes: false,
                keys: Vec::new(),
                written: Vec::new(),
            };
            role_at(&context, &faults, &read).unwrap()
        };
        assert_eq!((role(0, 1), role(1, 1)), (Role::Leader, Role::Follower));
        assert_eq!((role(0, 6), role(1, 6)), (Role::CutOff, Role::CutOff));
        assert_eq!((role(0, 12), role(2, 12)), (Role::Follower, Role::Follower));
        // Node 0 is still the recorded leader at this time, but the active fault may have isolated it.
        assert_eq!(role(0, 4), Role::CutOff);
    }
}
