//! The status that each process of a sharded campaign uploads to the shared results location. One such process is
//! called a session. This module also aggregates the status of all sessions of a job.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::inconclusive::CampaignNotes;
use super::named::Untried;
use super::summary::ListedShard;
use crate::share::jobs::{Job, ShardState};
use crate::share::kind::JobKind;
use crate::share::results::SharedResults;
use crate::share::session::ShardWork;

pub type CampaignJob<'a> = Job<'a, CampaignWork>;
pub type CampaignResults = SharedResults<CampaignWork>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CampaignWork {
    /// The campaign file's name without its extension. When results are merged, only the latest job of each campaign
    /// file affects the verdict.
    pub campaign: String,
    /// The name of the store.
    pub system: String,
    pub command: String,
    /// The host's hardware: its CPU model, core count and memory size.
    #[serde(default)]
    pub machine: Option<String>,
    /// The number of trials that this process has uploaded.
    #[serde(default)]
    pub trials: usize,
    /// The limit on the total size of the trial data that all shards upload, in bytes.
    pub keep: u64,
    /// All faults, settings and plans in the campaign file. `notes` lists the ones that no trial covered.
    #[serde(default)]
    pub words: Untried,
    #[serde(default)]
    pub notes: CampaignNotes,
}

impl ShardWork for CampaignWork {
    const KIND: JobKind = JobKind::Campaign;
}

/// Returns all shards of a job with their current state. The caller fills in the trial counts.
pub fn shards(job: &CampaignJob<'_>, now: Timestamp) -> Vec<ListedShard> {
    let shards = job.shards().map(|(number, sessions)| ListedShard {
        number,
        state: ShardState::of(&sessions, now),
        sessions: sessions.len(),
        trials: 0,
        machine: sessions.last().and_then(|last| last.work.machine.clone()),
        seen: sessions.last().map(|last| last.seen),
    });
    shards.collect()
}

/// Merges the [`CampaignNotes`] of all processes of a job, and adds a message for each shard or trial whose results are
/// missing.
pub fn notes(
    job: &CampaignJob<'_>,
    shards: &[ListedShard],
    results: &CampaignResults,
) -> CampaignNotes {
    let work = || job.sessions.iter().map(|session| &session.work);
    let notes = || work().map(|work| &work.notes);
    // Of several results for one finding, the map keeps the last.
    let mut comparisons = Vec::from_iter(notes().flat_map(|notes| notes.comparisons.clone()));
    comparisons.sort();
    CampaignNotes {
        build: notes().filter_map(|notes| notes.build).max(),
        comparisons: comparisons.into_iter().collect(),
        missing: missing(job, shards, results),
        failures: notes().flat_map(|notes| notes.failures.clone()).collect(),
        gave_up: notes().find_map(|notes| notes.gave_up.clone()),
        waiting: notes().flat_map(|notes| notes.waiting.clone()).collect(),
        untried: Untried::of_all(work().map(|work| (&work.words, &work.notes.untried))),
        unused: job.latest().work.notes.unused.clone(),
        situations: notes().flat_map(|notes| notes.situations.clone()).collect(),
        is_partial: false,
        over_keep: None,
        avoided: notes().flat_map(|notes| notes.avoided.clone()).collect(),
    }
}

fn missing(
    job: &CampaignJob<'_>,
    shards: &[ListedShard],
    results: &CampaignResults,
) -> Vec<String> {
    let mut missing = Vec::new();
    for (state, text) in [
        (
            ShardState::Died,
            "died and must be rerun as part of this job",
        ),
        (ShardState::NeverBegan, "never started"),
        (ShardState::AtWork, "are still running"),
    ] {
        let of_state = shards.iter().filter(|shard| shard.state == state);
        let numbers: Vec<u32> = of_state.map(|shard| shard.number).collect();
        missing.extend(job.describe_shards(&numbers, text));
    }
    let totals = job.sessions.iter().map(|one| one.part.shard.total());
    if totals.collect::<BTreeSet<u32>>().len() > 1 {
        missing.push("the hosts of this job were started with different shard counts".to_owned());
    }
    for session in &job.sessions {
        let found = results.records.get(&session.prefix()).copied();
        let lost = session
            .work
            .trials
            .saturating_sub(found.unwrap_or_default());
        let may_have_arrived_since = shards.iter().any(|shard| {
            shard.number == session.part.shard.number() && shard.state == ShardState::AtWork
        });
        if lost > 0 && !may_have_arrived_since {
            missing.push(format!(
                "{lost} of {} trials of shard {} are no longer in the shared results location",
                session.work.trials, session.part.shard
            ));
        }
    }
    let damaged = results
        .damaged
        .iter()
        .filter(|object| object.is_ours && object.job() == Some(job.name));
    missing.extend(damaged.map(|object| format!("failed to read {}: {}", object.name, object.why)));
    missing
}

#[cfg(test)]
mod tests {
    use jiff::ToSpan;
    use keyquake_trials::JobShard;

    use super::*;
    use crate::share::session::ShardSession;

    fn session(shard: &str, started: i64, seen: i64, is_done: bool) -> ShardSession<CampaignWork> {
        let start: Timestamp = "2026-12-01T22:00:00Z".parse().unwrap();
        let part = JobShard {
            job: "night".to_owned(),
            shard: shard.parse().unwrap(),
        };
        ShardSession {
            began: start + started.minutes(),
            seen: start + seen.minutes(),
            is_done,
            ..ShardSession::new(part, CampaignWork::default())
        }
    }

    #[test]
    fn reports_dead_and_unstarted_shards() {
        let sessions = [
            session("1/5", 0, 60, true),
            // This shard died and was rerun.
            session("2/5", 0, 20, false),
            session("2/5", 21, 61, true),
            session("3/5", 0, 20, false),
            session("4/5", 0, 59, false),
        ];
        let jobs = Job::all(&sessions);
        assert_eq!(jobs.len(), 1);
        let now = jobs[0].began() + 61.minutes();
        let listed = shards(&jobs[0], now);
        let states: Vec<ShardState> = listed.iter().map(|shard| shard.state).collect();
        use ShardState::{AtWork, Died, Done, NeverBegan};
        assert_eq!(states, [Done, Done, Died, AtWork, NeverBegan]);
        let missing = notes(&jobs[0], &listed, &SharedResults::default()).missing;
        assert_eq!(missing.len(), 3);
        assert!(
            missing[0].starts_with("1 of 5 shards died") && missing[0].ends_with("(3)"),
            "{missing:?}"
        );
        // Without further heartbeats, a running shard is later considered dead.
        let later = shards(&jobs[0], now + 10.minutes());
        assert_eq!(later[3].state, Died);
    }
}
