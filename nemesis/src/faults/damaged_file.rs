//! Damages one file of a data directory in place, and undoes that damage. All functions block on disk I/O.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use keyquake_cluster::path_ends_with;
use walkdir::WalkDir;

use crate::rng::SeededRng;

static ZEROS: [u8; 4096] = [0; 4096];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Flip,
    Truncate,
}

/// The contents of a file. Stores preallocate their logs with zeros, and damaging those zeros would have no effect.
#[derive(PartialEq, Eq)]
struct Contents {
    /// The bytes up to and including the last nonzero byte.
    data: Vec<u8>,
    length: u64,
}

impl Contents {
    fn read(path: &Path) -> io::Result<Self> {
        let mut data = fs::read(path)?;
        let length = data.len() as u64;
        // Comparing whole pages is much faster than comparing bytes.
        while data.ends_with(&ZEROS) {
            data.truncate(data.len() - ZEROS.len());
        }
        while data.last() == Some(&0) {
            data.pop();
        }
        data.shrink_to_fit();
        Ok(Self { data, length })
    }
}

/// A file that has been damaged.
pub(super) struct DamagedFile {
    path: PathBuf,
    /// The path within the data directory.
    name: PathBuf,
    damage: Damage,
    /// The offset of the flipped byte, or the length after truncation.
    offset: usize,
    original: Contents,
    damaged: Contents,
}

impl DamagedFile {
    /// Damages a file under `dir` that matches `pattern`. `seed` selects the file and the position. Returns `None` if
    /// no such file has any data.
    pub(super) fn create(
        dir: &Path,
        pattern: &str,
        damage: Damage,
        seed: u64,
    ) -> io::Result<Option<Self>> {
        let mut rng = SeededRng::new(*b"keyquake damage  ________ file 1", seed);
        let mut names = files(dir)?;
        // Prefix each path with `data/`, so that the pattern matches the same files as it does for the disk faults.
        names.retain(|name| path_ends_with(&format!("data/{}", name.display()), pattern));
        names.sort();
        for name in rng.shuffled(&names) {
            let path = dir.join(&name);
            let original = Contents::read(&path)?;
            if original.data.is_empty() {
                continue;
            }
            let offset = rng.below(original.data.len() as u64) as usize;
            let file = File::options().write(true).open(&path)?;
            match damage {
                Damage::Flip => {
                    let flipped = original.data[offset] ^ (1_u8 << rng.below(8));
                    file.write_all_at(&[flipped], offset as u64)?;
                }
                Damage::Truncate => file.set_len(offset as u64)?,
            }
            // Sync the file, because a later power loss would otherwise undo the damage.
            file.sync_all()?;
            let damaged = Contents::read(&path)?;
            return Ok(Some(Self {
                path,
                name,
                damage,
                offset,
                original,
                damaged,
            }));
        }
        Ok(None)
    }

    /// Checks that the injected damage is still present, without reading the whole file.
    pub(super) fn is_damaged(&self) -> io::Result<bool> {
        let file = File::open(&self.path)?;
        match self.damage {
            Damage::Flip => {
                let mut byte = [0_u8];
                file.read_exact_at(&mut byte, self.offset as u64)?;
                Ok(byte[0] != self.original.data[self.offset])
            }
            Damage::Truncate => Ok(file.metadata()?.len() == self.offset as u64),
        }
    }

    /// Restores the original contents, unless the file has been changed or removed since it was damaged. Returns
    /// whether it was restored.
    pub(super) fn repair(&self) -> io::Result<bool> {
        if !self.path.is_file() || Contents::read(&self.path)? != self.damaged {
            return Ok(false);
        }
        let file = File::options().write(true).open(&self.path)?;
        file.write_all_at(&self.original.data[self.offset..], self.offset as u64)?;
        file.set_len(self.original.length)?;
        file.sync_all()?;
        Ok(true)
    }
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, offset, used) = (self.name.display(), self.offset, self.original.data.len());
        match self.damage {
            Damage::Flip => write!(f, "`{name}` has a flipped bit in byte {offset} of {used}"),
            Damage::Truncate => write!(f, "`{name}` is truncated to {offset} of {used} bytes"),
        }
    }
}

/// Returns the regular files under `root`, relative to it. Symbolic links are not followed.
fn files(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in WalkDir::new(root) {
        let entry = entry?;
        if entry.file_type().is_file() {
            found.extend(entry.path().strip_prefix(root).map(Path::to_owned));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a data directory, and the path and contents of its only file with data, a preallocated log.
    fn data_dir() -> (tempfile::TempDir, PathBuf, Vec<u8>) {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("wal/1.log");
        let bytes = [vec![7_u8; 100], vec![0; 10_000]].concat();
        fs::create_dir(dir.path().join("wal")).unwrap();
        fs::write(&log, &bytes).unwrap();
        fs::write(dir.path().join("lock"), "").unwrap();
        fs::write(dir.path().join("wal/2.log"), ZEROS).unwrap();
        (dir, log, bytes)
    }

    #[test]
    fn damages_data_instead_of_padding_and_repairs_it() {
        let (dir, log, bytes) = data_dir();
        for damage in [Damage::Flip, Damage::Truncate] {
            for seed in 0..5 {
                let file = DamagedFile::create(dir.path(), "*", damage, seed);
                let file = file.unwrap().unwrap();
                assert!(file.is_damaged().unwrap(), "{file}");
                assert!(!fs::read(&log).unwrap().starts_with(&bytes[..100]));
                assert!(file.repair().unwrap());
                assert!(!file.is_damaged().unwrap(), "{file}");
                assert_eq!(fs::read(&log).unwrap(), bytes);
            }
        }
    }

    #[test]
    fn never_discards_what_the_node_wrote() {
        let (dir, log, _) = data_dir();
        let file = DamagedFile::create(dir.path(), "wal/*", Damage::Truncate, 1);
        let file = file.unwrap().unwrap();
        fs::write(&log, "a vote").unwrap();
        assert!(!file.repair().unwrap());
        assert_eq!(fs::read_to_string(&log).unwrap(), "a vote");
        fs::remove_file(&log).unwrap();
        assert!(!file.repair().unwrap());
    }

    #[test]
    fn needs_a_matching_file_with_data() {
        let (dir, ..) = data_dir();
        for pattern in ["lock", "2.log", "*.db"] {
            let file = DamagedFile::create(dir.path(), pattern, Damage::Flip, 0);
            assert!(file.unwrap().is_none(), "{pattern}");
        }
    }
}
