//! Estimates how long nodes may take to reconnect after an outage.
//!
//! A node that can't reach a peer backs off between attempts, so its next attempt may come long after the peer is
//! back. The backoff is at most as long as the outage so far, and never exceeds the store's limit.

use std::collections::BTreeMap;

/// A period in which faults made a node unreachable.
struct Disconnection {
    from_ns: u64,
    until_ns: u64,
}

/// The last outage of each node. Times are in nanoseconds since the start of the run.
#[derive(Default)]
pub struct ReconnectBackoff {
    by_node: BTreeMap<u16, Disconnection>,
    max_backoff_ns: u64,
}

impl ReconnectBackoff {
    /// Creates an empty record. `max_backoff_ns` is the store's maximum reconnect backoff.
    pub fn new(max_backoff_ns: u64) -> ReconnectBackoff {
        ReconnectBackoff {
            max_backoff_ns,
            ..ReconnectBackoff::default()
        }
    }

    /// Records the start of a fault on these nodes. If their peers might not have reconnected since the previous fault,
    /// the two faults are treated as one outage.
    pub fn start_fault(&mut self, nodes: &[u16], now_ns: u64) {
        for &node in nodes {
            let known = self
                .by_node
                .get(&node)
                .filter(|outage| now_ns <= outage.reconnected_ns(self.max_backoff_ns));
            let outage = Disconnection {
                from_ns: known.map_or(now_ns, |outage| outage.from_ns),
                until_ns: now_ns,
            };
            self.by_node.insert(node, outage);
        }
    }

    /// Records that a fault on these nodes has lasted until `now_ns`.
    pub fn extend(&mut self, nodes: &[u16], now_ns: u64) {
        for node in nodes {
            if let Some(outage) = self.by_node.get_mut(node) {
                outage.until_ns = now_ns;
            }
        }
    }

    /// Returns the time by which all nodes have retried their connections, or 0 if there was no outage.
    pub fn reconnected_ns(&self) -> u64 {
        let all = self
            .by_node
            .values()
            .map(|outage| outage.reconnected_ns(self.max_backoff_ns));
        all.max().unwrap_or_default()
    }
}

impl Disconnection {
    fn reconnected_ns(&self, max_backoff_ns: u64) -> u64 {
        let lasted_ns = self.until_ns - self.from_ns;
        self.until_ns.saturating_add(lasted_ns.min(max_backoff_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_with_the_outage_and_spans_short_breaks() {
        let mut backoff = ReconnectBackoff::new(100);
        assert_eq!(backoff.reconnected_ns(), 0);
        backoff.start_fault(&[1, 2], 10);
        backoff.extend(&[1, 2], 30);
        assert_eq!(backoff.reconnected_ns(), 50);
        // Node 1 fails again before the deadline for its peers to reconnect. Node 2 fails again after that deadline.
        backoff.start_fault(&[1], 45);
        backoff.extend(&[1], 60);
        assert_eq!(backoff.reconnected_ns(), 110);
        backoff.start_fault(&[2], 60);
        backoff.extend(&[2], 65);
        assert_eq!(backoff.reconnected_ns(), 110);
        backoff.extend(&[1], 500);
        assert_eq!(backoff.reconnected_ns(), 600, "the backoff is capped");
        let mut immediate = ReconnectBackoff::new(0);
        immediate.start_fault(&[1], 10);
        immediate.extend(&[1], 30);
        assert_eq!(immediate.reconnected_ns(), 30);
    }
}
