//! Structured details of faults, step outcomes and node exits, and the file that stores them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::rotation::{KeyChangeFacts, RotationFacts};
use crate::skips::Skip;
use crate::subject::StepSubject;

/// The structured details of a fault event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FaultFacts {
    /// The name of the fault or step in a plan.
    pub kind: String,
    /// Whether the plan sets options that are specific to the kind, such as `like = "ext4"`.
    pub has_options: bool,
    /// The links that a partition cuts, as pairs of sender and receiver.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cuts: Vec<(u16, u16)>,
    /// The links that a `network-…` fault impairs. Earlier versions did not record them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub impaired: Option<LinkFacts>,
    /// The disk operation at which the fault's trigger paused the node, for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_at: Option<String>,
    /// The file operations at which a `crash-points` step killed its node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub crash_points: Vec<String>,
    /// Whether that step stopped at its limit of crashes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_untested_points: bool,
    /// The result of a step that was meant to rotate a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotation: Option<RotationFacts>,
    /// The result of a step that was meant to rotate a key or to enable an envelope.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_change: Option<KeyChangeFacts>,
    /// The membership change of a `member` step, if the cluster accepted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub membership: Option<MembershipFacts>,
    /// The files in which a power loss kept only part of a write, as pairs of a node and a path on its disk.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub torn_files: Vec<(u16, String)>,
    /// The result of healing the fault, for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<String>,
    /// If healing failed because a node exited, that node and the line of its log that explains the exit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_start: Option<(u16, String)>,
    /// If healing failed, every target that was not serving requests. Earlier versions recorded only `failed_start`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unrecovered: Vec<UnrecoveredNode>,
    /// Whether healing failed because keyquake could not undo the fault, which is no failure of the store.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub undo_failed: bool,
}

/// A membership change that the cluster accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipFacts {
    /// The Raft log index of the new configuration, if the store reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
}

/// The links that a fault impairs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkFacts {
    /// Pairs of sender and receiver.
    pub between_nodes: Vec<(u16, u16)>,
    /// The nodes whose links to the clients are impaired.
    pub with_clients: BTreeSet<u16>,
    /// Whether no packet arrives on these links, as in a partition.
    pub blocks_all: bool,
}

/// A node that was not serving requests when the healing of a fault failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum UnrecoveredNode {
    /// The process had exited. `log_line` is the line from the store's log that explains why.
    Exited { node: u16, log_line: Option<String> },
    /// The process was running, but its readiness check failed with `error`.
    Running { node: u16, error: String },
}

/// The structured details of an operator step's outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeFacts {
    pub subject: StepSubject,
    /// The line from the store's log that explains why a node exited or halted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_line: Option<String>,
    /// The Raft log index reported in the response to a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    /// The key that a call requested to retire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<u32>,
    /// Why the outcome was not checked, or only for failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped: Option<Skip>,
    /// Whether the started process may exit at any time, because it runs on data that does not belong in the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_exit: bool,
}

impl OutcomeFacts {
    /// Creates the facts of an outcome that has no log index.
    pub fn of(subject: StepSubject, log_line: Option<String>) -> Self {
        Self {
            subject,
            log_line,
            log_index: None,
            key_id: None,
            skipped: None,
            may_exit: false,
        }
    }
}

/// The structured details of a node exit or outage that no fault explains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitFacts {
    /// What happened to the process, for display: `exited with code 1`.
    pub description: String,
    /// Whether the exit status is unknown, in which case another process may have stopped the node.
    pub status_lost: bool,
    /// Whether the process was terminated by a signal that other processes send, such as SIGKILL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_external_signal: bool,
    /// The line from the store's log that explains the exit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_line: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(
    clippy::large_enum_variant,
    reason = "most events with facts are faults, so boxing them saves no memory"
)]
pub enum EventFacts {
    Fault(FaultFacts),
    Outcome(OutcomeFacts),
    Exit(ExitFacts),
}

#[derive(Serialize, Deserialize)]
struct FactsLine {
    index: u64,
    #[serde(flatten)]
    facts: EventFacts,
}

/// The stored facts of a history, keyed by event index. Histories written by earlier versions of keyquake have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts(pub(crate) BTreeMap<u64, EventFacts>);

/// Returns the path of a history's facts file, such as `history.facts.jsonl` for `history.kqh`.
pub fn facts_path(history: &Path) -> PathBuf {
    history.with_extension("facts.jsonl")
}

/// Serializes the facts of one event as a line of the facts file, including the newline.
pub fn facts_line(index: u64, facts: EventFacts) -> serde_json::Result<String> {
    Ok(serde_json::to_string(&FactsLine { index, facts })? + "\n")
}

impl Facts {
    /// Returns whether the event with this index has stored facts.
    pub fn contains(&self, index: u64) -> bool {
        self.0.contains_key(&index)
    }

    /// Reads a facts file. A missing file is treated as empty.
    pub fn read(path: &Path) -> io::Result<Facts> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Facts::default()),
            bytes => Facts::parse(&bytes?),
        }
    }

    fn parse(bytes: &[u8]) -> io::Result<Facts> {
        // A killed run can leave a partial last line. Its event is missing too, because facts are written first.
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let mut facts = BTreeMap::new();
        for (number, line) in (1..).zip(lines.filter(|line| line.ends_with(b"\n"))) {
            let line: FactsLine = serde_json::from_slice(line)
                .map_err(|error| io::Error::other(format!("line {number} is invalid: {error}")))?;
            facts.insert(line.index, line.facts);
        }
        Ok(Facts(facts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_line_may_be_partial() {
        let facts = EventFacts::Outcome(OutcomeFacts::of(StepSubject::start("n2"), None));
        let line = facts_line(7, facts.clone()).unwrap();
        let partial = &line[..line.len() / 2];
        let parsed = Facts::parse(format!("{line}{partial}").as_bytes()).unwrap();
        assert_eq!(parsed.0, BTreeMap::from([(7, facts)]));
        let error = Facts::parse(format!("{partial}\n{line}").as_bytes()).unwrap_err();
        assert!(
            error.to_string().starts_with("line 1 is invalid"),
            "{error}"
        );
    }
}
