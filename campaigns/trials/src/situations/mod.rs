//! Situations: the events that a campaign tries to cause. They are counted from the evidence of a run, because a
//! planned event often does not happen.
//!
//! - A rotation counts only over encrypted data.
//! - A write in flight was sent to the old leader, and had no response when that node was cut off or replaced.
//! - A read on a deposed leader was sent while that node was still paused or partitioned, whatever its outcome.
//! - Concurrent transactions each write several keys, and share one of them. They count once per trial.
//! - Leaders are polled, so leadership transfers rarely count as leader changes with a write in flight. With several
//!   Raft groups, only the first group's leader is known.
//! - A request that times out while it connects to a paused node counts as sent. A watcher's lag is measured at the
//!   client.
//! - Only `power-loss` counts as tearing a record, and `file-damage` does not.
//!
//! Trials that aim at a snapshot or compaction use a store file's `[snapshot-every]` and its variant
//! `frequent-snapshots`, if it has them.

mod clients;
mod cluster;
mod need;
mod situation;
mod table;
mod tally;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::RunDir;

pub use self::need::Need;
use self::situation::Counter;
pub use self::situation::Situation;
pub use self::table::SITUATIONS;
pub use self::tally::SituationCount;

/// Returns the situations that occurred in a run, by ID.
pub(crate) fn count(
    dir: &RunDir,
    plan: &Plan,
    run: &RecordedRun,
) -> BTreeMap<String, SituationCount> {
    let cluster = cluster::ClusterEvents::read(dir, plan, run);
    let clients = clients::ClientEvents::read(dir, plan, run);
    let tallies = SITUATIONS.iter().map(|situation| {
        let tally = match &situation.counter {
            Counter::Cluster(count) => count(&cluster),
            Counter::Clients(count) => count(&clients),
        };
        (situation.id.clone(), tally)
    });
    tallies
        .filter(|(_, tally)| *tally != SituationCount::default())
        .collect()
}
