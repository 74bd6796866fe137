//! Classifies where on a node data was found, such as in its tables, its Raft log or a snapshot.

use std::fmt;

use serde::{Serialize, Serializer};

/// The part of a node's storage or output in which data was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// The state machine's tables. This includes their write-ahead journals if tables and journals are read together.
    Tables,
    /// The write-ahead journals of the state machine's tables, if they are read separately from the tables.
    TableLogs,
    Log,
    Snapshots,
    /// Rows and entries that were deleted or overwritten, but are still in a journal.
    Deleted,
    /// A sidecar, and the other files in its directory.
    Sidecar,
    /// The output of a node.
    ProcessLog,
    /// A node's response to an admin request.
    Answer,
    /// Anything else under a data directory.
    Other,
}

impl Place {
    /// The variants that can appear in the nonce registry, the file in which a campaign records the encryption nonces
    /// that it has seen.
    pub const ALL: [Place; 7] = [
        Place::Tables,
        Place::Log,
        Place::Snapshots,
        Place::Deleted,
        Place::Sidecar,
        Place::ProcessLog,
        Place::Other,
    ];
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Place::Tables => "tables",
            Place::TableLogs => "table-logs",
            Place::Log => "log",
            Place::Snapshots => "snapshots",
            Place::Deleted => "gone",
            Place::Sidecar => "sidecar",
            Place::ProcessLog => "process-log",
            Place::Answer => "answer",
            Place::Other => "other",
        })
    }
}

impl Serialize for Place {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
