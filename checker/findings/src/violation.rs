//! Describes a finding with facts that can be compared between runs and builds.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// A condition that may explain a finding. The same symptom without this condition may be a different bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Circumstance {
    /// The node had no sidecar, was missing keys, or started although a startup guard should have stopped it. For
    /// findings about Raft log entries, the condition may hold for any node of the cluster.
    NodeWithoutKeys,
    /// The node was added or replaced during the run, and had its keys.
    NodeJoined,
    /// A fault was active during the stale read or shortly before it.
    DuringFault,
}

pub type Circumstances = BTreeSet<Circumstance>;

/// The findings of one run that have the same kind and circumstances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViolationGroup {
    /// Identifies the symptom and its scope, such as the workload and protocol, the error of an exit, or the kind of
    /// file that leaks. Anomalies that are interchangeable symptoms of one bug share the same kind.
    pub kind: String,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub circumstances: Circumstances,
    /// The number of affected locations, writes or keys, or the seconds of an outage.
    pub extent: u64,
    /// Whether a process failed, or an outage never ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fatal: bool,
    /// The label of the workload, if the violation concerns only one. Comparisons of symptoms ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload: Option<String>,
}

impl ViolationGroup {
    /// Whether this violation has the same kind as `other`, is at least as fatal, and its circumstances are a subset of
    /// `other`'s.
    pub fn covers(&self, other: &ViolationGroup) -> bool {
        self.kind == other.kind
            && self.circumstances.is_subset(&other.circumstances)
            && (self.is_fatal || !other.is_fatal)
    }

    /// Whether both violations differ at most in their extent.
    pub fn is_same_symptom(&self, other: &ViolationGroup) -> bool {
        self.kind == other.kind
            && self.circumstances == other.circumstances
            && self.is_fatal == other.is_fatal
    }
}

impl fmt::Display for Circumstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Circumstance::NodeWithoutKeys => "on a node without keys",
            Circumstance::NodeJoined => "on a node that joined during the run",
            Circumstance::DuringFault => "during a fault",
        })
    }
}
