//! A team's decision to release one build despite one finding.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An entry of the known-findings file. Unlike an acceptance, it applies only to the gate of these two builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Waiver {
    /// The finding's ID.
    pub id: String,
    pub candidate: String,
    pub previous: String,
    pub because: String,
}

impl fmt::Display for Waiver {
    /// Formats the entry as it appears in the file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "[[waiver]]\n{}",
            toml::to_string(self).map_err(|_| fmt::Error)?
        )
    }
}
