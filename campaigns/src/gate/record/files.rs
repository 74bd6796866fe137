//! Stores the records of one store's builds in a results directory.
//!
//! A record is a file of JSON lines: a header, and then one trial per line. Its name starts with the time of its
//! creation. Only `gate --record` and the merge of its shards write these files. A gate notes in its own cache which
//! record a build that has passed inherits, so that CI can cache both directories independently.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use keyquake_results::{counted, write_atomically};
use keyquake_trials::clock;
use keyquake_trials::progress::warn;
use serde::{Deserialize, Serialize};

use super::GateRecord;
use crate::gate::cache::{self, key};
use crate::gate::log::GateTrial;

/// The directory of the records, within the results directory.
const DIRECTORY: &str = ".gate-record";
const FORMAT: u32 = 1;
/// The number of builds whose records are kept.
const BUILDS_MAX: usize = 30;

#[derive(Serialize, Deserialize)]
struct Header {
    format: u32,
    build: String,
}

pub struct RecordFiles {
    directory: PathBuf,
    /// The directory in which a file for each build that has passed a gate names the recorded build.
    heirs: PathBuf,
}

impl RecordFiles {
    pub fn at(results: &Path, system: &str) -> RecordFiles {
        RecordFiles {
            directory: results.join(DIRECTORY).join(key(&[system])),
            heirs: results
                .join(cache::DIRECTORY)
                .join("heirs")
                .join(key(&[system])),
        }
    }

    /// Returns the record of a build, or else the one that it has inherited.
    pub fn find(&self, build: &str) -> anyhow::Result<Option<GateRecord>> {
        let inherited = || self.path(&cache::read::<String>(&self.heirs.join(key(&[build])))?);
        self.path(build)
            .or_else(inherited)
            .as_deref()
            .map(read)
            .transpose()
    }

    /// Returns the record that was started before that of a build.
    pub fn before(&self, build: &str) -> anyhow::Result<Option<GateRecord>> {
        let own = self.path(build);
        let earlier = self
            .paths()
            .into_iter()
            .take_while(|path| Some(path) != own.as_ref());
        earlier.last().as_deref().map(read).transpose()
    }

    /// Lets a build that has passed a gate inherit the record that the gate used.
    pub fn carry_over(&self, recorded: &str, heir: &str) {
        cache::write(&self.heirs.join(key(&[heir])), &recorded);
    }

    /// Adds trials to the record of a build, which is created if necessary. Also deletes outdated trials and records.
    pub fn extend(&self, build: &str, trials: Vec<GateTrial>) -> anyhow::Result<GateRecord> {
        let stored = self.path(build);
        let mut record = match &stored {
            Some(path) => read(path)?,
            None => GateRecord {
                build: build.to_owned(),
                trials: Vec::new(),
            },
        };
        record.extend(trials);
        if record.trials.is_empty() {
            return Ok(record);
        }
        let created = clock::timestamp().strftime("%Y%m%dT%H%M%SZ");
        let path =
            stored.unwrap_or_else(|| self.directory.join(format!("{created}{}", suffix(build))));
        let mut text = line(&Header {
            format: FORMAT,
            build: build.to_owned(),
        })?;
        for one in &record.trials {
            text += &line(one)?;
        }
        fs::create_dir_all(&self.directory)
            .with_context(|| format!("failed to create {}", self.directory.display()))?;
        write_atomically(&path, text.as_bytes())?;
        for old in self
            .paths()
            .iter()
            .rev()
            .skip(BUILDS_MAX)
            .filter(|old| **old != path)
        {
            fs::remove_file(old).with_context(|| format!("failed to remove {}", old.display()))?;
        }
        Ok(record)
    }

    /// Like [`Self::extend`] for one trial, without rewriting the file.
    pub fn append(&self, build: &str, trial: &GateTrial) -> anyhow::Result<()> {
        let Some(path) = self.path(build) else {
            return self.extend(build, vec![trial.clone()]).map(drop);
        };
        let (file, text) = (OpenOptions::new().append(true).open(&path), line(trial)?);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("failed to write {}", path.display()))
    }

    fn path(&self, build: &str) -> Option<PathBuf> {
        let suffix = suffix(build);
        self.paths()
            .into_iter()
            .find(|path| path.to_string_lossy().ends_with(&suffix))
    }

    /// Returns the files of all records, oldest first.
    fn paths(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.directory).inspect_err(|error| {
            if error.kind() != ErrorKind::NotFound {
                warn(format_args!(
                    "failed to read {}: {error}",
                    self.directory.display()
                ));
            }
        });
        let paths = entries
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let mut paths =
            Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|one| one == "jsonl")));
        paths.sort();
        paths
    }
}

fn suffix(build: &str) -> String {
    format!("-{}.jsonl", key(&[build]))
}

fn line(value: &impl Serialize) -> serde_json::Result<String> {
    Ok(serde_json::to_string(value)? + "\n")
}

/// Skips damaged trials, such as the last one of a process that was killed, and those whose findings have outdated names.
fn read(path: &Path) -> anyhow::Result<GateRecord> {
    let failed = || {
        format!(
            "failed to read the record {}; delete it, and record the build again",
            path.display()
        )
    };
    let bytes = fs::read(path).with_context(failed)?;
    let mut lines = bytes
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.trim_ascii().is_empty());
    let Header { format, build } =
        serde_json::from_slice(lines.next().unwrap_or_default()).with_context(failed)?;
    ensure!(
        format <= FORMAT,
        "the record {} has unsupported format {format} (this version of keyquake supports up to {FORMAT})",
        path.display()
    );
    let all = lines.clone().count();
    let mut trials =
        Vec::from_iter(lines.filter_map(|line| serde_json::from_slice::<GateTrial>(line).ok()));
    if trials.len() < all {
        warn(format_args!(
            "skipping {} of the record {}",
            counted(all - trials.len(), "damaged line"),
            path.display()
        ));
    }
    trials.retain(|one| one.trial.has_current_ids());
    Ok(GateRecord { build, trials })
}
