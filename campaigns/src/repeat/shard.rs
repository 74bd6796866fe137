//! The status and results that each shard of a replay uploads to the shared results location.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_trials::Shard;
use serde::{Deserialize, Serialize};

use super::rate::Tally;
use crate::share::kind::JobKind;
use crate::share::session::ShardWork;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplayWork {
    pub outline: ReplayOutline,
    /// The run, finding or plan to replay, as the user specified it on this host.
    pub subject: String,
    /// The number of trials that were running when the finding originally occurred, including the one that found it.
    #[serde(rename = "subject_side_by_side")]
    pub subject_parallel: u32,
    /// The number of concurrent trials on this host.
    #[serde(rename = "side_by_side")]
    pub parallel: u32,
    /// Whether the plan and binaries are the same as in the original run.
    pub is_unchanged: bool,
    /// The nodes' binaries, as release and digest.
    pub builds: BTreeSet<String>,
    /// The result of each trial, by run ID.
    pub done: BTreeMap<String, Tally>,
}

/// The definition of the entire replay, which all shards must agree on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReplayOutline {
    /// The plan as TOML. Its `[must]` table names the finding.
    pub plan: String,
    /// The total number of trials over all shards.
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
    /// Adds the trial results and builds that another process of the same replay has uploaded.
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

/// Returns the number of trials for a shard. If they do not divide evenly, the first shards run one more.
pub fn times_of(shard: Shard, times: u32) -> u32 {
    let (each, more) = (times / shard.total(), times % shard.total());
    each + u32::from(shard.number() <= more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_trials_evenly_across_shards() {
        let split = |times: u32, total: u32| -> Vec<u32> {
            let shards = (1..=total).map(|number| Shard::new(number, total).unwrap());
            shards.map(|shard| times_of(shard, times)).collect()
        };
        assert_eq!(split(200, 8), [25; 8]);
        assert_eq!(split(20, 3), [7, 7, 6]);
        assert_eq!(split(2, 4), [1, 1, 0, 0]);
    }
}
