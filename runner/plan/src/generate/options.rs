//! The options that constrain a generated plan.

use std::time::Duration;

use keyquake_operator::ScheduleFilter;

use crate::ClusterPlan;

/// The constraints on a generated plan. The seed decides whatever is `None` or empty.
///
/// Lists contain names as the user wrote them; generation validates them.
pub struct PlanOptions {
    /// The seed; random by default.
    pub seed: Option<u64>,
    /// How long the workloads run.
    pub time: Option<Duration>,
    /// The base cluster. The generator sets its releases, spares and disks, and also its snapshot interval if that is
    /// unset.
    pub cluster: ClusterPlan,
    /// The release of all nodes (`RELEASE`), or of single nodes (`n1=RELEASE`).
    pub release: Vec<String>,
    pub workload: Vec<String>,
    /// Names of faults or of their families, `operator`, or `none`.
    pub faults: Vec<String>,
    /// The admin calls that generated operator steps must not use (`--without`).
    pub without: Vec<String>,
    /// Operations per second of each workload.
    pub rate: Option<f64>,
    /// Concurrent clients of each workload.
    pub clients: Option<u32>,
    pub protocol: Option<String>,
    /// The nodes that clients connect to.
    pub target: Option<String>,
    /// Whether the register workload must use compare-and-set.
    pub cas: bool,
    /// The kind of schedule for a trial.
    pub schedule: TrialSchedule,
    /// Rules out steps and faults of a generated rollout.
    pub filter: Option<ScheduleFilter>,
}

/// How a trial arranges its faults and steps. `Random` is used if the other options rule out the requested kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TrialSchedule {
    /// Random patterns of faults, or random operator steps.
    #[default]
    Random,
    /// Faults outlast the store's recovery bound.
    Sustained,
    /// Links are degraded in many different ways.
    Links,
    /// Nodes are restarted with flags or files that they must refuse.
    Guards,
    /// Nodes restart and keys rotate during KMS faults.
    Kms,
    /// Nodes crash and restart in quick succession.
    Crashes,
    /// Like `Crashes`, but the store first receives the largest values, undisturbed.
    LateCrashes,
    /// One leader after another becomes unavailable, under full load.
    Failover,
    /// A paused follower misses most of the trial, under full load.
    Lag,
    /// Each fault interrupts or overlaps a maintenance task.
    Tasks,
    /// Nodes crash at the disk operations of maintenance tasks and key rotations.
    CrashPoints,
    /// Nodes restart and keys rotate before the first write.
    Empty,
    /// Any one workload runs as fast as the store allows, while maintenance tasks follow each other.
    FullSpeed,
}

impl PlanOptions {
    /// Returns options that constrain only the cluster.
    pub fn new(cluster: ClusterPlan) -> PlanOptions {
        PlanOptions {
            seed: None,
            time: None,
            cluster,
            release: Vec::new(),
            workload: Vec::new(),
            faults: Vec::new(),
            without: Vec::new(),
            rate: None,
            clients: None,
            protocol: None,
            target: None,
            cas: false,
            schedule: TrialSchedule::default(),
            filter: None,
        }
    }
}
