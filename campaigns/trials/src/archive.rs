//! Keeps the record of every trial in `records/`, where it outlives its run directory.
//!
//! The trials that started in one hour share a compressed file with one line of JSON each. A later line replaces an
//! earlier one with the same ID.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use keyquake_results::write_atomically;
use rayon::prelude::*;

use crate::record::TrialRecord;

pub const RECORDS: &str = "records";
const SUFFIX: &str = ".jsonl.zst";

pub struct RecordArchive {
    dir: PathBuf,
}

/// Returns the name under which a run's record is archived, such as `20261124T15`.
pub fn hour(id: &str) -> String {
    id.chars()
        .filter(char::is_ascii_alphanumeric)
        .take(11)
        .collect()
}

impl RecordArchive {
    pub fn of(results: &Path) -> RecordArchive {
        RecordArchive {
            dir: results.join(RECORDS),
        }
    }

    /// Returns the size of the file of each hour.
    pub fn sizes(&self) -> BTreeMap<String, u64> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let size = |entry: fs::DirEntry| {
            let name = entry.file_name().to_str()?.strip_suffix(SUFFIX)?.to_owned();
            // A symbolic link may lead out of the results directory.
            Some((
                name,
                entry.metadata().ok().filter(fs::Metadata::is_file)?.len(),
            ))
        };
        entries.filter_map(size).collect()
    }

    /// Returns the records of one hour by ID.
    pub fn read(&self, hour: &str) -> anyhow::Result<BTreeMap<String, TrialRecord>> {
        let path = self.path(hour);
        let failed = || {
            format!(
                "failed to read the trial records in {}; restore or delete this file",
                path.display()
            )
        };
        let text =
            String::from_utf8(decompress(&path).with_context(failed)?).with_context(failed)?;
        let records: Result<Vec<TrialRecord>, _> =
            text.par_lines().map(serde_json::from_str).collect();
        Ok(records
            .with_context(failed)?
            .into_iter()
            .map(|one| (one.id.clone(), one))
            .collect())
    }

    /// Returns the records with these IDs, sorted by ID.
    pub fn records(&self, ids: &HashSet<&str>) -> anyhow::Result<Vec<TrialRecord>> {
        let mut all = Vec::new();
        for hour in BTreeSet::from_iter(ids.iter().map(|id| hour(id))) {
            all.extend(
                self.read(&hour)?
                    .into_values()
                    .filter(|one| ids.contains(&*one.id)),
            );
        }
        ensure!(
            all.len() == ids.len(),
            "some trial records are missing from {}; delete .campaign next to it, and run the command again",
            self.dir.display()
        );
        Ok(all)
    }

    /// Adds records of one hour, and returns the new size of its file. A corrupt file is set aside.
    pub fn append(&self, hour: &str, records: &[&TrialRecord]) -> anyhow::Result<u64> {
        let path = self.path(hour);
        let append = || -> anyhow::Result<u64> {
            fs::create_dir_all(&self.dir)?;
            // `keyquake delete` adds records while a campaign is running.
            let lock = File::create(self.dir.join(".lock"))?;
            lock.lock()?;
            let mut text = decompress(&path).or_else(|error| match error.raw_os_error() {
                Some(_) => Err(error),
                None => fs::rename(&path, path.with_extension("damaged")).map(|()| Vec::new()),
            })?;
            for record in records {
                serde_json::to_writer(&mut text, record)?;
                text.push(b'\n');
            }
            let packed = zstd::encode_all(&*text, 1)?;
            write_atomically(&path, &packed)?;
            Ok(packed.len() as u64)
        };
        append().with_context(|| format!("failed to add trial records to {}", path.display()))
    }

    fn path(&self, hour: &str) -> PathBuf {
        self.dir.join(format!("{hour}{SUFFIX}"))
    }
}

fn decompress(path: &Path) -> io::Result<Vec<u8>> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        file => zstd::decode_all(file?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_record_wins_and_a_corrupt_file_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let archive = RecordArchive::of(dir.path());
        let record = |entries| TrialRecord {
            id: "a".to_owned(),
            entries,
            ..TrialRecord::default()
        };
        archive.append("a", &[&record(1)]).unwrap();
        let size = archive.append("a", &[&record(2)]).unwrap();
        assert_eq!(archive.sizes(), [("a".to_owned(), size)].into());
        assert_eq!(archive.read("a").unwrap()["a"].entries, 2);
        fs::write(archive.path("a"), "torn").unwrap();
        assert!(archive.read("a").is_err());
        archive.append("a", &[&record(3)]).unwrap();
        assert_eq!(archive.read("a").unwrap()["a"].entries, 3);
        assert!(dir.path().join("records/a.jsonl.damaged").exists());
    }
}
