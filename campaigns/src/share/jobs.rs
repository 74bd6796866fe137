//! Groups sessions (the status that each process uploads) by job and shard, and determines the state of each shard.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::session::{ShardSession, ShardWork};

/// The maximum number of shards that a message lists.
const LISTED: usize = 20;

/// A job, with the uploaded status (session) of each process that worked on it.
pub struct Job<'a, W> {
    pub name: &'a str,
    /// The sessions, oldest first. The list is never empty.
    pub sessions: Vec<&'a ShardSession<W>>,
}

impl<'a, W: ShardWork> Job<'a, W> {
    /// Groups sessions into jobs, oldest first.
    pub fn all(sessions: &'a [ShardSession<W>]) -> Vec<Self> {
        let mut jobs: BTreeMap<&str, Vec<&ShardSession<W>>> = BTreeMap::new();
        for session in sessions {
            jobs.entry(&session.part.job).or_default().push(session);
        }
        let jobs = jobs.into_iter().map(|(name, mut sessions)| {
            sessions.sort_by_key(|session| (session.began, &session.mark));
            Job { name, sessions }
        });
        let mut jobs: Vec<Self> = jobs.collect();
        jobs.sort_by_key(|job| (job.began(), job.name));
        jobs
    }

    pub fn latest(&self) -> &'a ShardSession<W> {
        self.sessions[self.sessions.len() - 1]
    }

    pub fn began(&self) -> Timestamp {
        self.sessions[0].began
    }

    /// Returns the time of the job's last upload.
    pub fn seen(&self) -> Timestamp {
        let seen = self.sessions.iter().map(|session| session.seen);
        seen.max().unwrap_or_default()
    }

    /// Returns the number of each shard with its sessions, oldest first. The list is empty for a shard that never
    /// started.
    pub fn shards(&self) -> impl Iterator<Item = (u32, Vec<&'a ShardSession<W>>)> {
        (1..=self.latest().part.shard.total()).map(|number| {
            let mut sessions = self.sessions.clone();
            sessions.retain(|session| session.part.shard.number() == number);
            (number, sessions)
        })
    }

    /// Returns a message such as "2 of 5 shards died (1, 4)", or `None` if `numbers` is empty.
    pub fn describe_shards(&self, numbers: &[u32], state: &str) -> Option<String> {
        let (count, total) = (numbers.len(), self.latest().part.shard.total());
        let listed = Vec::from_iter(numbers.iter().take(LISTED).map(u32::to_string)).join(", ");
        let more = if count > LISTED { ", …" } else { "" };
        (count > 0).then(|| format!("{count} of {total} shards {state} ({listed}{more})"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ShardState {
    Done,
    AtWork,
    Died,
    NeverBegan,
}

impl ShardState {
    /// Returns the state of a shard, given its sessions, oldest first. A process that died is ignored if the shard was
    /// restarted after that process's last heartbeat.
    pub fn of<W: ShardWork>(sessions: &[&ShardSession<W>], now: Timestamp) -> ShardState {
        let unfinished = sessions.iter().enumerate().filter(|(at, session)| {
            let mut later = sessions[at + 1..].iter();
            !session.is_done && !later.any(|later| later.began >= session.seen)
        });
        let alive: Vec<bool> = unfinished
            .map(|(_, session)| session.is_alive(now))
            .collect();
        match (sessions, alive.as_slice()) {
            ([], _) => ShardState::NeverBegan,
            (_, []) => ShardState::Done,
            _ if alive.contains(&false) => ShardState::Died,
            _ => ShardState::AtWork,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            ShardState::Done => "done",
            ShardState::AtWork => "running",
            ShardState::Died => "died",
            ShardState::NeverBegan => "never started",
        }
    }
}
