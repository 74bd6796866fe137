//! What the store owed its clients at each point of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use keyquake_record::UNSUPPORTED_CLASS;

use super::errors::class;
use super::times::Times;

/// Nodes, each with the time at which its recovery bound starts. This is the last disruption of the leader, the
/// majority or the node itself, plus the reconnect backoff.
pub(super) type Members = BTreeMap<u16, u64>;

pub(crate) struct Requirements {
    /// Consecutive periods that cover all time from 0 on.
    pub(super) periods: Vec<Period>,
    /// The times at which the store's processes were starved of CPU.
    pub starved: Times,
    pub bound_ns: u64,
    /// Whether the store may lack commands of its protocol. keyquake knows which ones elastickv has.
    pub has_optional_commands: bool,
    /// The requirements of the other workloads, if the recorded leaders are only those of the registers.
    pub(super) of_others: Option<Box<Requirements>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Period {
    pub time: Range<u64>,
    pub demand: Demand,
    pub activity: Activity,
    /// The number of nodes that form a majority.
    pub quorum: usize,
    /// Whether the period is fault-free, and the faults before it affected a majority of the nodes.
    pub follows_majority_fault: bool,
    /// The nodes that depend on a wrong clock, either their own or the leader's.
    pub wrong_clocks: BTreeSet<u16>,
}

/// The nodes that must serve requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Demand {
    EachOf(Members),
    AnyOf(Members),
    /// No majority is known to be healthy, or the plan causes an outage by design.
    #[default]
    Exempt,
}

/// What the nemesis is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    #[default]
    Idle,
    Step,
    /// A fault is active, and possibly a step as well.
    Fault,
}

impl Period {
    pub fn members(&self) -> Option<&Members> {
        match &self.demand {
            Demand::EachOf(members) | Demand::AnyOf(members) => Some(members),
            Demand::Exempt => None,
        }
    }

    /// Returns when the recovery bound starts for a node, or for the cluster if `node` is `None`. Returns `None` if it
    /// does not have to serve.
    pub fn bound_start_ns(&self, node: Option<u16>) -> Option<u64> {
        let mut starts = Vec::from_iter(self.members()?.values().copied());
        starts.sort_unstable();
        let quorum_ns = *starts.get(self.quorum - 1)?;
        match (node, &self.demand) {
            (None, _) => Some(quorum_ns),
            (Some(node), Demand::EachOf(members)) => Some(quorum_ns.max(*members.get(&node)?)),
            (Some(_), _) => None,
        }
    }

    /// Returns whether a workload's request to this node says anything about availability. Unlike the probe, workloads
    /// use signatures, locks and TTLs, which a correct store may reject while a clock is wrong.
    pub fn counts_requests_to(&self, node: Option<u16>) -> bool {
        let Some(members) = self.members() else {
            return false;
        };
        match node {
            Some(node) => members.contains_key(&node) && !self.wrong_clocks.contains(&node),
            None => self.activity == Activity::Idle,
        }
    }
}

impl Requirements {
    /// Returns whether an error only reports that an optional command is missing.
    pub fn is_optional(&self, error: Option<&str>) -> bool {
        self.has_optional_commands && error.and_then(class) == Some(UNSUPPORTED_CLASS)
    }

    /// Returns the requirements that apply to requests on registers, or to all other requests.
    pub(super) fn of(&self, is_register: bool) -> &Requirements {
        match &self.of_others {
            Some(of_others) if !is_register => of_others,
            _ => self,
        }
    }

    /// Returns the period that contains a timestamp.
    pub(super) fn at(&self, time_ns: u64) -> &Period {
        &self.periods[self
            .periods
            .partition_point(|period| period.time.start <= time_ns)
            - 1]
    }

    /// Returns the times at which the store must serve, and no fault or step is active.
    pub fn fault_free(&self) -> Times {
        self.times(|period| period.activity == Activity::Idle && period.members().is_some())
    }

    /// Returns the times that count toward the recovery bound of a node, or of the cluster if `node` is `None`.
    pub fn counted(&self, node: Option<u16>) -> Times {
        let counted = |period: &Period| {
            Some(period.bound_start_ns(node)?.max(period.time.start)..period.time.end)
        };
        self.periods.iter().filter_map(counted).collect()
    }

    pub(super) fn times(&self, is_wanted: impl Fn(&Period) -> bool) -> Times {
        let wanted = self.periods.iter().filter(|period| is_wanted(period));
        wanted.map(|period| period.time.clone()).collect()
    }
}
