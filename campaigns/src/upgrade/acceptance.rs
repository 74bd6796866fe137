//! The rules for entries without an `id-version`, which were written before violations were grouped by their evidence.

use keyquake_findings::{FindingOccurrence, Signature};

/// Returns whether a consequence must follow from the accepted finding. Otherwise, it suffices that both are in one trial.
pub fn needs_proven_cause(id_version: u32) -> bool {
    id_version > 0
}

/// Returns whether an entry lists an occurrence among its consequences. The closures match the entry's own ID and its
/// symptoms. Without an `id-version`, one of today's findings may consist of both.
pub fn is_named_consequence(
    id_version: u32,
    one: &FindingOccurrence,
    names: impl Fn(&Signature) -> bool,
    is_symptom: impl Fn(&Signature) -> bool,
) -> bool {
    match id_version {
        0 => !names(&one.signature) && one.was_named(0, |name| names(name) || is_symptom(name)),
        _ => one.was_named(id_version, is_symptom),
    }
}
