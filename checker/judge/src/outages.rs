//! How long nodes may take to connect to each other again after an outage.
//!
//! A node that can't reach another waits longer from try to try, so that it may try again only long after the other is
//! back. It waits no longer than it has tried for, up to a limit of the store.

use std::collections::BTreeMap;

/// A time in which faults kept a node from others.
struct NodeOutage {
    from_ns: u64,
    until_ns: u64,
}

/// The last outage of each node. Times are nanoseconds since the run began.
#[derive(Default)]
pub struct NodeOutages {
    by_node: BTreeMap<u16, NodeOutage>,
    max_backoff_ns: u64,
}

impl NodeOutages {
    /// No outage yet. `max_backoff_ns` is the longest that a node of the store waits before it tries to connect again.
    pub fn new(max_backoff_ns: u64) -> NodeOutages {
        NodeOutages {
            max_backoff_ns,
            ..NodeOutages::default()
        }
    }

    /// Notes that a fault on these nodes begins. If the others may not have connected since the fault before it, both are
    /// one outage to them.
    pub fn begin(&mut self, nodes: &[u16], now_ns: u64) {
        for &node in nodes {
            let known = self.by_node.get(&node);
            let known = known.filter(|outage| now_ns <= outage.reconnected_ns(self.max_backoff_ns));
            let outage = NodeOutage {
                from_ns: known.map_or(now_ns, |outage| outage.from_ns),
                until_ns: now_ns,
            };
            self.by_node.insert(node, outage);
        }
    }

    /// Notes that a fault on these nodes went on until now.
    pub fn extend(&mut self, nodes: &[u16], now_ns: u64) {
        for node in nodes {
            if let Some(outage) = self.by_node.get_mut(node) {
                outage.until_ns = now_ns;
            }
        }
    }

    /// When all nodes have tried again to connect to each other; 0 if there was no outage.
    pub fn reconnected_ns(&self) -> u64 {
        let all = self.by_node.values();
        let all = all.map(|outage| outage.reconnected_ns(self.max_backoff_ns));
        all.max().unwrap_or_default()
    }
}

impl NodeOutage {
    fn reconnected_ns(&self, max_backoff_ns: u64) -> u64 {
        let lasted_ns = self.until_ns - self.from_ns;
        self.until_ns.saturating_add(lasted_ns.min(max_backoff_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_wait_as_long_as_the_outage_was_and_short_breaks_do_not_end_it() {
        let mut outages = NodeOutages::new(100);
        assert_eq!(outages.reconnected_ns(), 0);
        outages.begin(&[1, 2], 10);
        outages.extend(&[1, 2], 30);
        assert_eq!(outages.reconnected_ns(), 50);
        // Node 1 fails again before the others must have connected to it, node 2 after that.
        outages.begin(&[1], 45);
        outages.extend(&[1], 60);
        assert_eq!(outages.reconnected_ns(), 110);
        outages.begin(&[2], 60);
        outages.extend(&[2], 65);
        assert_eq!(outages.reconnected_ns(), 110);
        outages.extend(&[1], 500);
        assert_eq!(outages.reconnected_ns(), 600, "the limit");
        let mut at_once = NodeOutages::new(0);
        at_once.begin(&[1], 10);
        at_once.extend(&[1], 30);
        assert_eq!(at_once.reconnected_ns(), 30);
    }
}
