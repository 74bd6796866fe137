//! Packs run directories into archives for upload. Each run has one archive of results and one of bulky data.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context, bail};
use keyquake_record::facts_path;
use keyquake_results::{DATA, RunDir};
use tar::{Archive, Builder, EntryType};
use walkdir::WalkDir;

/// The zstd compression level.
const LEVEL: i32 = 1;
const HISTORY: &str = "history.kqh";

/// A part of a run directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunPart {
    /// The plan, verdict and report, which are kept when data is deleted to free space.
    Results,
    /// Histories, disks, logs and evidence.
    Data,
}

impl RunPart {
    /// Returns the name of this part's object in a share.
    pub fn object(self, run: &str) -> String {
        match self {
            RunPart::Results => format!("runs/{run}.tar.zst"),
            RunPart::Data => format!("data/{run}.tar.zst"),
        }
    }

    fn has(self, name: &str) -> bool {
        let is_data = DATA.contains(&name)
            || name == HISTORY
            || Path::new(name) == facts_path(Path::new(HISTORY));
        is_data == (self == RunPart::Data)
    }
}

/// Archives a part of a run to a file. Symlinks, pipes and sockets are skipped.
pub fn pack(run: &RunDir, part: RunPart, to: &Path) -> anyhow::Result<()> {
    let pack = || -> anyhow::Result<()> {
        let packer = zstd::Encoder::new(File::create(to)?, LEVEL)?;
        let mut archive = Builder::new(packer);
        let mut names = Vec::new();
        for entry in fs::read_dir(run.path())? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.retain(|name| part.has(name));
        // Add the history last, so that its presence implies that the rest of the run's data is there too.
        names.sort_by_key(|name| (name == HISTORY, name.clone()));
        for name in names {
            add(&mut archive, run.path(), Path::new(&name))?;
        }
        archive.into_inner()?.finish()?;
        Ok(())
    };
    pack().with_context(|| format!("failed to pack run {}", run.id()))
}

fn add(archive: &mut Builder<impl Write>, root: &Path, name: &Path) -> anyhow::Result<()> {
    for entry in WalkDir::new(root.join(name)).follow_root_links(false) {
        let entry = entry?;
        if entry.file_type().is_dir() || entry.file_type().is_file() {
            archive.append_path_with_name(entry.path(), entry.path().strip_prefix(root)?)?;
        }
    }
    Ok(())
}

/// Extracts a part of a run into its directory.
///
/// # Errors
/// If the archive is corrupt, or contains anything other than the files and directories of a run.
pub fn unpack(archive: impl Read, dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    let mut archive = Archive::new(zstd::Decoder::new(archive)?);
    archive.set_preserve_mtime(false);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let is_plain = matches!(
            entry.header().entry_type(),
            EntryType::Regular | EntryType::Directory | EntryType::GNUSparse
        );
        // `unpack_in` returns false for a path that escapes the directory.
        if !is_plain || !entry.unpack_in(dir)? {
            bail!(
                "unexpected entry {} in the archive of a run",
                entry.path()?.display()
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use keyquake_results::Runs;

    use super::*;

    #[test]
    fn both_parts_of_a_run_round_trip() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("runs/1");
        fs::create_dir_all(run.join("nodes/n1")).unwrap();
        for name in [
            "run.json",
            "report.html",
            "history.kqh",
            "history.facts.jsonl",
            "nodes/n1/wal",
        ] {
            fs::write(run.join(name), name).unwrap();
        }
        std::os::unix::fs::symlink("/etc/passwd", run.join("nodes/link")).unwrap();
        let found = Runs::at(dir.path().join("runs")).find("1").unwrap();
        let copy = dir.path().join("copy");
        let file = dir.path().join("file");
        for (part, has_history) in [(RunPart::Results, false), (RunPart::Data, true)] {
            pack(&found, part, &file).unwrap();
            unpack(File::open(&file).unwrap(), &copy).unwrap();
            assert_eq!(copy.join("history.kqh").exists(), has_history);
            assert_eq!(copy.join("history.facts.jsonl").exists(), has_history);
        }
        assert_eq!(
            fs::read_to_string(copy.join("nodes/n1/wal")).unwrap(),
            "nodes/n1/wal"
        );
        assert!(copy.join("report.html").exists() && !copy.join("nodes/link").exists());
        fs::write(&file, "no archive").unwrap();
        assert!(unpack(File::open(&file).unwrap(), &copy).is_err());
    }
}
