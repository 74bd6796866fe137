//! The occurrence of a defect in one trial.

use keyquake_invariants::{Anomaly, label, meaning};
use keyquake_judge::Severity;
use serde::Serialize;

use crate::earlier_ids::EarlierIds;
use crate::signature::Signature;
use crate::violation::{Circumstances, ViolationGroup};

/// The anomalies that host load can cause without a bug in the store.
const ABOUT_TIME: [Anomaly; 6] = [
    Anomaly::Unavailable,
    Anomaly::MajorityUnserved,
    Anomaly::Stalls,
    Anomaly::Slower,
    Anomaly::ReplicaBehind,
    Anomaly::MemberUnserved,
];

/// Returns whether host load can cause this anomaly.
pub fn is_timing_related(anomaly: &str) -> bool {
    Anomaly::is_among(anomaly, &ABOUT_TIME)
}

/// An occurrence of a defect in a trial, described by the violation that is closest to its cause.
#[derive(Clone, Debug, Serialize)]
pub struct FindingOccurrence {
    pub signature: Signature,
    pub earlier: EarlierIds,
    /// A one-line title suitable for a bug report.
    pub title: String,
    pub severity: Severity,
    /// The allowed outcomes, if the defect concerns an operator step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// The defect's violations, aggregated by kind and circumstances.
    pub violations: Vec<ViolationGroup>,
    pub invariant: String,
    pub anomaly: String,
    pub explanation: String,
    /// The time since the start of the workloads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// The line in the store's log that explains the defect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// The consequences of this defect. If the user has accepted the defect as a known finding but not one of its
    /// consequences, that consequence is reported as a separate finding.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<FindingOccurrence>,
}

impl FindingOccurrence {
    /// Returns what should have happened, followed by the invariant's ID and name.
    pub fn expectation(&self) -> String {
        let expected = self.expected.as_deref().or(meaning(&self.invariant));
        format!(
            "{} [{}]",
            expected.unwrap_or("the invariant holds"),
            label(&self.invariant)
        )
    }

    /// Returns the circumstances shared by all of the defect's violations, or `None` if they are unknown.
    pub fn circumstances(&self) -> Option<Circumstances> {
        let all = self.violations.iter().map(|one| one.circumstances.clone());
        let common = all.reduce(|common, other| &common & &other);
        common.filter(|_| !self.earlier.lacks_circumstances)
    }

    /// Returns this defect and its consequences.
    pub fn with_consequences(&self) -> impl Iterator<Item = &FindingOccurrence> {
        std::iter::once(self).chain(&self.behind)
    }

    pub fn is_timing_related(&self) -> bool {
        is_timing_related(&self.anomaly)
    }

    pub fn has_current_id(&self, id: &str) -> bool {
        self.signature.id().eq_ignore_ascii_case(id)
    }
}

/// Returns whether any of these occurrences has the signature.
pub fn has(occurrences: &[FindingOccurrence], signature: &Signature) -> bool {
    occurrences.iter().any(|one| one.signature == *signature)
}
