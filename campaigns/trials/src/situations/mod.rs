//! Situations: the events that a campaign tries to cause. They are counted from the evidence of a run, because a
//! planned event often does not happen.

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
