//! A defect that a trial shows.

use keyquake_invariants::{Anomaly, meaning};
use keyquake_judge::Finding;
use serde::{Deserialize, Serialize};

use crate::severity::Severity;
use crate::signature::Signature;
use crate::text::shortened;
use crate::violation::{Circumstances, Violation};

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
    /// The names that the last release gave to its findings, if any has changed. The first is that of its cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub renamed: Vec<Signature>,
    /// Empty in records of earlier versions; read it with [`Sighting::title`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// `None` in records of earlier versions; read it with [`Sighting::severity`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// The allowed outcomes, if it is about an operator step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected: Option<String>,
    /// Empty in records of earlier versions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<Violation>,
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
            explanation: shortened(&finding.explanation, EXPLANATION),
            time_ns: finding.time_ns,
            said: finding.said.clone(),
            ..Sighting::default()
        }
    }

    /// Returns one line that could head a bug report.
    pub fn title(&self) -> String {
        if self.title.is_empty() {
            format!("{} {}", self.invariant, self.anomaly)
        } else {
            self.title.clone()
        }
    }

    pub fn severity(&self) -> Severity {
        self.severity
            .unwrap_or_else(|| Severity::of(&self.invariant, &self.anomaly))
    }

    /// Returns what should have happened, followed by the invariant's ID.
    pub fn expectation(&self) -> String {
        let expected = self.expected.as_deref().or(meaning(&self.invariant));
        format!(
            "{} [{}]",
            expected.unwrap_or("the invariant holds"),
            self.invariant
        )
    }

    /// Returns the circumstances that all its violations share, or `None` if an earlier version recorded it.
    pub fn circumstances(&self) -> Option<Circumstances> {
        let all = self.violations.iter().map(|one| one.circumstances.clone());
        all.reduce(|common, other| &common & &other)
    }

    /// Returns this defect and those that follow from it.
    pub fn with_consequences(&self) -> impl Iterator<Item = &Sighting> {
        std::iter::once(self).chain(&self.behind)
    }

    pub fn is_about_time(&self) -> bool {
        is_about_time(&self.anomaly)
    }

    /// Whether it has this id, or had it in an earlier version.
    pub fn has_id(&self, id: &str) -> bool {
        self.names().any(|name| name.id().eq_ignore_ascii_case(id))
    }

    /// Returns its signature, and then those of earlier versions.
    pub fn names(&self) -> impl Iterator<Item = &Signature> {
        let earlier = self.renamed.iter().chain(self.former.iter().flatten());
        std::iter::once(&self.signature).chain(earlier.filter(|name| **name != self.signature))
    }
}

/// Whether one of these sightings has the signature.
pub fn has(sightings: &[Sighting], signature: &Signature) -> bool {
    sightings.iter().any(|one| one.signature == *signature)
}
