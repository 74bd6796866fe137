//! Reads the result of a trial of a gate or of a record, on the trial's own thread.

use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_runner::StartFailure;
use keyquake_trials::engine::FinishedTrial;
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::work_dir::discard;
use keyquake_trials::{StartupExit, TrialNote, TrialRecord};

use super::builds::is_previous;

/// Also returns why the cluster did not start, if the store is the cause.
pub(crate) fn examine(
    plan: &Plan,
    mut finished: FinishedTrial,
    mut note: TrialNote,
) -> (ExaminedTrial, Option<StartFailure>) {
    // A signal must not erase a violation that the trial had already caused.
    finished.was_stopped &= !finished
        .run
        .as_ref()
        .is_ok_and(|run| run.judgement.verdict == Verdict::Violated);
    let error = finished.run.as_ref().err();
    if let Some(error) = error.filter(|error| error.is_setup_failure()) {
        // Neither build has run, so this is no sample that a comparison could use.
        error.folder.iter().for_each(|dir| discard(dir));
        return (Err(error.to_string()), None);
    }
    let failure = error
        .and_then(|error| error.cause.downcast_ref::<StartFailure>())
        .cloned();
    // An upgrade starts on the previous release, whose exit is no finding of the candidate.
    if let Some(StartFailure::Exit { log_line, .. }) = &failure
        && !is_previous(&plan.cluster.release)
    {
        note.startup_exit = Some(StartupExit {
            log_line: log_line.clone(),
        });
    }
    (keyquake_trials::examine::examine(finished, note), failure)
}

/// Describes a trial's result after its name, as in "is valid".
pub(crate) fn outcome(trial: &TrialRecord) -> String {
    let ids = Vec::from_iter(trial.occurrences.iter().map(|one| one.signature.id()));
    let verdict = trial
        .verdict
        .map_or("has no verdict".to_owned(), |verdict| {
            format!("is {verdict}")
        });
    match &trial.note.failed {
        _ if !ids.is_empty() => format!("{verdict} ({})", ids.join(", ")),
        Some(reason) => format!("{verdict}: {reason}"),
        None => verdict,
    }
}
