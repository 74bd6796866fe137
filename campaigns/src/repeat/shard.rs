//! What a shard of a replay leaves in a share.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_trials::Shard;
use serde::{Deserialize, Serialize};

use super::rate::Tally;
use crate::share::kind::JobKind;
use crate::share::session::ShardWork;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplayWork {
    pub outline: ReplayOutline,
    /// The run, finding or plan, as this machine knows it.
    pub subject: String,
    /// The number of trials that ran at the same time as the one that shows the finding, itself included.
    pub subject_side_by_side: u32,
    /// Trials at the same time on this machine.
    pub side_by_side: u32,
    /// Whether plan and programs are those of the finding's run.
    pub is_unchanged: bool,
    /// The programs of the nodes, by release and digest.
    pub builds: BTreeSet<String>,
    /// Each trial by the id of its run.
    pub done: BTreeMap<String, Tally>,
}

/// The whole replay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplayOutline {
    /// The plan, which names the finding in `[must]`.
    pub plan: String,
    /// Trials of all shards.
    pub times: u32,
}

impl ShardWork for ReplayWork {
    const KIND: JobKind = JobKind::Replay;

    fn outline(&self) -> &impl Serialize {
        &self.outline
    }

    fn runs(&self) -> impl Iterator<Item = &str> {
        self.done.keys().map(String::as_str)
    }
}

impl ReplayWork {
    /// Takes over the trials of another session.
    pub fn take_over(&mut self, other: &ReplayWork) {
        self.builds.extend(other.builds.iter().cloned());
        let done = other.done.iter().map(|(run, tally)| (run.clone(), *tally));
        self.done.extend(done);
    }

    pub fn tally(&self) -> Tally {
        let mut all = Tally::default();
        self.done.values().for_each(|tally| all += *tally);
        all
    }
}

/// The trials that are left to a shard. The first ones have one more, if they can't all have the same.
pub fn times_of(shard: Shard, times: u32) -> u32 {
    let (each, more) = (times / shard.total(), times % shard.total());
    each + u32::from(shard.number() <= more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shards_together_make_all_trials() {
        let split = |times: u32, total: u32| -> Vec<u32> {
            let shards = (1..=total).map(|number| Shard::new(number, total).unwrap());
            shards.map(|shard| times_of(shard, times)).collect()
        };
        assert_eq!(split(200, 8), [25; 8]);
        assert_eq!(split(20, 3), [7, 7, 6]);
        assert_eq!(split(2, 4), [1, 1, 0, 0]);
    }
}
