//! Looks up findings by ID.

use std::path::Path;

use anyhow::anyhow;
use keyquake_findings::FindingOccurrence;
use keyquake_plan::names::unknown;
use keyquake_trials::TrialRecord;

use super::store;
use super::tracked::{TrackedFinding, findings};

/// Returns the finding with this ID in the stored runs. The ID may also refer to a consequence, which is a violation
/// caused by another finding.
pub fn find(results: &Path, id: &str) -> anyhow::Result<TrackedFinding> {
    Ok(find_all(results, id)?.swap_remove(0))
}

/// Returns all findings with this ID. IDs are short, so two findings may share one.
pub fn find_all(results: &Path, id: &str) -> anyhow::Result<Vec<TrackedFinding>> {
    find_among(store::read(results)?, results, id)
}

/// Like [`find_all`], for trials that were already read from `results`.
pub fn find_among(
    mut trials: Vec<TrialRecord>,
    results: &Path,
    id: &str,
) -> anyhow::Result<Vec<TrackedFinding>> {
    let is_named = |known: &str| known.eq_ignore_ascii_case(id);
    let all = findings(trials.iter());
    let known: Vec<String> = all.iter().map(|one| one.id.clone()).collect();
    let named: Vec<TrackedFinding> = all.into_iter().filter(|one| is_named(&one.id)).collect();
    if !named.is_empty() {
        return Ok(named);
    }
    // The current ID of a consequence takes precedence over the earlier IDs of other findings.
    let is_current = trials
        .iter()
        .filter_map(|trial| trial.find(id))
        .any(|one| one.has_current_id(id));
    for trial in &mut trials {
        alone(trial, |one| {
            one.has_current_id(id) || !is_current && one.has_id(id)
        });
    }
    let named = findings(trials.iter());
    if !named.is_empty() {
        return Ok(named);
    }
    // Lists omit a finding that host load may explain, but the output of a gate or trial can still name it.
    for trial in &mut trials {
        (trial.note.counts, trial.note.parallel) = (true, 1);
    }
    let unconfirmed = findings(trials.iter());
    if !unconfirmed.is_empty() {
        eprintln!(
            "note: {id} has not occurred in a trial that ran in isolation, so host load may explain it"
        );
        return Ok(unconfirmed);
    }
    let error = anyhow!("there is no finding {id} in {}", results.display());
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    Err(unknown(error, id, &known))
}

/// Filters the findings of a trial with `is_wanted`. If a matching finding is recorded as a consequence of another
/// finding, it becomes a finding of its own.
fn alone(trial: &mut TrialRecord, is_wanted: impl Fn(&FindingOccurrence) -> bool) {
    let all = std::mem::take(&mut trial.occurrences)
        .into_iter()
        .flat_map(|one| {
            let masked = one.behind.clone();
            std::iter::once(one).chain(masked)
        });
    for one in all.filter(is_wanted) {
        if !trial.shows(&one.signature) {
            trial.occurrences.push(one);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tracked::tests::{signature, trial};
    use super::*;

    #[test]
    fn finding_that_host_load_may_explain_is_found_by_id() {
        let mut busy = trial("1", &["old answers"]);
        busy.note.counts = false;
        assert!(findings([&busy].into_iter()).is_empty());
        let id = signature("old answers").id();
        assert_eq!(
            find_among(vec![busy], Path::new("runs"), &id).unwrap()[0].id,
            id
        );
    }

    #[test]
    fn lookup_by_former_id_keeps_consequences() {
        let mut both = trial("1", &["old answers"]);
        both.occurrences[0].former = Some(vec![signature("clients: out of order")]);
        both.occurrences[0].behind = trial("1", &["wrong counts"]).occurrences;
        let found = find_among(vec![both], Path::new("runs"), "f-taq6").unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].signature, signature("old answers"));
        assert_eq!(found[0].symptoms, [signature("wrong counts")]);
    }
}
