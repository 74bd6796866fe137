//! Groups findings by their probable cause.
//!
//! Groups are only displayed, so their rules need less evidence than those for consequences. Each occurrence votes for
//! one cause, and a finding joins the cause that at least half of its occurrences vote for. A finding that several bugs
//! can produce therefore never merges their groups.
//!
//! Occurrences vote for the same cause in these cases:
//!
//! - They occur on a node that has no keys, missed a startup guard or turned encryption off in the same run.
//! - They are plaintext in several kinds of file, on only one node.
//! - A process fails with an error that refers to the log entry or the data of a violation on disk.
//! - They have the same crash site and error, concern the same command, or misread the same data type.
//! - They are the same kind of anomaly in different workloads: conflicting updates, duplicated writes, writes that are
//!   never stored, or stale reads.

#[cfg(test)]
mod tests;

use serde::Serialize;

use super::tracked::TrackedFinding;

/// Findings that probably have the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FindingGroup {
    /// The ID of the member that the group is named after.
    pub id: String,
    pub cause: String,
}

/// Returns the group of each finding, or `None` if no other finding shares its cause.
pub fn groups(findings: &[&TrackedFinding]) -> Vec<Option<FindingGroup>> {
    let group = |own: &&TrackedFinding| {
        let cause = own.cause.as_ref()?;
        let is_member =
            |other: &&&TrackedFinding| (&other.system, &other.cause) == (&own.system, &own.cause);
        let mut members = findings.iter().filter(is_member);
        let first = members
            .clone()
            .min_by_key(|one| (!cause.is_finding(&one.signature), one.rank()))?;
        members
            .any(|one| one.signature != first.signature)
            .then(|| FindingGroup {
                id: first.id.clone(),
                cause: cause.to_string(),
            })
    };
    findings.iter().map(group).collect()
}
