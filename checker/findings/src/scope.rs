//! The nodes, data and code that an occurrence concerns.

use std::collections::BTreeSet;
use std::ops::Not;

use keyquake_record::{ReaderRole, node_position};
use keyquake_workloads::Protocol;
use serde::{Deserialize, Serialize};

/// Smaller log indexes appear in error messages by chance.
const DISTINCTIVE_INDEX: u64 = 100;

/// The facts by which lists group findings under a probable cause. They affect neither IDs nor acceptances.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OccurrenceScope {
    pub nodes: BTreeSet<String>,
    /// The first Raft log entry that should have been encrypted.
    pub log_index: Option<u64>,
    /// For a crash, the first stack frame in the store's code.
    pub frame: Option<String>,
    /// The command, if only one fails or has a wrong response.
    pub command: Option<String>,
    /// The protocol, unless it is the default of the workload.
    pub protocol: Option<Protocol>,
    /// The data type of a collection, in the plural, if the violation involves at most one write and is therefore
    /// probably caused by a read.
    pub misread_type: Option<String>,
    /// For a stale read, the role of the node that served it.
    pub reader: Option<ReaderRole>,
    /// The data that the store's error refers to.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub error_subjects: BTreeSet<ErrorSubject>,
    pub key_failure: Option<KeyFailure>,
    /// Whether clients saw a write take effect twice.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_duplicate: bool,
    /// Whether a read is stale only if concurrent writes were applied in the order that their responses imply.
    #[serde(skip_serializing_if = "Not::not")]
    pub may_be_lost_update: bool,
    /// Whether the writes involved are too far apart in time to conflict.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_sequential: bool,
    /// Whether writes are missing after a power loss.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_after_power_loss: bool,
}

/// Why a node has the wrong keys or encryption phase. Each variant can cause the ones after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyFailure {
    /// The node started, although a startup guard should have stopped it.
    MissedGuard,
    MissingKeys,
    EncryptionOff,
}

/// Data that an error in the store's log refers to, and in which the disk audit may have found a violation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorSubject {
    /// A number that may be the index of a Raft log entry.
    LogIndex(u64),
    Epoch,
    RegistryRow,
    /// A missing file of this node.
    MissingFile(String),
}

impl ErrorSubject {
    pub(crate) fn parse_all(log_line: &str) -> BTreeSet<ErrorSubject> {
        let line = log_line.to_lowercase();
        let is_missing_file = line.contains("no such file");
        let subject = |word: &str| match word {
            "epoch" => Some(Self::Epoch),
            "row" => Some(Self::RegistryRow),
            _ if is_missing_file && node_position(word).is_some() => {
                Some(Self::MissingFile(word.to_owned()))
            }
            // Numbers with leading zeros are parts of file names and timestamps.
            _ if word.starts_with('0') => None,
            _ => word
                .parse()
                .ok()
                .filter(|index| *index >= DISTINCTIVE_INDEX)
                .map(Self::LogIndex),
        };
        line.split(|ch: char| !ch.is_alphanumeric())
            .filter_map(subject)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorSubject::{self, Epoch, LogIndex, MissingFile, RegistryRow};

    #[test]
    fn error_subjects_are_whole_words() {
        let subjects = |line| Vec::from_iter(ErrorSubject::parse_all(line));
        assert_eq!(
            subjects("n1 throws at index=4499 term=7 in 000123.log"),
            [LogIndex(4499)]
        );
        assert_eq!(
            subjects("local_epoch rollback: no row"),
            [Epoch, RegistryRow]
        );
        assert_eq!(
            subjects("open /n2.keys/sidecar.json: No such file"),
            [MissingFile("n2".to_owned())]
        );
    }
}
