//! `evidence/manifest.json`: the size and checksum of each file that the checkers read, as of the end of the run.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::{fs, io};

use keyquake_audit::{SparseFile, files_below};
use keyquake_cluster::KMS_RECORD_FILE;
use keyquake_record::{counted, facts_path, grouped};
use keyquake_results::{RunDir, SCRATCH, write_atomically};
use keyquake_systems::KeyFiles;
use keyquake_workloads::HISTORIES;
use serde::{Deserialize, Serialize};

pub const MANIFEST_FILE: &str = "evidence/manifest.json";

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    /// The files, by their paths relative to the run directory.
    files: BTreeMap<String, FileSummary>,
}

#[derive(Serialize, Deserialize)]
struct FileSummary {
    bytes: u64,
    checksum: u32,
}

/// Checksums by device, inode and length. Most files in the copies of a disk are hard links to an earlier copy.
#[derive(Default)]
struct Checksums(HashMap<((u64, u64), u64), u32>);

impl Checksums {
    /// Summarizes at most the first `limit` bytes of a file.
    fn summarize(&mut self, path: &Path, limit: u64) -> io::Result<FileSummary> {
        // Opening a named pipe would block.
        if !fs::metadata(path)?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let file = SparseFile::open(path)?;
        let bytes = file.length().min(limit);
        let identity = (file.inode(), bytes);
        let checksum = match self.0.get(&identity) {
            Some(known) => *known,
            None => file.checksum(bytes)?,
        };
        self.0.insert(identity, checksum);
        Ok(FileSummary { bytes, checksum })
    }
}

impl Manifest {
    /// Writes the manifest of a run that has just ended. It omits `run.json`, which is rewritten when a run is moved.
    pub fn write(run: &RunDir) -> anyhow::Result<()> {
        let root = run.path();
        let mut paths = vec![
            run.plan(),
            run.history(),
            facts_path(&run.history()),
            KeyFiles::of_run(root).kek(),
            root.join(KMS_RECORD_FILE),
        ];
        // A run has only some of these files, and the checkers report those that are already unreadable.
        for dir in [
            root.join(HISTORIES),
            run.logs(),
            run.nodes(),
            root.join(SCRATCH),
            run.evidence(),
        ] {
            paths.extend(files_below(&dir).unwrap_or_default());
        }
        let mut checksums = Checksums::default();
        let files = paths.iter().filter_map(|path| {
            let name = path.strip_prefix(root).ok()?.to_str()?;
            Some((name.to_owned(), checksums.summarize(path, u64::MAX).ok()?))
        });
        let json = serde_json::to_vec(&Manifest {
            files: files.collect(),
        })?;
        // If this fails, the write below reports the error with its path.
        let _ = fs::create_dir(run.evidence());
        Ok(write_atomically(&root.join(MANIFEST_FILE), &json)?)
    }

    pub fn read(run: &RunDir) -> io::Result<Manifest> {
        Ok(serde_json::from_slice(&fs::read(
            run.path().join(MANIFEST_FILE),
        )?)?)
    }

    /// Returns each file that differs from the manifest, with a phrase that describes the difference.
    pub fn differences(self, run: &RunDir) -> BTreeMap<String, String> {
        let mut checksums = Checksums::default();
        let differences = self.files.into_iter().filter_map(|(name, recorded)| {
            let path = run.path().join(&name);
            // The last output of a process can reach its log after the run has ended.
            let limit = if path.starts_with(run.logs()) {
                recorded.bytes
            } else {
                u64::MAX
            };
            let problem = match checksums.summarize(&path, limit) {
                Err(error) => unreadable(&error),
                Ok(found) if found.bytes != recorded.bytes => format!(
                    "has {} instead of {}",
                    counted(found.bytes, "byte"),
                    grouped(recorded.bytes)
                ),
                Ok(found) if found.checksum != recorded.checksum => {
                    "was modified after the run".to_owned()
                }
                Ok(_) => return None,
            };
            Some((name, problem))
        });
        differences.collect()
    }
}

/// Describes a read error as a phrase that follows the file's name.
pub fn unreadable(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "is missing".to_owned(),
        _ => format!("is unreadable ({error})"),
    }
}
