//! Keeps a private copy of each binary, so that rebuilding or removing it does not change what the nodes run.
//!
//! A node starts from the original path for as long as that file is unchanged, because a binary may look for files next
//! to itself. For the same reason, a script, an archive or a binary that loads libraries from `$ORIGIN` has no copy. A
//! change to such a file makes the run fail, and the next run uses the new file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use keyquake_docker::ImageSource;
use keyquake_plan::Programs;
use keyquake_systems::own_binary;
use nix::sys::memfd::{MFdFlags, memfd_create};

/// The binaries of one run, or of all runs of a command, as they were when first used.
#[derive(Debug, Default)]
pub struct PinnedBinaries(Mutex<BTreeMap<PathBuf, Arc<Pinned>>>);

#[derive(Debug)]
struct Pinned {
    version: Version,
    /// The copy has no name, so that a killed keyquake leaves nothing behind.
    copy: Option<File>,
}

/// The attributes that change if a file is replaced, rewritten or made unexecutable.
#[derive(Debug, PartialEq, Eq)]
struct Version {
    inode: (u64, u64),
    length: u64,
    modified: (i64, i64),
    is_executable: bool,
}

impl Version {
    fn of(metadata: &fs::Metadata) -> Version {
        Version {
            inode: (metadata.dev(), metadata.ino()),
            length: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            is_executable: metadata.mode() & 0o100 != 0,
        }
    }
}

impl Pinned {
    fn new(path: &Path) -> io::Result<Pinned> {
        // The kernel forbids writes to a running binary, so keyquake's own needs no copy.
        if path == own_binary() {
            let file = File::open("/proc/self/exe")?;
            let version = Version::of(&file.metadata()?);
            let copy = Some(file);
            return Ok(Pinned { version, copy });
        }
        let version = Version::of(&fs::metadata(path)?);
        let content = fs::read(path)?;
        let copy = is_relocatable(&content).then(|| {
            let mut copy = File::from(memfd_create("store", MFdFlags::MFD_CLOEXEC)?);
            copy.write_all(&content).map(|()| copy)
        });
        let copy = copy.transpose()?;
        Ok(Pinned { version, copy })
    }

    fn copy_path(&self) -> Option<PathBuf> {
        let descriptor = self.copy.as_ref()?.as_raw_fd();
        Some(format!("/proc/{}/fd/{descriptor}", std::process::id()).into())
    }

    fn is_at(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|metadata| Version::of(&metadata) == self.version)
    }
}

fn is_relocatable(content: &[u8]) -> bool {
    let mut origins = memchr::memmem::find_iter(content, "ORIGIN");
    content.starts_with(b"\x7fELF")
        && !origins.any(|at| content[..at].ends_with(b"$") || content[..at].ends_with(b"${"))
}

impl PinnedBinaries {
    fn all(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Arc<Pinned>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Pins a file for `run`, and for later runs of this command. A file that can't be read is skipped, because the
    /// checks before the run report that.
    pub(crate) fn pin_for(&self, run: &PinnedBinaries, path: &Path) {
        let (Ok(path), mut all) = (std::path::absolute(path), self.all()) else {
            return;
        };
        let is_usable = |pinned: &Arc<Pinned>| pinned.copy.is_some() || pinned.is_at(&path);
        let known = all.get(&path).cloned().filter(is_usable);
        if let Some(pinned) = known.or_else(|| Pinned::new(&path).ok().map(Arc::new)) {
            all.insert(path.clone(), pinned.clone());
            run.all().entry(path).or_insert(pinned);
        }
    }

    /// Pins the binaries among `programs` for `run`, and returns `programs` with their current locations.
    pub(crate) fn pin_programs(&self, run: &PinnedBinaries, programs: &Programs) -> Programs {
        let mut located = Programs::default();
        for (release, source) in programs.all() {
            let source = match source {
                ImageSource::Program(path) => {
                    self.pin_for(run, path);
                    ImageSource::Program(run.locate(path).unwrap_or_else(|_| path.clone()))
                }
                ImageSource::Named(_) => source.clone(),
            };
            located.add(release, source);
        }
        located
    }

    /// Returns the path from which this process and its children can read and execute the pinned content of a file.
    pub(crate) fn locate(&self, path: &Path) -> io::Result<PathBuf> {
        let absolute = std::path::absolute(path)?;
        match self.all().get(&absolute) {
            Some(pinned) if !pinned.is_at(&absolute) => pinned.copy_path().ok_or_else(|| {
                io::Error::other(format!(
                    "{} was changed or removed during the run; pass a copy that no build overwrites",
                    path.display()
                ))
            }),
            _ => Ok(path.to_owned()),
        }
    }

    /// Replaces the paths of changed files in a node's command line or environment. A copy is reached through a link in
    /// `links` that has the original's name, because some binaries behave according to their name.
    pub(crate) fn relocate<'a>(
        &self,
        texts: impl Iterator<Item = &'a mut String>,
        links: &Path,
    ) -> io::Result<()> {
        let all = self.all().clone();
        let changed = Vec::from_iter(all.iter().filter(|(path, pinned)| !pinned.is_at(path)));
        for text in texts {
            for (path, pinned) in &changed {
                let link = links.join(path.file_name().unwrap_or_default());
                for old in pinned.copy_path().iter().chain([*path]) {
                    let new = replace_path(text, &old.to_string_lossy(), &link.to_string_lossy());
                    if new != *text && !link.is_symlink() {
                        symlink(self.locate(path)?, &link)?;
                    }
                    *text = new;
                }
            }
        }
        Ok(())
    }
}

/// Replaces a path, except where it is only the start of a longer one.
fn replace_path(text: &str, old: &str, new: &str) -> String {
    let mut parts = text.split(old);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for rest in parts {
        let continues =
            rest.starts_with(|next: char| next.is_alphanumeric() || "-_./".contains(next));
        replaced.extend([if continues { old } else { new }, rest]);
    }
    replaced
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_binary_survives_being_overwritten_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        fs::copy("/bin/true", &path).unwrap();
        let (command, first, second) =
            <(PinnedBinaries, PinnedBinaries, PinnedBinaries)>::default();
        command.pin_for(&first, &path);
        assert_eq!(first.locate(&path).unwrap(), path);
        let succeeds = |run: &PinnedBinaries| {
            let status = Command::new(run.locate(&path).unwrap()).status();
            status.unwrap().success()
        };
        fs::copy("/bin/false", &path).unwrap();
        command.pin_for(&second, &path);
        assert!(succeeds(&first) && succeeds(&second));
        fs::remove_file(&path).unwrap();
        assert!(succeeds(&first));

        let (original, links) = (path.display(), tempfile::tempdir().unwrap());
        let mut command = format!("{original} --data {original}-data");
        first
            .relocate([&mut command].into_iter(), links.path())
            .unwrap();
        let link = links.path().join("store");
        assert_eq!(
            command,
            format!("{} --data {original}-data", link.display())
        );
        assert!(Command::new(link).status().unwrap().success());
    }

    #[test]
    fn a_changed_script_fails_only_the_run_that_had_started() {
        let script = tempfile::NamedTempFile::new().unwrap();
        let (command, first, second) =
            <(PinnedBinaries, PinnedBinaries, PinnedBinaries)>::default();
        command.pin_for(&first, script.path());
        fs::write(&script, "#!/bin/sh").unwrap();
        command.pin_for(&second, script.path());
        assert!(first.locate(script.path()).is_err());
        assert_eq!(second.locate(script.path()).unwrap(), script.path());
    }
}
