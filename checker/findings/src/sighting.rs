//! A defect that a trial shows.

use keyquake_invariants::Anomaly;
use keyquake_judge::Finding;
use serde::{Deserialize, Serialize};

use crate::signature::Signature;

/// Characters kept of an explanation.
const EXPLANATION: usize = 600;

/// Anomalies that a busy machine can cause without a defect of the store.
const ABOUT_TIME: [Anomaly; 6] = [
    Anomaly::Unavailable,
    Anomaly::MajorityUnserved,
    Anomaly::Stalls,
    Anomaly::Slower,
    Anomaly::ReplicaBehind,
    Anomaly::MemberUnserved,
];

/// Whether a busy machine can cause this anomaly.
pub fn is_about_time(anomaly: &str) -> bool {
    Anomaly::is_among(anomaly, &ABOUT_TIME)
}

/// A defect in a trial, with the finding that is nearest to its cause.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sighting {
    pub signature: Signature,
    /// The names that earlier versions gave to its findings; `None` in their records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Vec<Signature>>,
    pub invariant: String,
    pub anomaly: String,
    pub explanation: String,
    /// Counted from the beginning of the workloads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// The line of the store's log that explains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// Defects that follow from it. They count as findings where it is accepted, and they are not.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<Sighting>,
}

impl Sighting {
    /// A sighting without a name.
    pub(crate) fn of(invariant: &str, finding: &Finding) -> Sighting {
        Sighting {
            invariant: invariant.to_owned(),
            anomaly: finding.anomaly.clone(),
            explanation: finding.explanation.chars().take(EXPLANATION).collect(),
            time_ns: finding.time_ns,
            said: finding.said.clone(),
            ..Sighting::default()
        }
    }

    pub fn is_about_time(&self) -> bool {
        is_about_time(&self.anomaly)
    }

    /// Whether it has this id, or had it in an earlier version.
    pub fn has_id(&self, id: &str) -> bool {
        let mut names = self.former.iter().flatten().chain([&self.signature]);
        names.any(|name| name.id().eq_ignore_ascii_case(id))
    }
}

/// Whether one of these sightings has the signature.
pub fn has(sightings: &[Sighting], signature: &Signature) -> bool {
    sightings.iter().any(|one| one.signature == *signature)
}
