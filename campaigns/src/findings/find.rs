//! Looks up findings by ID.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::anyhow;
use keyquake_findings::{FindingOccurrence, Signature};
use keyquake_plan::names::unknown;

use super::aggregate::Shown;
use super::catch_up::ResultsLedger;
use super::class::Sighting;
use super::known::KnownFindings;
use super::tracked::TrackedFinding;

/// Returns the finding with this ID in the stored runs. The ID may also refer to a consequence, which is a violation
/// caused by another finding.
pub fn find(results: &Path, id: &str) -> anyhow::Result<TrackedFinding> {
    Ok(ResultsLedger::read(results)?.find(id)?.swap_remove(0))
}

impl ResultsLedger {
    /// Returns all findings, whether or not they are accepted.
    pub fn all_findings(&self) -> Vec<TrackedFinding> {
        let known = KnownFindings::default();
        self.findings(&known, &|_| true)
            .into_iter()
            .map(|(one, _)| one)
            .collect()
    }

    /// Returns all findings with this ID. IDs are short, so two findings may share one.
    pub fn find(&self, id: &str) -> anyhow::Result<Vec<TrackedFinding>> {
        let all = self.all_findings();
        let known = Vec::from_iter(all.iter().map(|one| one.id.clone()));
        let named = Vec::from_iter(
            all.into_iter()
                .filter(|one| one.id.eq_ignore_ascii_case(id)),
        );
        if !named.is_empty() {
            return Ok(named);
        }
        // The current ID of a consequence takes precedence over the earlier IDs of other findings.
        let examples = self.totals().classes.all.iter().map(|class| &class.example);
        let is_current = examples.clone().any(|one| one.has_current_id(id));
        let has_id =
            |one: &FindingOccurrence| one.has_current_id(id) || !is_current && one.has_id(id);
        let wanted = Vec::from_iter(examples.map(has_id));
        let named = self.of_classes(&wanted, true);
        if !named.is_empty() {
            return Ok(named);
        }
        // Lists omit a finding that host load may explain, but the output of a gate or trial can still name it.
        let unconfirmed = self.of_classes(&wanted, false);
        if !unconfirmed.is_empty() {
            eprintln!(
                "note: {id} has not occurred in a trial that ran in isolation, so host load may explain it"
            );
            return Ok(unconfirmed);
        }
        let error = anyhow!("there is no finding {id} in {}", self.results.display());
        Err(unknown(
            error,
            id,
            &Vec::from_iter(known.iter().map(String::as_str)),
        ))
    }

    /// Returns the findings of the `wanted` classes. A consequence becomes a finding of its own.
    fn of_classes(&self, wanted: &[bool], must_be_certain: bool) -> Vec<TrackedFinding> {
        let totals = self.totals();
        let mut parts: BTreeMap<&Signature, Vec<Shown<'_>>> = BTreeMap::new();
        for (id, row) in &totals.rows {
            for one in row
                .sightings
                .iter()
                .flat_map(Sighting::with_consequences)
                .filter(|one| wanted[one.class])
            {
                if !must_be_certain || row.counts && totals.is_certain(row, one) {
                    parts
                        .entry(totals.classes.signature(one))
                        .or_default()
                        .push((id, row, one));
                }
            }
        }
        parts
            .values_mut()
            .for_each(|shown| shown.dedup_by_key(|(id, ..)| *id));
        let mut found = Vec::from_iter(parts.values().filter_map(|shown| totals.tracked(shown)));
        found
            .iter_mut()
            .for_each(|finding| self.load_occurrence(finding));
        found.sort_by_key(TrackedFinding::rank);
        found
    }
}

#[cfg(test)]
mod tests {
    use keyquake_trials::TrialRecord;

    use super::super::tracked::tests::{earlier, signature, trial};
    use super::*;

    fn ledger(trial: &TrialRecord) -> ResultsLedger {
        let mut ledger = ResultsLedger::load(Path::new("none"));
        ledger.totals_mut().add(trial);
        ledger
    }

    #[test]
    fn finding_that_host_load_may_explain_is_found_by_id() {
        let mut busy = trial("1", &["old answers"]);
        busy.note.counts = false;
        assert!(ledger(&busy).all_findings().is_empty());
        let id = signature("old answers").id();
        assert_eq!(ledger(&busy).find(&id).unwrap()[0].id, id);
    }

    #[test]
    fn lookup_by_former_id_keeps_consequences() {
        let mut both = trial("1", &["old answers"]);
        both.occurrences[0].earlier =
            earlier(serde_json::json!({"former": ["clients: out of order"]}));
        both.occurrences[0].behind = trial("1", &["wrong counts"]).occurrences;
        let found = ledger(&both).find("f-taq6").unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].signature, signature("old answers"));
        assert_eq!(found[0].symptoms, [signature("wrong counts")]);
    }
}
