//! Limits the number of slow [inserts](super::inserts) that a lagging node has to apply.
//!
//! A node serves nothing until it has applied the entries that it missed. Slow inserts can keep a core busy, so without
//! a limit, catching up would take as long as the fault did, and a correct store would miss its recovery bound.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The number of slow inserts that a node may miss. Applying them takes about 0.2 s of CPU time.
const SLOW_INSERTS_MAX: u32 = 250;
/// A node that receives no request for this long, such as a former leader, cannot show that it has caught up, and is
/// ignored.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// A node that has received a request since its last successful one.
struct Lagging {
    slow_inserts: u32,
    last_request: Instant,
}

/// Tracks linearizable requests, because only a node that has caught up can serve them.
#[derive(Default)]
pub(super) struct Backlog {
    by_node: BTreeMap<u16, Lagging>,
}

impl Backlog {
    pub fn record_request(&mut self, node: u16, now: Instant) {
        let new = Lagging {
            slow_inserts: 0,
            last_request: now,
        };
        self.by_node.entry(node).or_insert(new).last_request = now;
    }

    pub fn record_success(&mut self, node: u16) {
        self.by_node.remove(&node);
    }

    /// Counts a slow insert and returns true, unless a node has reached the limit.
    pub fn admit_slow_insert(&mut self, now: Instant) -> bool {
        let nodes = &mut self.by_node;
        nodes.retain(|_, node| now < node.last_request + IDLE_MAX);
        let has_room = nodes
            .values()
            .all(|node| node.slow_inserts < SLOW_INSERTS_MAX);
        if has_room {
            nodes.values_mut().for_each(|node| node.slow_inserts += 1);
        }
        has_room
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 1,000 inserts through node 0, and returns how many were slow.
    fn slow_inserts(backlog: &mut Backlog, now: Instant) -> u32 {
        let insert = |_| {
            backlog.record_request(0, now);
            let is_slow = backlog.admit_slow_insert(now);
            backlog.record_success(0);
            u32::from(is_slow)
        };
        (0..1_000).map(insert).sum()
    }

    #[test]
    fn slow_inserts_pause_until_every_node_has_caught_up() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        assert_eq!(slow_inserts(&mut backlog, now), 1_000);
        backlog.record_request(1, now);
        backlog.record_request(2, now);
        assert_eq!(slow_inserts(&mut backlog, now), SLOW_INSERTS_MAX);
        backlog.record_success(1);
        assert_eq!(slow_inserts(&mut backlog, now), 0);
        backlog.record_success(2);
        assert_eq!(slow_inserts(&mut backlog, now), 1_000);
    }

    #[test]
    fn a_node_counts_as_long_as_it_receives_requests() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        backlog.record_request(1, start);
        assert_eq!(slow_inserts(&mut backlog, start), SLOW_INSERTS_MAX);
        backlog.record_request(1, start + IDLE_MAX / 2);
        assert_eq!(slow_inserts(&mut backlog, start + IDLE_MAX), 0);
        assert_eq!(slow_inserts(&mut backlog, start + 2 * IDLE_MAX), 1_000);
    }
}
