//! Formats the progress messages of a campaign.

use keyquake_trials::TrialRecord;

/// Formats a percentage. It is rounded down, so that 100 % means that nothing is missing.
pub fn percent(part: usize, all: usize) -> String {
    format!("{} %", (part * 100).checked_div(all).unwrap_or(0))
}

/// Returns a short description of a trial's result.
pub fn how(trial: &TrialRecord) -> String {
    let verdict = match (trial.verdict, trial.occurrences.as_slice()) {
        (None, _) => format!("failed to run: {}", trial.failure()),
        (Some(verdict), []) => format!("is {verdict}"),
        (Some(_), occurrences) => {
            let ids: Vec<_> = occurrences.iter().map(|one| one.signature.id()).collect();
            format!("shows {}", ids.join(", "))
        }
    };
    if trial.note.counts || trial.verdict.is_none() {
        verdict
    } else {
        format!("{verdict} (not counted because the host was busy)")
    }
}
