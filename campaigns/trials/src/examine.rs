//! Reads the record of a finished trial, on the trial's own thread.

use std::path::{Path, PathBuf};

use keyquake_runner::{with_causes, with_relative_paths};

use super::engine::FinishedTrial;
use super::read::record_finished;
use super::work_dir::{discard, remove};
use crate::{TrialNote, TrialRecord};

/// The record and directory of a trial. It is `None` if the trial was stopped, and an error if the trial has no
/// directory.
pub type ExaminedTrial = Result<Option<(TrialRecord, PathBuf)>, String>;

/// Stores `note`, which describes why the trial ran, and reads the trial's record. A trial without a verdict keeps
/// only its logs, because the disk may be full and the next trial needs the space.
pub fn examine(finished: FinishedTrial, note: TrialNote) -> ExaminedTrial {
    let parallel = finished.parallel as u32;
    let Some(run) = finished.finished() else {
        return Ok(None);
    };
    let (dir, failed, run) = match run {
        Ok(run) => (run.folder.path().to_owned(), None, Some(run)),
        Err(error) => match &error.folder {
            Some(dir) => {
                let reason = with_relative_paths(&error.to_string(), dir);
                (dir.clone(), Some(reason), None)
            }
            None => return Err(error.to_string()),
        },
    };
    let note = TrialNote {
        parallel,
        failed,
        ..note
    };
    let read = || {
        note.write(&dir)?;
        record_finished(&dir)
    };
    let free_space_and_read = || {
        free_space(&dir);
        if let Some(run) = run.as_ref().filter(|run| !run.is_stored) {
            run.folder.write_run(&run.info)?;
            run.folder.write_verdict(&run.judgement)?;
        }
        read()
    };
    let record = match &run {
        Some(run) if run.is_stored => read().or_else(|_| free_space_and_read()),
        _ => free_space_and_read(),
    };
    match record {
        Ok(record) => Ok(Some((record, dir))),
        Err(error) => {
            let reason = note.failed.unwrap_or_else(|| with_causes(&error));
            Err(match remove(&dir) {
                Ok(()) => reason,
                Err(error) => format!("{reason}; {}", with_causes(&error)),
            })
        }
    }
}

/// Deletes the largest files of a trial, but keeps its logs.
fn free_space(dir: &Path) {
    for name in ["nodes", "evidence"] {
        discard(&dir.join(name));
    }
}
