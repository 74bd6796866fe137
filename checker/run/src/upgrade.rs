//! Protects the verdict of a run that an earlier version stored without a manifest.

use std::collections::BTreeSet;

use keyquake_invariants::Invariant;
use keyquake_judge::{Judgement, Verdict};
use keyquake_record::REVISION_LOG;

/// The number of files that a verdict names.
pub const NAMED_MAX: usize = 3;

/// Explains why a run without a manifest cannot pass now if it did not pass when it was recorded.
pub fn unverified_pass(stored: &Judgement, judgement: &Judgement) -> Option<String> {
    if judgement.verdict != Verdict::Valid || stored.verdict == Verdict::Valid {
        return None;
    }
    let worst = stored
        .invariants
        .iter()
        .find(|one| one.verdict == stored.verdict)?;
    let cited = worst
        .findings
        .iter()
        .filter_map(|one| one.history.as_deref().or(one.location.file.as_deref()));
    let mut files = Vec::from_iter(BTreeSet::from_iter(cited).into_iter().take(NAMED_MAX));
    if Invariant::is_among(&worst.id, &[Invariant::Rev, Invariant::Watch])
        && !files.contains(&REVISION_LOG)
    {
        files.push(REVISION_LOG);
    }
    files.push("plan.toml");
    Some(format!(
        "{} is {} in verdict.json, but the run's files no longer show why. Either a file is damaged (check {}), \
             or the checker has changed. If the files are intact, delete verdict.json and check the run again",
        keyquake_invariants::label(&worst.id),
        worst.verdict,
        files.join(", ")
    ))
}
