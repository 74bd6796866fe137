//! The occurrence of a defect in one trial.

use std::collections::BTreeSet;

use keyquake_invariants::{Anomaly, label, meaning};
use keyquake_judge::{Severity, Violation};
use serde::{Deserialize, Serialize};

use crate::anomalies;
use crate::scope::OccurrenceScope;
use crate::signature::Signature;
use crate::text::shortened;
use crate::violation::{Circumstances, ViolationGroup};

/// The maximum length of a stored explanation, in characters.
const EXPLANATION: usize = 600;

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

/// An occurrence of a defect in a trial, described by the finding that is closest to its cause.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FindingOccurrence {
    pub signature: Signature,
    /// The signatures that this defect would have without the store's error. ID version 1 always used them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub catch_alls: BTreeSet<Signature>,
    /// The signatures that earlier versions gave to this defect's findings. `None` in records written by those
    /// versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Vec<Signature>>,
    /// The signatures that ID version 0 gave to this defect's findings, if any of them has changed since. The
    /// cause's signature comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renamed: Vec<Signature>,
    /// The one-line title. It is empty in records written by earlier versions, so read it through
    /// [`FindingOccurrence::title`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// The severity. It is `None` in records written by earlier versions, so read it through
    /// [`FindingOccurrence::severity`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// The allowed outcomes, if the defect concerns an operator step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// The defect's findings, aggregated by kind and circumstances. Empty in records written by earlier versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<ViolationGroup>,
    /// `None` in records written by earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<OccurrenceScope>,
    pub invariant: String,
    pub anomaly: String,
    pub explanation: String,
    /// The time since the start of the workloads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// The line in the store's log that explains the defect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// The consequences of this defect. If the user has accepted the defect as a known finding but not one of its
    /// consequences, that consequence is reported as a separate finding.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<FindingOccurrence>,
}

impl FindingOccurrence {
    /// Creates an occurrence that has no signature yet.
    pub(crate) fn of(invariant: &str, violation: &Violation) -> FindingOccurrence {
        FindingOccurrence {
            invariant: invariant.to_owned(),
            anomaly: violation.anomaly.clone(),
            explanation: shortened(&violation.explanation, EXPLANATION),
            time_ns: violation.time_ns,
            said: violation.said.clone(),
            ..FindingOccurrence::default()
        }
    }

    /// Returns a one-line title suitable for a bug report.
    pub fn title(&self) -> String {
        if self.title.is_empty() {
            format!("{} {}", self.invariant, self.anomaly)
        } else {
            self.title.clone()
        }
    }

    pub fn severity(&self) -> Severity {
        self.severity
            .unwrap_or_else(|| anomalies::name(&self.invariant, &self.anomaly).severity)
    }

    /// Returns what should have happened, followed by the invariant's ID and name.
    pub fn expectation(&self) -> String {
        let expected = self.expected.as_deref().or(meaning(&self.invariant));
        format!(
            "{} [{}]",
            expected.unwrap_or("the invariant holds"),
            label(&self.invariant)
        )
    }

    /// Returns the circumstances shared by all of the defect's violations, or `None` if an earlier version recorded the
    /// defect.
    pub fn circumstances(&self) -> Option<Circumstances> {
        let all = self.violations.iter().map(|one| one.circumstances.clone());
        all.reduce(|common, other| &common & &other)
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

    /// Returns whether the defect has this ID, or had it in an earlier version.
    pub fn has_id(&self, id: &str) -> bool {
        self.names().any(|name| name.id().eq_ignore_ascii_case(id))
    }

    /// Returns the signatures that ID version 0 may have given to the defect itself, as opposed to its symptoms.
    /// Only an outage has more than one.
    pub fn released_names(&self) -> impl Iterator<Item = &Signature> {
        let is_outage = Anomaly::is_among(
            &self.anomaly,
            &[Anomaly::Unavailable, Anomaly::MajorityUnserved],
        );
        self.renamed
            .iter()
            .take(if is_outage { usize::MAX } else { 1 })
    }

    /// Returns the defect's current signature, followed by its signatures in earlier versions.
    pub fn names(&self) -> impl Iterator<Item = &Signature> {
        let catch_alls = self
            .catch_alls
            .iter()
            .filter(|name| !self.renamed.contains(name));
        let earlier = catch_alls
            .chain(&self.renamed)
            .chain(self.former.iter().flatten());
        std::iter::once(&self.signature).chain(earlier.filter(|name| **name != self.signature))
    }
}

/// Returns whether any of these occurrences has the signature.
pub fn has(occurrences: &[FindingOccurrence], signature: &Signature) -> bool {
    occurrences.iter().any(|one| one.signature == *signature)
}
