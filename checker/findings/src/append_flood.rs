//! Recognizes an outage during which a Raft leader overflowed its send buffer with appends.
//!
//! After dropping an append, a leader sends the follower another one only when the follower responds. An unreachable
//! follower therefore causes few drops, and many drops mean that the leader floods a reachable one.
//!
//! Only the JSON log of etcd's transport is recognized, and only a flood that fills the buffer. The log names the
//! follower by its member ID, which is not compared with the node of the outage.

use keyquake_judge::Violation;
use keyquake_record::node_position;

use crate::process_logs::ProcessLog;

/// The mechanism of such an outage. It is part of finding IDs.
pub const APPEND_FLOOD: &str = "append flood";
/// A degraded link causes fewer than ten drops, and a flood about a hundred per second.
const DROPS_MIN: usize = 100;

/// Returns whether another node dropped many appends during the outage of a node.
pub fn is_flooded(violation: &Violation, logs: &[ProcessLog]) -> bool {
    let node = violation.location.node.as_deref().and_then(node_position);
    let end_ns = violation.outage.and_then(|outage| outage.end_ns);
    let (Some(node), Some(start_ns), Some(end_ns)) = (node, violation.time_ns, end_ns) else {
        return false;
    };
    // The log's clock is ahead of the run's by the cluster's startup time, so the last drops may not count.
    let is_during = |time_ns: &&u64| (start_ns..end_ns).contains(time_ns);
    logs.iter().any(|log| {
        log.node != node && log.dropped_appends_ns.iter().filter(is_during).count() >= DROPS_MIN
    })
}
