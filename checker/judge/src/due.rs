//! The periods of a run in which the store must be available.

use crate::fault_free::FaultFreePeriod;
use crate::halted::HaltedTimes;
use crate::majority::MajorityTime;

#[derive(Clone, Copy)]
pub(crate) struct DueTimes<'a> {
    /// The fault-free periods, in which every node must serve requests.
    pub fault_free: &'a [FaultFreePeriod],
    /// The periods in which a fault is active, but a majority of the nodes is healthy and must serve requests.
    pub majorities: &'a [MajorityTime],
    /// The periods in which individual nodes are allowed to be down.
    pub halted: &'a HaltedTimes,
}

/// The availability requirement at one point in time. It specifies which nodes must be available, and since when.
#[derive(Clone, Copy)]
pub(crate) struct DueTime<'a> {
    pub since_ns: u64,
    /// The time by which all nodes have retried their connections to each other.
    pub connected_ns: u64,
    /// The healthy nodes that form a majority during the active fault, or `None` if no fault is active.
    majority: Option<&'a MajorityTime>,
    now_ns: u64,
    halted: &'a HaltedTimes,
}

impl DueTime<'_> {
    /// Returns whether this node must be available to clients.
    pub fn is_due_at(&self, node: u16) -> bool {
        let may_serve = self
            .majority
            .is_none_or(|majority| majority.members.contains_key(&node));
        may_serve && !self.halted.contain(node, self.now_ns)
    }
}

/// Finds the period that contains a timestamp. Timestamps must be passed in ascending order.
pub(crate) struct DueCursor<'a> {
    left: DueTimes<'a>,
}

impl<'a> DueTimes<'a> {
    pub fn cursor(self) -> DueCursor<'a> {
        DueCursor { left: self }
    }
}

impl<'a> DueCursor<'a> {
    pub fn at(&mut self, now_ns: u64) -> Option<DueTime<'a>> {
        let is_over =
            |period: &FaultFreePeriod| period.until_ns.is_some_and(|until| until < now_ns);
        while let [first, left @ ..] = self.left.fault_free
            && is_over(first)
        {
            self.left.fault_free = left;
        }
        while let [first, left @ ..] = self.left.majorities
            && first.until_ns < now_ns
        {
            self.left.majorities = left;
        }
        let period = self.left.fault_free.first().map(|period| DueTime {
            since_ns: period.since_ns,
            connected_ns: period.since_ns.saturating_add(period.recovers_within_ns(0)),
            majority: None,
            now_ns,
            halted: self.left.halted,
        });
        let majority = self.left.majorities.first().map(|majority| DueTime {
            since_ns: majority.since_ns,
            connected_ns: majority.members.values().copied().max().unwrap_or_default(),
            majority: Some(majority),
            now_ns,
            halted: self.left.halted,
        });
        let mut both = [period, majority].into_iter().flatten();
        both.find(|due| due.since_ns <= now_ns)
    }
}
