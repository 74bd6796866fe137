//! What breaks an invariant, for a person and for a program, and where it was seen.

use std::fmt;
use std::path::Path;

use elle_rs::history::{Key, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{FindingFacts, legacy};
use serde::{Deserialize, Serialize};

use crate::place::Place;

/// An anomaly that breaks an invariant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Its name in the field: `stale-read`, `lost-update`, `canary-in-the-clear`, …
    pub anomaly: String,
    /// The client's key that it was seen on, where it is one key's.
    pub key: Option<Key>,
    /// The operations that show it, by the index of their invocations.
    pub ops: Vec<u64>,
    /// The history that these operations stand in, from the run's folder; `None`: `history.kqh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    pub explanation: String,
    #[serde(flatten)]
    pub location: Location,
    /// In how many places of the disks it was seen; `None` for what the history shows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<u64>,
    /// The next of these places; of many only a few are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Location>,
    /// When it was seen first, in nanoseconds since the run began; `None` where that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// What the store's own log says of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// A key that distinguishes it from other findings of the same anomaly: the call, the workload. It is part of
    /// finding IDs, and is never reworded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// A key for its cause, as far as the evidence shows it: for a crash, the first frame of the store's code. It can be
    /// part of finding IDs too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mechanism: Option<String>,
    /// Missing in verdicts of released versions; read it with [`Finding::circumstances`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<FindingFacts>,
}

/// Where something was seen, as far as that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The file, or the folder of a database; from the run's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The index of the entry in the Raft log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<u32>,
    /// On a disk: what kind of place it is.
    #[serde(skip)]
    pub place: Option<Place>,
    /// The client's key to which the value there belongs.
    #[serde(skip)]
    pub key: Option<Key>,
    /// The operation that wrote this value, by the index of its invocation.
    #[serde(skip)]
    pub op: Option<u64>,
}

impl Location {
    /// A file, or a database's folder, of a node.
    pub fn new(node: &str, place: Place, path: &Path) -> Location {
        let path = path.display().to_string();
        Location {
            node: Some(node.to_owned()),
            place: Some(place),
            file: Some(path).filter(|path| !path.is_empty()),
            ..Location::default()
        }
    }

    pub fn offset(self, offset: Option<u64>) -> Location {
        Location { offset, ..self }
    }

    pub fn key_id(self, key_id: u32) -> Location {
        let key_id = Some(key_id);
        Location { key_id, ..self }
    }

    /// The same, of the entry or row at a log index.
    pub fn index(self, index: u64) -> Location {
        let log_index = Some(index);
        Location { log_index, ..self }
    }

    /// A node, by its position in the history.
    pub(crate) fn of_node(node: u16) -> Location {
        Location {
            node: Some(words::node(node).to_string()),
            ..Location::default()
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.node.as_deref().unwrap_or_default())?;
        if let Some(file) = &self.file {
            write!(f, " {file}")?;
        }
        if let Some(offset) = self.offset {
            write!(f, " at byte {offset}")?;
        }
        if let Some(index) = self.log_index {
            write!(f, ", log index {index}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (anomaly, explanation) = (&self.anomaly, &self.explanation);
        write!(f, "{anomaly}: {explanation} ({})", self.whereabouts())
    }
}

impl Finding {
    /// Returns its facts, also if a released version stored it.
    pub fn circumstances(&self) -> Option<FindingFacts> {
        let recovered = || legacy::finding(self.about.as_deref()?);
        self.facts.clone().or_else(recovered)
    }

    /// Whether the anomaly is one of these.
    pub fn is_any(&self, anomalies: &[Anomaly]) -> bool {
        Anomaly::is_among(&self.anomaly, anomalies)
    }

    /// The first place on the disks, in words, and how many more there are.
    pub fn whereabouts(&self) -> String {
        let first = &self.location;
        match (self.places, self.also.first()) {
            (None | Some(..=1), _) | (_, None) => first.to_string(),
            (Some(2), Some(next)) => format!("{first}; and {next}"),
            (Some(all), Some(next)) => {
                format!("{first}; in {all} places in all, the next is {next}")
            }
        }
    }

    /// A finding about a node, or about the cluster, rather than about operations.
    pub(crate) fn of_node(anomaly: Anomaly, node: Option<u16>, explanation: String) -> Finding {
        Finding {
            anomaly: anomaly.into(),
            explanation,
            location: node.map(Location::of_node).unwrap_or_default(),
            ..Finding::default()
        }
    }
}

impl From<elle_rs::Finding> for Finding {
    fn from(finding: elle_rs::Finding) -> Finding {
        let elle_rs::Finding {
            anomaly,
            key,
            ops,
            explanation,
        } = finding;
        Finding {
            anomaly,
            key,
            ops,
            explanation,
            ..Finding::default()
        }
    }
}
