//! The revision log, in which clients record the numbers that a store assigns to writes.
//!
//! "Revision" refers to any such number, including the sequence number of a message in a stream.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use serde::{Deserialize, Serialize};

/// The path of the log, relative to the run directory. It only exists for stores that report revisions.
pub const REVISION_LOG: &str = "histories/revisions.jsonl";

/// The number of bytes at each end of a value that its digest covers. Values can be many megabytes long.
const DIGESTED_BYTES: usize = 256;

/// A line of the log. Lines are in chronological order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionLine {
    /// Nanoseconds since the start of the run.
    pub time_ns: u64,
    /// The node that the client is connected to.
    pub node: u16,
    pub entry: RevisionEntry,
}

impl RevisionLine {
    pub fn parse(line: &str) -> io::Result<RevisionLine> {
        Ok(serde_json::from_str(line)?)
    }

    pub fn to_json(&self) -> io::Result<String> {
        Ok(serde_json::to_string(self)?)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RevisionEntry {
    /// A client is about to request these changes. The store may assign at most one revision to each value in an
    /// attempt.
    Attempt(Vec<KeyChange>),
    Response(RevisionResponse),
    Watch {
        id: u64,
        message: WatchMessage,
    },
}

/// A request to open a watch, or one of the watch's responses. A resumed watch gets a new ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WatchMessage {
    /// The client requests all changes to keys with this prefix, from revision `start` on.
    Opened {
        prefix: String,
        start: u64,
        /// Whether the client reads without delay, and resumes on the same node whenever the stream ends.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        resident: bool,
    },
    Events(Vec<NumberedChange>),
    /// The node claims to have delivered all events up to and including this revision.
    Progress(u64),
    /// The node canceled the watch, because it has discarded the changes before this revision.
    Compacted(u64),
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevisionResponse {
    /// A timestamp taken before the request was sent.
    pub sent_ns: u64,
    pub kind: RequestKind,
    /// The stream that the revisions belong to. Empty if the store has a single sequence of revisions.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stream: String,
    /// The revision of the write, or the store's revision at the time of the read, if the response has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// All changes made by a write, except range deletions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written: Vec<KeyChange>,
    /// Some of the values that the response returned, each with the revision that wrote it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<NumberedChange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RequestKind {
    /// The request changed the store, so it must have a new revision.
    Write,
    /// The request changed nothing, and returned the latest state.
    Read,
    /// The request changed nothing, and may return an earlier state by design.
    PastRead,
}

/// A write or deletion of one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key's name in the store.
    pub key: String,
    /// A digest of the value, or `None` for a deletion. Digests are only comparable within a run. A collision can hide
    /// a violation, but cannot cause one.
    pub value: Option<u32>,
}

impl KeyChange {
    pub fn put(key: &[u8], value: &[u8]) -> KeyChange {
        let part = value.len().min(DIGESTED_BYTES);
        let mut hasher = DefaultHasher::new();
        (value.len(), &value[..part], &value[value.len() - part..]).hash(&mut hasher);
        KeyChange {
            value: Some(hasher.finish() as u32),
            ..KeyChange::deletion(key)
        }
    }

    pub fn deletion(key: &[u8]) -> KeyChange {
        KeyChange {
            key: String::from_utf8_lossy(key).into_owned(),
            value: None,
        }
    }
}

/// A change with the revision that a node reported for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberedChange {
    pub revision: u64,
    pub change: KeyChange,
}
