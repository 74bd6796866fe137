//! The distinct ways in which one finding occurs. Each may have another cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::class::{OccurrenceClass, first_kind};

#[derive(Clone, Debug, Serialize)]
pub struct OccurrenceKind {
    /// The anomaly, the workload and the circumstances.
    pub what: String,
    pub trials: usize,
    /// The explanation of one occurrence, and the ID of its trial.
    pub example: String,
    pub trial: String,
}

/// `classes` are those of one finding, each with its number of trials.
pub(super) fn kinds(classes: &[(&OccurrenceClass, usize)]) -> Vec<OccurrenceKind> {
    let mut kinds = BTreeMap::new();
    for (class, count) in classes {
        let one = &class.example;
        let mut what = one.anomaly.clone();
        what.extend(class.workload.iter().map(|label| format!(" in {label}")));
        what.extend(
            one.circumstances()
                .iter()
                .flatten()
                .map(|one| format!(", {one}")),
        );
        let key = (what.clone(), first_kind(one));
        let kind = kinds.entry(key).or_insert_with(|| OccurrenceKind {
            what,
            trials: 0,
            example: one.explanation.clone(),
            trial: class.trial.clone(),
        });
        kind.trials += count;
    }
    let mut kinds = Vec::from_iter(kinds.into_values());
    kinds.sort_by_key(|kind| Reverse(kind.trials));
    kinds
}
