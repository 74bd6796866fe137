//! The periods in which individual nodes are expected to be down, because an operator step halted them, they refused to
//! start, or a fault damaged their files.

use std::collections::BTreeMap;
use std::ops::Range;

use keyquake_record::Timeline;
use keyquake_rollout::Outcome;

#[derive(Default)]
pub(crate) struct HaltedTimes {
    /// The downtime periods of each node. A period may be open-ended.
    by_node: BTreeMap<u16, Vec<Range<u64>>>,
}

impl HaltedTimes {
    pub fn of(timeline: &Timeline, damaged_nodes: &BTreeMap<u16, u64>) -> HaltedTimes {
        let mut times = HaltedTimes::default();
        for outcome in &timeline.outcomes {
            let (Some(node), time_ns) = (outcome.event.node, outcome.event.time_ns) else {
                continue;
            };
            let of_node = times.by_node.entry(node).or_default();
            let last = of_node.last_mut().filter(|last| last.end == u64::MAX);
            match last {
                None if outcome.is_halt_or_rejection() && !outcome.is_violation() => {
                    of_node.push(time_ns..u64::MAX);
                }
                Some(last) if outcome.observed == Some(Outcome::Serves) => last.end = time_ns,
                _ => {}
            }
        }
        for (&node, &since_ns) in damaged_nodes {
            let of_node = times.by_node.entry(node).or_default();
            of_node.push(since_ns..u64::MAX);
        }
        times
    }

    /// Returns whether a node is expected to be down at this time.
    pub fn contain(&self, node: u16, time_ns: u64) -> bool {
        let of_node = self.by_node.get(&node);
        of_node.is_some_and(|times| times.iter().any(|time| time.contains(&time_ns)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_damaged_node_is_exempt_and_only_after_the_damage() {
        let times = HaltedTimes::of(&Timeline::default(), &BTreeMap::from([(1, 50)]));
        assert!(times.contain(1, 50) && times.contain(1, 5_000));
        assert!(!times.contain(1, 49) && !times.contain(0, 50));
    }
}
