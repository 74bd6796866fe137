//! The options that constrain a generated plan.

use std::time::Duration;

use keyquake_cluster::NetworkKind;
use keyquake_operator::ScheduleFilter;

use super::aim::Aim;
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
    /// Whether the load is [light](super::light), unless `rate` is given.
    pub is_light: bool,
    /// Concurrent clients of each workload.
    pub clients: Option<u32>,
    pub protocol: Option<String>,
    /// The nodes that clients connect to.
    pub target: Option<String>,
    /// Whether the register workload must use compare-and-set.
    pub cas: bool,
    /// What the trial should cause, most important first. Its kind skips those that don't fit.
    pub aims: Vec<Aim>,
    /// Rules out steps and faults of a generated rollout.
    pub filter: Option<ScheduleFilter>,
}

/// The host capabilities that determine which faults can be injected.
#[derive(Clone, Copy)]
pub struct HostCapabilities<'a> {
    /// The network that runs use. `None` allows all faults.
    pub network: Option<&'a NetworkKind>,
    /// Whether the nodes can have disks that support power losses and file triggers.
    pub power: bool,
}

impl PlanOptions {
    pub(super) fn seed_or_random(&self) -> u64 {
        self.seed.unwrap_or_else(|| rand::random::<u32>().into())
    }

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
            is_light: false,
            clients: None,
            protocol: None,
            target: None,
            cas: false,
            aims: Vec::new(),
            filter: None,
        }
    }
}
