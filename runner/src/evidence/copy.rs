//! Copies files into the evidence directory, storing each version only once. A file that has not changed since its
//! last copy becomes a hard link to that copy. Holes in sparse files are skipped.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

/// Copies files and tracks the latest copy of each, by device and inode.
#[derive(Default)]
pub struct Copier {
    known: HashMap<(u64, u64), (Version, PathBuf, u64)>,
    /// The total size of the copies in bytes.
    pub bytes: u64,
    /// The size that the hard links would add if they were copies.
    pub linked_bytes: u64,
}

/// The file attributes that change whenever the contents do.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    length: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Version {
    fn of(about: &Metadata) -> Version {
        Version {
            length: about.len(),
            modified: (about.mtime(), about.mtime_nsec()),
            changed: (about.ctime(), about.ctime_nsec()),
        }
    }
}

impl Copier {
    /// Copies a directory recursively. Files that disappear during the copy are skipped.
    pub fn dir(&mut self, from: &Path, to: &Path) -> Result<(), String> {
        let failed = |path: &Path, error| format!("{}: {error}", path.display());
        fs::create_dir_all(to).map_err(|error| failed(to, error))?;
        for entry in WalkDir::new(from).min_depth(1) {
            let entry = match entry {
                Ok(entry) => entry,
                Err(error)
                    if error.io_error().map(io::Error::kind) == Some(io::ErrorKind::NotFound) =>
                {
                    continue;
                }
                Err(error) => return Err(error.to_string()),
            };
            let path = entry.path();
            let target = to.join(path.strip_prefix(from).map_err(|error| error.to_string())?);
            if entry.file_type().is_dir() {
                fs::create_dir_all(&target).map_err(|error| failed(&target, error))?;
            } else if !entry.path_is_symlink() {
                self.file(path, &target)
                    .map_err(|error| failed(path, error))?;
            }
        }
        Ok(())
    }

    fn file(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let about = match fs::metadata(from) {
            Ok(about) if about.is_file() => about,
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        let (file_id, version) = ((about.dev(), about.ino()), Version::of(&about));
        if let Some((known, copy, bytes)) = self.known.get(&file_id)
            && *known == version
            && fs::hard_link(copy, to).is_ok()
        {
            self.linked_bytes += bytes;
            return Ok(());
        }
        let bytes = keyquake_audit::copy_sparse(from, to)?;
        self.bytes += bytes;
        self.known.insert(file_id, (version, to.to_owned(), bytes));
        Ok(())
    }

    /// Copies the files under a directory that have been deleted but that a process still has open. Returns the number
    /// of files, or 0 if the process can't be inspected, for example because it belongs to another user.
    pub fn deleted(&mut self, pid: u32, below: &Path, to: &Path) -> Result<u32, String> {
        const MARK: &str = " (deleted)";
        let Ok(links) = fs::read_dir(format!("/proc/{pid}/fd")) else {
            return Ok(0);
        };
        let mut found = 0;
        for link in links.flatten().map(|entry| entry.path()) {
            let Ok(name) = fs::read_link(&link) else {
                continue;
            };
            let name = name.to_string_lossy().into_owned();
            let Some(name) = name.strip_suffix(MARK).map(Path::new) else {
                continue;
            };
            if !name.starts_with(below) || !link.is_file() {
                continue;
            }
            let file = name.file_name().unwrap_or_default().to_string_lossy();
            let target = to.join(format!("{found}-{file}"));
            let copied = fs::create_dir_all(to).and_then(|()| self.file(&link, &target));
            copied.map_err(|error| format!("{}: {error}", name.display()))?;
            found += 1;
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn links_unchanged_files_and_copies_changed_ones() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::create_dir_all(from.join("below")).unwrap();
        fs::write(from.join("stays"), b"0123456789").unwrap();
        fs::write(from.join("below/grows"), b"01234").unwrap();
        let mut copier = Copier::default();
        copier.dir(&from, &to.join("1")).unwrap();
        assert_eq!(copier.bytes, 15);
        let mut grows = fs::OpenOptions::new()
            .append(true)
            .open(from.join("below/grows"))
            .unwrap();
        grows.write_all(b"567").unwrap();
        copier.dir(&from, &to.join("2")).unwrap();
        assert_eq!((copier.bytes, copier.linked_bytes), (15 + 8, 10));
        let ino = |path: &str| fs::metadata(to.join(path)).unwrap().ino();
        assert_eq!(ino("1/stays"), ino("2/stays"));
        assert_ne!(
            ino("1/stays"),
            fs::metadata(from.join("stays")).unwrap().ino()
        );
        assert_eq!(fs::read(to.join("1/below/grows")).unwrap(), b"01234");
        assert_eq!(fs::read(to.join("2/below/grows")).unwrap(), b"01234567");
        copier.dir(&dir.path().join("none"), &to.join("3")).unwrap();
        assert!(to.join("3").is_dir());
    }

    #[test]
    fn copies_deleted_files_that_are_still_open() {
        let dir = tempfile::tempdir().unwrap();
        let deleted = dir.path().join("table");
        let mut file = fs::File::create(&deleted).unwrap();
        file.write_all(b"still here").unwrap();
        fs::remove_file(&deleted).unwrap();
        let to = dir.path().join("deleted");
        let mut copier = Copier::default();
        let own = std::process::id();
        assert_eq!(copier.deleted(own, dir.path(), &to), Ok(1));
        assert_eq!(fs::read(to.join("0-table")).unwrap(), b"still here");
        drop(file);
        assert_eq!(copier.deleted(own, dir.path(), &to), Ok(0));
    }
}
