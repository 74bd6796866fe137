//! The words for a campaign's progress.

use keyquake_trials::TrialRecord;

/// A whole number of percent, which is 100 only if nothing is missing.
pub fn percent(part: usize, all: usize) -> String {
    format!("{} %", (part * 100).checked_div(all).unwrap_or(0))
}

/// The result of a trial in a few words.
pub fn how(trial: &TrialRecord) -> String {
    let verdict = match (trial.verdict, trial.sightings.as_slice()) {
        (None, _) => format!("could not be run: {}", trial.failure()),
        (Some(verdict), []) => format!("is {verdict}"),
        (Some(_), sightings) => {
            let ids: Vec<_> = sightings.iter().map(|one| one.signature.id()).collect();
            format!("shows {}", ids.join(", "))
        }
    };
    match trial.note.counts || trial.verdict.is_none() {
        true => verdict,
        false => format!("{verdict}, which does not count: the machine was busy"),
    }
}
