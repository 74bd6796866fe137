//! A team's decision to release one build despite one finding.

use std::fmt;

use keyquake_findings::FindingOccurrence;
use serde::{Deserialize, Serialize};

use super::damage::Damage;

/// An entry of the known-findings file. Unlike an acceptance, it applies only to the gate of these two builds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Waiver {
    /// The finding's ID.
    pub id: String,
    pub candidate: String,
    pub previous: String,
    /// Identifies one gate, if the names of its builds do not identify their code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate: Option<String>,
    /// The worst [`Damage`] that was seen when the entry was written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fatal: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extent: Option<u64>,
    pub because: String,
}

impl Waiver {
    pub fn covers(&self, finding: &FindingOccurrence) -> bool {
        finding.has_current_id(&self.id)
            && Damage::of(finding).is_covered(
                Damage::from_keys(self.fatal, self.extent),
                finding.is_timing_related(),
            )
    }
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
