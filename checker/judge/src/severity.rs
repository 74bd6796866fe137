//! How much a finding harms the users of a store.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The kind of harm, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Acknowledged data, or a key needed to decrypt it, is lost.
    DataLoss,
    /// Plaintext or keys can be recovered from a disk.
    Exposure,
    /// Clients or replicas see states that no serial order explains.
    Consistency,
    /// A node or the cluster stops serving.
    Availability,
    /// The store breaks a rule of its own design, but the run observed no resulting harm.
    Conformance,
}

impl Severity {
    /// Whether findings of this severity must never be listed as consequences of less severe ones.
    pub fn is_critical(self) -> bool {
        self <= Severity::Exposure
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Severity::DataLoss => "data loss",
            Severity::Exposure => "exposure",
            Severity::Consistency => "consistency",
            Severity::Availability => "availability",
            Severity::Conformance => "conformance",
        })
    }
}
