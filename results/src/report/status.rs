//! How verdicts are marked and counted. An invariant that was not exercised is never presented as passed.

use keyquake_invariants::label;
use keyquake_judge::{EncryptionStats, InvariantVerdict, Judgement, Verdict};
use keyquake_record::counted;

/// Returns a symbol that identifies the verdict without color.
pub fn symbol(verdict: Verdict) -> char {
    match verdict {
        Verdict::Valid => '✓',
        Verdict::Violated => '✗',
        Verdict::Inconclusive => '?',
    }
}

/// Returns the symbol for [`InvariantVerdict::status`].
pub fn invariant_symbol(invariant: &InvariantVerdict) -> char {
    if invariant.is_unexercised() {
        '–'
    } else {
        symbol(invariant.verdict)
    }
}

/// Counts the invariants by status: "1 violated, 24 passed, 3 not exercised".
pub fn tally(judgement: &Judgement) -> String {
    let all = || judgement.invariants.iter();
    let with = |verdict| all().filter(|one| one.verdict == verdict).count();
    let unexercised = all().filter(|one| one.is_unexercised()).count();
    let counts = [
        (with(Verdict::Violated), "violated"),
        (with(Verdict::Inconclusive), "inconclusive"),
        (with(Verdict::Valid) - unexercised, "passed"),
        (unexercised, InvariantVerdict::UNEXERCISED),
    ];
    let parts = counts.into_iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(parts.map(|(count, status)| format!("{count} {status}"))).join(", ")
}

/// Lists what the verdicts do not cover, with one item per invariant.
pub fn unchecked(judgement: &Judgement) -> impl Iterator<Item = String> {
    let partial = judgement
        .invariants
        .iter()
        .filter(|one| !one.unchecked.is_empty());
    partial.map(|one| format!("{}: {}", label(&one.id), one.unchecked.join("; ")))
}

/// Describes how many ciphertexts the audit read, and which encryption checks did not apply.
pub fn encryption_coverage(stats: &EncryptionStats) -> String {
    let read = format!(
        "The audit read {}.",
        counted(stats.ciphertexts, "ciphertext")
    );
    if stats.not_applicable.is_empty() {
        return read;
    }
    let labels = Vec::from_iter(stats.not_applicable.iter().map(|id| label(id)));
    format!("{read} Not applicable: {}.", labels.join(", "))
}
