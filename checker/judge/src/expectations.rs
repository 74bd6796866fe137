//! What the checks need besides the recorded run: thresholds, the plan, and what the store promises.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use elle_rs::history::{Key, Value};

/// The thresholds for checking a run, and what is known about its plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectations {
    pub promises: Promises,
    /// The minimum number of successful operations for a conclusive verdict on a workload. Successful reads and
    /// successful writes must each amount to at least a tenth of this number.
    pub min_ok_per_workload: u64,
    /// The minimum number of operations that must start while another operation on the same key is in flight. Without
    /// contention, the order of the operations is not tested.
    pub min_contended_per_workload: u64,
    /// The workloads that are sequential by design. They need no contention, and only a quarter of the operations.
    pub sequential_workloads: Vec<&'static str>,
    /// The number of faults in the plan, or `None` if the history has no plan.
    pub planned_faults: Option<u32>,
    /// A message that lists the faults that the user requested but the plan does not inject, if there are any.
    pub untried: Option<String>,
    /// Whether some workloads record their operations in separate history files ([`crate::check_objects`]).
    pub has_objects: bool,
    /// When the last workload starts, in nanoseconds from the start of the main phase.
    pub last_workload_start_ns: u64,
    /// The periods in which clients sent less than the planned load, because the store could not keep up.
    pub reduced_load_ns: Vec<Range<u64>>,
    /// The number of planned operations that the clients skipped in those periods.
    pub skipped_operations: u64,
    /// Whether the planned load rises throughout the run.
    pub has_rising_load: bool,
    pub terminating_faults: TerminatingFaults,
    /// The effect of each fault on the cluster, by fault name. Faults and steps that are not listed have an unknown
    /// effect.
    pub fault_effects: Vec<(&'static str, FaultEffect)>,
    /// The positions in the plan of the faults that drop some packets between nodes.
    pub lossy_faults: BTreeSet<u32>,
    /// The planned duration of each fault, by its position in the plan.
    pub fault_durations_ns: Vec<u64>,
    /// The periods in which nodes had wrong clocks, with the offsets.
    pub wrong_clocks: Vec<WrongClock>,
    /// The nodes with damaged files, each with the time after which it is no longer required to serve. Any responses
    /// from such a node are still checked.
    pub damaged_nodes: BTreeMap<u16, u64>,
    /// The initial number of members, or `None` if the history has no plan. Availability during faults is checked only
    /// if this number is known.
    pub members: Option<u16>,
    /// The membership change that each step makes if it is accepted, by the step's position in the plan.
    pub member_changes: BTreeMap<u32, MemberChange>,
    pub key_groups: KeyGroups,
    /// The values that are large enough to delay other requests.
    pub largest_values: Vec<Range<Value>>,
    /// When the encryption key changed. `None` unless the store encrypts in its own format.
    pub key_rotations_ns: Option<Vec<u64>>,
}

/// The bounds and guarantees of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promises {
    /// The longest tolerated outage, in nanoseconds.
    pub recovery_bound_ns: u64,
    /// The store's maximum reconnect backoff, in nanoseconds. The recovery bound is extended by the estimated backoff,
    /// which is the shorter of this limit and the time for which the peer was unreachable.
    pub max_backoff_ns: u64,
    /// How long a node may be unable to take part in a failover after it was paused, slowed, or given a wrong clock.
    pub stall_recovery_ns: u64,
    /// Whether followers reject writes by design.
    pub changes_at_leader_only: bool,
    /// Whether a former leader may serve stale reads until it learns of the new leader.
    pub former_leaders_answer: bool,
    /// Whether the recorded leaders come from the store. Otherwise, they are a guess.
    pub reports_leader: bool,
    /// The stream that holds the registers, if each stream has its own leader. Only its leaders are recorded.
    pub register_stream: Option<&'static str>,
    /// Whether followers may serve stale reads at any time.
    pub has_stale_followers: bool,
    /// Whether the store follows the rules of the encryption rollout. In other stores, the outcome `halts` only means
    /// that a running node did not become ready.
    pub has_rollout: bool,
}

