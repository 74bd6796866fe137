//! The kinds of jobs. Each kind has its own directory in a share.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    Campaign,
    Gate,
    Record,
    Replay,
}

impl JobKind {
    pub const ALL: [JobKind; 4] = [
        JobKind::Campaign,
        JobKind::Gate,
        JobKind::Record,
        JobKind::Replay,
    ];

    /// Returns the directory that contains all jobs of this kind.
    pub fn folder(self) -> &'static str {
        match self {
            JobKind::Campaign => "jobs",
            JobKind::Gate => "gates",
            JobKind::Record => "records",
            JobKind::Replay => "replays",
        }
    }

    /// Returns the suffix of the object that holds a process's status. For a campaign, that object is inside a
    /// directory, which also holds the trial records.
    pub fn session_suffix(self) -> &'static str {
        match self {
            JobKind::Campaign => "/session.json",
            JobKind::Gate | JobKind::Record | JobKind::Replay => ".json",
        }
    }
}

impl fmt::Display for JobKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            JobKind::Campaign => "campaign",
            JobKind::Gate => "gate",
            JobKind::Record => "record",
            JobKind::Replay => "replay",
        })
    }
}
