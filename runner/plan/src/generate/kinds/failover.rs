//! Trials in which one leader after another becomes unavailable, and leaves a backlog to its successor.

use keyquake_nemesis::DISK_SLOW;

use crate::generate::draft::Draft;
use crate::generate::episodes::Pattern;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::state::LoadChanges;
use crate::generate::swarm::Swarm;
use crate::generate::variety::WorkloadSet;
use crate::generate::variety::is_register_or_append;

pub static FAILOVER: TrialKind = TrialKind {
    name: "failover",
    share: |_| 1,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    faults: &[|kind| kind.isolates.is_some(), |kind| kind == &DISK_SLOW],
    other_faults: OtherFaults::Untried,
    workloads: WorkloadSet::WithSmallValues,
    schedule,
    ..TrialKind::BASE
};

fn schedule(draft: &mut Draft<'_>) {
    Swarm::with_patterns(draft, &[Pattern::Failover]).apply(draft);
    if let Some(mut load) = LoadChanges::start(draft) {
        load.concentrate(true);
        load.saturate(is_register_or_append);
    }
}
