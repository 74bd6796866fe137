//! What a run has to amount to for its verdict to mean anything, and what is known of it beside its
//! history.

use std::collections::BTreeMap;

use elle_rs::history::Key;
use keyquake_record::{Facts, FailedProcess, Leadership, ProbeLog, StarvedTime, TimeApart};

/// The bounds a run is judged by, and what is known of its faults and leaders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectations {
    /// Successful operations below which a workload says nothing. Of them a tenth have to
    /// observe, and a tenth to change something.
    pub min_ok_per_workload: u64,
    /// Operations begun while another one on their key was open, below which a workload says
    /// nothing: without contention every order is as good as another.
    pub min_contended_per_workload: u64,
    /// How long after a fault was healed, or after the run began, operations may take to succeed
    /// again, in nanoseconds.
    pub recovery_bound_ns: u64,
    /// The longest that a node waits before it tries again to connect to another, in nanoseconds. It waits no
    /// longer than the other was out of reach, and operations may take so much longer to succeed again.
    pub max_backoff_ns: u64,
    /// How long a node may take no part in a failover after it was paused, slowed, or given a wrong clock.
    pub stall_recovery_ns: u64,
    /// The results of the availability probe, if the run had one.
    pub probes: Option<ProbeLog>,
    /// When the machine had no time for the store's processes, oldest first. Nothing is asked of the store then.
    pub starved: Vec<StarvedTime>,
    /// The processes that exited with an error code, whether or not the history records that.
    pub failed_processes: Vec<FailedProcess>,
    /// When it had less time for them than they wanted, oldest first; the starved times are among them. The store may
    /// be slow then.
    pub busy: Vec<StarvedTime>,
    /// Faults of the plan; `None` for a history without its plan.
    pub planned_faults: Option<u32>,
    /// What the plan leaves untried though it was asked for, in words; `None` if nothing.
    pub untried: Option<String>,
    /// Whether there are operations in histories of their own ([`crate::judge_objects`]).
    pub has_objects: bool,
    pub ending_faults: EndingFaults,
    /// What the faults do to the cluster, by name. Of others, and of an operator's steps, it is not known.
    pub fault_effects: Vec<(&'static str, FaultEffect)>,
    /// When nodes had wrong clocks, and by how much.
    pub wrong_clocks: Vec<WrongClock>,
    /// The number of members at the beginning; `None` for a history without its plan. Service is asked for during
    /// faults only where it is known.
    pub members: Option<u16>,
    /// What steps of the plan do to the membership if they are accepted, by their position in it.
    pub member_changes: BTreeMap<u32, MemberChange>,
    /// Which node led, oldest first; empty if that was not recorded.
    pub leaders: Vec<Leadership>,
    /// When the Raft groups had different leaders, oldest first.
    pub leaders_apart: Vec<TimeApart>,
    /// The stored facts of the history's events.
    pub facts: Facts,
    /// Whether the other nodes refuse changes by design.
    pub changes_at_leader_only: bool,
    /// Whether a former leader may answer reads with older values, until it hears of the next one.
    pub former_leaders_answer: bool,
    pub key_groups: KeyGroups,
}

/// The Raft group of the keys with each remainder; empty for a cluster of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyGroups(pub Vec<u16>);

impl KeyGroups {
    pub(crate) fn of(&self, key: Key) -> u16 {
        self.0[(key % self.0.len() as Key) as usize]
    }

    /// The groups that have keys, if there are several.
    pub(crate) fn several(&self) -> Option<Vec<u16>> {
        let mut groups = self.0.clone();
        groups.sort_unstable();
        groups.dedup();
        Some(groups).filter(|groups| groups.len() > 1)
    }
}

/// A time in which a fault changed the clocks of nodes, with their greatest errors in that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrongClock {
    /// When it began, in nanoseconds since the run began.
    pub from_ns: u64,
    pub until_ns: u64,
    pub ahead_ns: u64,
    pub behind_ns: u64,
}

/// What a fault does to the cluster while it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEffect {
    /// Its nodes are gone for the others, which elect a leader among themselves.
    TakesAway,
    /// Its nodes are slow, fail or come and go, and may still lead.
    Hampers,
    /// It cuts links, which its facts list.
    CutsLinks,
    /// Its nodes have wrong clocks, and otherwise run normally.
    SkewsClocks,
    /// It is an operator step, which must not interrupt the service of the cluster.
    Step,
    /// It is a maintenance task, which may block its nodes.
    Task,
}

/// What a step does to a node's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberChange {
    pub node: u16,
    /// Whether the node has a vote afterwards.
    pub votes: bool,
}

/// The faults that end nodes, by name. Once one of them is healed, its nodes have to serve again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndingFaults {
    /// Those that always end their nodes.
    pub always: Vec<&'static str>,
    pub sometimes: Vec<&'static str>,
}

impl EndingFaults {
    /// Whether a fault of this kind may stop its nodes.
    pub(crate) fn may_end(&self, kind: &str) -> bool {
        self.always.contains(&kind) || self.sometimes.contains(&kind)
    }
}

impl Expectations {
    /// Bounds that are sane for runs of half a minute and more.
    pub fn new(ending_faults: EndingFaults) -> Self {
        Expectations {
            min_ok_per_workload: 100,
            min_contended_per_workload: 1,
            recovery_bound_ns: 10_000_000_000,
            max_backoff_ns: 0,
            stall_recovery_ns: 0,
            probes: None,
            starved: Vec::new(),
            failed_processes: Vec::new(),
            busy: Vec::new(),
            planned_faults: None,
            untried: None,
            has_objects: false,
            ending_faults,
            fault_effects: Vec::new(),
            wrong_clocks: Vec::new(),
            members: None,
            member_changes: BTreeMap::new(),
            leaders: Vec::new(),
            leaders_apart: Vec::new(),
            facts: Facts::default(),
            changes_at_leader_only: false,
            former_leaders_answer: false,
            key_groups: KeyGroups::default(),
        }
    }
}
