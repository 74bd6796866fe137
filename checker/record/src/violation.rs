//! An invariant violation and its location, in a form that is both human-readable and machine-readable.

use std::fmt;
use std::path::Path;

use elle_rs::history::{Key, words};
use keyquake_invariants::Anomaly;
use serde::{Deserialize, Serialize};

use crate::finding_facts::FindingFacts;
use crate::place::Place;
use crate::wording::counted;

/// The [mechanism](Violation::mechanism) of data under an old key that the node's sidecar has made active again.
pub const REACTIVATED_KEY: &str = "reactivated key";

/// An anomaly that violates an invariant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The anomaly's name: `stale-read`, `lost-update`, `canary-in-the-clear`, …
    pub anomaly: String,
    /// The client's key, if the anomaly concerns a single key.
    pub key: Option<Key>,
    /// The invocation indices of the operations that demonstrate the anomaly.
    pub ops: Vec<u64>,
    /// The history that contains these operations, relative to the run directory. `None` means `history.kqh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    pub explanation: String,
    #[serde(flatten)]
    pub location: Location,
    /// The number of occurrences, such as locations on the disks. `None` if they were not counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<u64>,
    /// The locations of further occurrences. Only the first few are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Location>,
    /// The time of the first occurrence, in nanoseconds since the start of the run, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// The relevant line from the store's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// For a failed start, the first error in the process's log that no healthy process had logged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_error: Option<String>,
    /// For an outage, the class of most of the clients' errors. It can be part of finding IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_class: Option<String>,
    /// Distinguishes this violation from others with the same anomaly, for example by naming the call or the workload. It
    /// is part of finding IDs, so it must never be reworded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// Identifies the cause, as far as the evidence shows it. For a crash, this is the first stack frame in the store's
    /// code. It can also be part of finding IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mechanism: Option<String>,
    /// For a wrong response in a script, identifies the line and the response. It is not part of finding IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deviation: Option<String>,
    /// The violation's structured details. This field is absent from the verdicts of earlier versions, so access it
    /// through [`Violation::circumstances`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<FindingFacts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outage: Option<OutageLength>,
}

/// How long an outage lasted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutageLength {
    /// The time during which the store had to serve.
    pub duration_ns: u64,
    /// The end of that time, which can have gaps. Older verdicts lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_ns: Option<u64>,
    /// Whether the requests succeeded again before the run ended.
    pub has_ended: bool,
    /// Whether only the workload of the violation's operations noticed the outage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_one_workload: bool,
}

/// The location of an occurrence. Unknown parts are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The file or database directory, relative to the run directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The index of the entry in the Raft log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<u32>,
    /// The kind of location on the disk.
    #[serde(skip)]
    pub place: Option<Place>,
    /// The client's key that the stored value belongs to.
    #[serde(skip)]
    pub key: Option<Key>,
    /// The invocation index of the operation that wrote this value.
    #[serde(skip)]
    pub op: Option<u64>,
}

impl Location {
    /// Returns the location of a file or database directory on a node.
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

    /// Sets the Raft log index of the entry or row at this location.
    pub fn index(self, index: u64) -> Location {
        let log_index = Some(index);
        Location { log_index, ..self }
    }

    /// Returns a location that identifies only a node. `node` is the node's number in the history.
    pub fn of_node(node: u16) -> Location {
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

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (anomaly, explanation) = (&self.anomaly, &self.explanation);
        write!(f, "{anomaly}: {explanation} ({})", self.whereabouts())
    }
}

impl Violation {
    /// Returns whether the violation has one of these anomalies.
    pub fn is_any(&self, anomalies: &[Anomaly]) -> bool {
        Anomaly::is_among(&self.anomaly, anomalies)
    }

    /// Returns whether two violations of the same history name a common operation.
    pub fn shares_operation(&self, other: &Violation) -> bool {
        self.ops.iter().any(|op| other.ops.contains(op))
    }

    /// Describes where on disk the anomaly occurs, by listing the first two locations and the total count.
    pub fn whereabouts(&self) -> String {
        let first = &self.location;
        match (self.places, self.also.first()) {
            (None | Some(..=1), _) | (_, None) => first.to_string(),
            (Some(2), Some(next)) => format!("{first}; also {next}"),
            (Some(all), Some(next)) => {
                format!(
                    "{first}; also {next}; {} in total",
                    counted(all, "location")
                )
            }
        }
    }

    /// Returns a violation about a node or the cluster, rather than about operations.
    pub fn of_node(anomaly: Anomaly, node: Option<u16>, explanation: String) -> Violation {
        Violation {
            anomaly: anomaly.into(),
            explanation,
            location: node.map(Location::of_node).unwrap_or_default(),
            ..Violation::default()
        }
    }
}

impl From<elle_rs::Finding> for Violation {
    fn from(violation: elle_rs::Finding) -> Violation {
        let elle_rs::Finding {
            anomaly,
            key,
            ops,
            explanation,
        } = violation;
        Violation {
            anomaly,
            key,
            ops,
            explanation,
            ..Violation::default()
        }
    }
}
