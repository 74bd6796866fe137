//! Estimates how long nodes may take to reconnect after an outage.
//!
//! A node that can't reach a peer backs off between attempts, so its next attempt may come long after the peer is
//! back. The backoff is at most as long as the outage so far, and never exceeds the store's limit.
//!
//! TCP backs off in the same way on a lossy link, whatever the store's limit is. Some packets still arrive, so the
//! store keeps the connection, which may then stay silent after the link has recovered.

use std::collections::BTreeMap;

use elle_rs::history::FaultStep;

/// A store is expected to replace a connection on which TCP waits longer than this to retransmit.
const MAX_TCP_BACKOFF_NS: u64 = 10_000_000_000;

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
    /// The last period with lossy links.
    lossy: Option<Disconnection>,
}

impl ReconnectBackoff {
    /// Creates an empty record. `max_backoff_ns` is the store's maximum reconnect backoff.
    pub fn new(max_backoff_ns: u64) -> ReconnectBackoff {
        ReconnectBackoff {
            max_backoff_ns,
            ..ReconnectBackoff::default()
        }
    }

    /// Records an event of a fault on these nodes. `is_lossy` is true if the fault drops some of their packets.
    pub fn record(&mut self, step: FaultStep, nodes: &[u16], is_lossy: bool, now_ns: u64) {
        match step {
            FaultStep::Armed => self.start_fault(nodes, now_ns),
            _ => self.extend(nodes, now_ns),
        }
        if is_lossy {
            let continued = self.lossy.take().filter(|lossy| {
                step != FaultStep::Armed || now_ns <= lossy.reconnected_ns(MAX_TCP_BACKOFF_NS)
            });
            self.lossy = Some(Disconnection {
                from_ns: continued.map_or(now_ns, |lossy| lossy.from_ns),
                until_ns: now_ns,
            });
        }
    }

    /// Records the start of a fault on these nodes. If their peers might not have reconnected since the previous fault,
    /// the two faults are treated as one outage.
    pub(super) fn start_fault(&mut self, nodes: &[u16], now_ns: u64) {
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
    pub(super) fn extend(&mut self, nodes: &[u16], now_ns: u64) {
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
        let retransmitted = self
            .lossy
            .iter()
            .map(|lossy| lossy.reconnected_ns(MAX_TCP_BACKOFF_NS));
        all.chain(retransmitted).max().unwrap_or_default()
    }

    /// Returns the longest backoff that would follow if a fault on any node started now.
    pub fn with_new_fault_ns(&self, now_ns: u64) -> u64 {
        let continued = self
            .by_node
            .values()
            .filter(|outage| now_ns <= outage.reconnected_ns(self.max_backoff_ns))
            .map(|outage| {
                now_ns
                    .saturating_sub(outage.from_ns)
                    .min(self.max_backoff_ns)
            });
        continued.fold(self.reconnected_ns().saturating_sub(now_ns), u64::max)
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
        assert_eq!([45, 51].map(|ns| backoff.with_new_fault_ns(ns)), [35, 0]);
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

    #[test]
    fn tcp_backs_off_only_after_lossy_faults() {
        const SECOND: u64 = 1_000_000_000;
        let mut backoff = ReconnectBackoff::new(0);
        for (from, until, is_lossy, reconnected) in [
            (1, 7, true, 13),
            (8, 20, false, 20),
            (30, 32, true, 34),
            (33, 35, true, 40),
            (50, 80, true, 90),
        ] {
            backoff.record(FaultStep::Armed, &[1], is_lossy, from * SECOND);
            backoff.record(FaultStep::Healed, &[1], is_lossy, until * SECOND);
            assert_eq!(backoff.reconnected_ns(), reconnected * SECOND, "{from}");
        }
    }
}