impl Default for Promises {
    fn default() -> Self {
        Promises {
            recovery_bound_ns: 10_000_000_000,
            max_backoff_ns: 0,
            stall_recovery_ns: 0,
            changes_at_leader_only: false,
            former_leaders_answer: false,
            reports_leader: true,
            register_stream: None,
            has_stale_followers: false,
            has_rollout: true,
        }
    }
}

/// The Raft group of each key, indexed by the key modulo the vector's length. Empty if the cluster has a single group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyGroups(pub Vec<u16>);

impl KeyGroups {
    pub(crate) fn of(&self, key: Key) -> u16 {
        key.checked_rem(self.0.len() as Key)
            .map_or(0, |slot| self.0[slot as usize])
    }

    /// Returns the groups that own keys, or `None` if there are fewer than two.
    pub(crate) fn several(&self) -> Option<Vec<u16>> {
        let mut groups = self.0.clone();
        groups.sort_unstable();
        groups.dedup();
        Some(groups).filter(|groups| groups.len() > 1)
    }
}

/// A period in which a fault skewed the clocks of nodes, with the largest offsets in that period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongClock {
    /// The start of the period, in nanoseconds since the start of the run.
    pub from_ns: u64,
    pub until_ns: u64,
    pub ahead_ns: u64,
    pub behind_ns: u64,
}

/// The effect of an active fault on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEffect {
    /// The affected nodes are unreachable from the other nodes, which elect a leader among themselves.
    DisablesNodes,
    /// The affected nodes are slow, return errors or are only intermittently reachable. One of them may still be the
    /// leader.
    DegradesNodes,
    /// The fault cuts network links. The recorded details of the fault list them.
    CutsLinks,
    /// The affected nodes have skewed clocks, but otherwise run normally.
    SkewsClocks,
    /// An operator step, which must not interrupt the cluster's service.
    Step,
    /// A maintenance task, which may block the nodes that it runs on.
    Task,
}

/// The effect of a step on a node's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChange {
    pub node: u16,
    /// Whether the node is a voter afterwards.
    pub votes: bool,
}

/// The names of the faults that terminate nodes. After such a fault is healed, the affected nodes must serve requests
/// again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TerminatingFaults {
    /// The faults that always terminate their nodes.
    pub always: Vec<&'static str>,
    pub sometimes: Vec<&'static str>,
}

impl TerminatingFaults {
    /// Returns whether a fault of this kind may terminate its nodes.
    pub(crate) fn may_terminate(&self, kind: &str) -> bool {
        self.always.contains(&kind) || self.sometimes.contains(&kind)
    }
}

impl Expectations {
    /// Returns the effect of a kind of fault. Later entries override earlier ones.
    pub(crate) fn effect_of(&self, kind: &str) -> Option<FaultEffect> {
        let entry = self.fault_effects.iter().rfind(|(name, _)| *name == kind);
        entry.map(|(_, effect)| *effect)
    }

    /// Returns how many operations of a workload must succeed in total, and how many of its reads and of its writes.
    pub fn min_operations(&self, workload: &str) -> (u64, u64) {
        // A single client has no interleavings to sample, and its throughput is limited by the store's latency.
        let divisor = if self.sequential_workloads.contains(&workload) {
            4
        } else {
            1
        };
        let total = self.min_ok_per_workload.div_ceil(divisor);
        (total, total.div_ceil(10))
    }

    /// Returns default thresholds, which suit runs of 30 seconds or more.
    pub fn new(terminating_faults: TerminatingFaults) -> Self {
        Expectations {
            promises: Promises::default(),
            min_ok_per_workload: 100,
            min_contended_per_workload: 1,
            sequential_workloads: Vec::new(),
            planned_faults: None,
            untried: None,
            has_objects: false,
            last_workload_start_ns: 0,
            reduced_load_ns: Vec::new(),
            skipped_operations: 0,
            has_rising_load: false,
            terminating_faults,
            fault_effects: Vec::new(),
            lossy_faults: BTreeSet::new(),
            fault_durations_ns: Vec::new(),
            wrong_clocks: Vec::new(),
            damaged_nodes: BTreeMap::new(),
            members: None,
            member_changes: BTreeMap::new(),
            key_groups: KeyGroups::default(),
            largest_values: Vec::new(),
            key_rotations_ns: None,
        }
    }
}
