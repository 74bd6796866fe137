//! Trials in which a follower falls far enough behind to need a snapshot.

use keyquake_nemesis::generate::last_heal;
use keyquake_nemesis::{PAUSE, PlannedFault, Target};

use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, Snapshots, TrialKind};
use crate::generate::state::LoadChanges;
use crate::generate::swarm::Swarm;
use crate::generate::variety::WorkloadSet;
use crate::generate::variety::is_register_or_append;

pub static LAG: TrialKind = TrialKind {
    name: "lag",
    share: |_| 1,
    keeps_load: true,
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        snapshots: Snapshots::Frequent,
        ..Preferences::NONE
    },
    // A restart would discard the state in memory that the snapshot has to replace.
    faults: &[|kind| kind == &PAUSE],
    other_faults: OtherFaults::Untried,
    // A snapshot has to restore every kind of data.
    workloads: WorkloadSet::All,
    schedule,
    ..TrialKind::BASE
};

/// How long the follower is paused, in milliseconds. Stores send a snapshot only after thousands of entries.
const PAUSED: u64 = 18_000;

fn schedule(draft: &mut Draft<'_>) {
    let swarm = Swarm::new(draft);
    let at = swarm.first_at;
    if draft.allowed.faults.contains(&&PAUSE)
        && draft.plan.cluster.nodes >= 3
        && at + PAUSED <= last_heal(draft.plan.time)
    {
        // After a partition of this length, TCP's backoff would keep the follower disconnected. No other fault follows,
        // because a majority that includes the follower cannot serve until it has caught up.
        draft.set_faults(vec![PlannedFault::held(
            at,
            PAUSED,
            &PAUSE,
            Target::Follower,
        )]);
    } else {
        swarm.apply(draft);
    }
    // With a short snapshot interval, the usual load is enough.
    let needs_backlog = !draft.store.has_bounded_log();
    if let Some(mut load) = LoadChanges::start(draft).filter(|_| needs_backlog) {
        load.saturate(is_register_or_append);
    }
}
