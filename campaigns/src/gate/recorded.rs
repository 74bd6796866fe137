//! What a gate knows from the record of its previous release.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::log::GateTrial;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RecordExcerpt {
    /// The name of the store.
    pub system: String,
    pub summary: RecordSummary,
    /// The trials, with the digests that their forms have in this gate.
    pub trials: Vec<GateTrial>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordSummary {
    /// The name of the recorded build.
    pub build: String,
    /// Whether that is an earlier build than the previous release.
    pub is_inherited: bool,
    pub trials: usize,
    /// When the newest trial started.
    pub updated: Timestamp,
    /// The names of the plans for which the record has too few trials.
    pub undecided: Vec<String>,
    /// How the blind spots differ from those of the record before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<BlindSpotChanges>,
}

/// The IDs of the findings that have started or ceased to cause blind spots.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BlindSpotChanges {
    /// The name of the build that was recorded before.
    pub since: String,
    pub new: Vec<String>,
    pub gone: Vec<String>,
}
