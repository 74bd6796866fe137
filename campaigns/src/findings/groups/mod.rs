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

mod rules;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use keyquake_findings::FindingOccurrence;
use keyquake_trials::TrialRecord;
use serde::Serialize;

use self::rules::{Background, ProbableCause};
use super::tracked::TrackedFinding;

/// Findings that probably have the same cause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FindingGroup {
    /// The ID of the member that the group is named after.
    pub id: String,
    pub cause: String,
}

/// Returns the group of each finding, or `None` if no other finding shares its cause.
pub fn groups(findings: &[&TrackedFinding], trials: &[&TrialRecord]) -> Vec<Option<FindingGroup>> {
    let by_id = HashMap::from_iter(trials.iter().map(|trial| (trial.id.as_str(), *trial)));
    let mut backgrounds: BTreeMap<&str, Background> = BTreeMap::new();
    for trial in trials {
        backgrounds.entry(&trial.system).or_default().add(trial);
    }
    let causes = Vec::from_iter(
        findings
            .iter()
            .map(|finding| elect(finding, &by_id, &backgrounds)),
    );
    let group = |own: &Option<(&str, ProbableCause<'_>)>| {
        let (_, cause) = own.as_ref()?;
        let members = Vec::from_iter(
            findings
                .iter()
                .zip(&causes)
                .filter(|(_, other)| *other == own)
                .map(|(one, _)| *one),
        );
        let first = members
            .iter()
            .min_by_key(|one| (!cause.is_finding(&one.signature), one.rank()))?;
        members
            .iter()
            .any(|one| one.signature != first.signature)
            .then(|| FindingGroup {
                id: first.id.clone(),
                cause: cause.to_string(),
            })
    };
    causes.iter().map(group).collect()
}

/// Returns the store of a finding, and the cause that at least half of its occurrences vote for.
fn elect<'a>(
    finding: &TrackedFinding,
    trials: &HashMap<&str, &'a TrialRecord>,
    backgrounds: &BTreeMap<&str, Background>,
) -> Option<(&'a str, ProbableCause<'a>)> {
    let mut votes: BTreeMap<_, usize> = BTreeMap::new();
    for trial in finding
        .trials
        .iter()
        .filter_map(|id| trials.get(id.as_str()))
    {
        let all = Vec::from_iter(
            trial
                .occurrences
                .iter()
                .flat_map(FindingOccurrence::with_consequences),
        );
        if let Some(own) = all.iter().find(|one| one.signature == finding.signature) {
            let system = trial.system.as_str();
            *votes
                .entry((system, ProbableCause::of(own, &all, &backgrounds[system])))
                .or_default() += 1;
        }
    }
    // On a tie, a finding stays on its own.
    let (cause, count) = votes.into_iter().min_by_key(|((_, cause), count)| {
        (Reverse(*count), !cause.is_finding(&finding.signature))
    })?;
    (2 * count >= finding.trials.len()).then_some(cause)
}
