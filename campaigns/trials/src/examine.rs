//! Reads the record of a finished trial, on the trial's own thread.

use std::path::{Path, PathBuf};

use keyquake_runner::with_causes;

use super::engine::EndedTrial;
use super::read::read_ended;
use super::work_dir::remove;
use crate::{TrialNote, TrialRecord};

/// The record and directory of a trial. It is `None` if the trial was stopped, and an error if the trial has no
/// directory.
pub type ExaminedTrial = Result<Option<(TrialRecord, PathBuf)>, String>;

/// Stores `note`, which describes why the trial ran, and reads the trial's record. A trial without a verdict keeps
/// only its logs, because the disk may be full and the next trial needs the space.
pub fn examine(ended: EndedTrial, note: TrialNote) -> ExaminedTrial {
    let side_by_side = ended.side_by_side as u32;
    let Some(run) = ended.finished() else {
        return Ok(None);
    };
    let (folder, failed, run) = match run {
        Ok(run) => (run.folder.path().to_owned(), None, Some(run)),
        Err(error) => match &error.folder {
            Some(folder) => (folder.clone(), Some(error.to_string()), None),
            None => return Err(error.to_string()),
        },
    };
    let note = TrialNote {
        side_by_side,
        failed,
        ..note
    };
    let read = || {
        note.write(&folder)?;
        read_ended(&folder)
    };
    let read_with_room = || {
        make_room(&folder)?;
        if let Some(run) = run.as_ref().filter(|run| !run.is_stored) {
            run.folder.write_run(&run.info)?;
            run.folder.write_verdict(&run.judgement)?;
        }
        read()
    };
    let record = match &run {
        Some(run) if run.is_stored => read().or_else(|_| read_with_room()),
        _ => read_with_room(),
    };
    match record {
        Ok(record) => Ok(Some((record, folder))),
        Err(error) => {
            let reason = note.failed.unwrap_or_else(|| with_causes(&error));
            Err(match remove(&folder) {
                Ok(()) => reason,
                Err(error) => format!("{reason}; {}", with_causes(&error)),
            })
        }
    }
}

/// Deletes the largest files of a trial, but keeps its logs.
fn make_room(folder: &Path) -> anyhow::Result<()> {
    let mut all = ["nodes", "evidence"].into_iter();
    all.try_for_each(|name| remove(&folder.join(name)))
}
