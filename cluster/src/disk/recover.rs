//! Moves the files from the disks of a run into the nodes' directories, and removes the disks.
//!
//! This needs nothing but the run directory, so it works the same way for a finished run and for a killed one. Every
//! step can be repeated after an interruption.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

use super::ballast::refused;
use super::mounts::{MountCall, Mounter};
use super::power::FILES;
use super::{DISKS, DiskError, NodeDirs};

/// Recovers the disks of the run in `run_dir`. `mounted` are its [mount points](super::mounts_of_run). Returns a
/// description of each step.
pub fn recover_disks(
    run_dir: &Path,
    mounted: &[PathBuf],
    mounter: &dyn Mounter,
) -> Result<Vec<String>, DiskError> {
    let dir = run_dir.join(DISKS);
    let unmount = |point: &PathBuf| match mounter.call(MountCall::Abort, point) {
        // `EINVAL` means that it is no longer mounted, because an earlier unmount has propagated to it.
        Err(error) if error.raw_os_error() != Some(libc::EINVAL) => {
            Err(refused("unmount", point)(error))
        }
        _ => Ok(format!("mount {}", point.display())),
    };
    // A tmpfs has the only copy of its files, so it is unmounted last.
    let (in_memory, others): (Vec<_>, Vec<_>) = mounted
        .iter()
        .partition(|point| point.parent() == Some(&dir));
    let mut done: Vec<String> = others
        .into_iter()
        .map(unmount)
        .collect::<Result<_, DiskError>>()?;
    let disks = match fs::read_dir(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(done),
        disks => disks.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    for disk in disks.map_err(refused("read", &dir))? {
        let node = NodeDirs::in_run(run_dir, &disk.file_name().to_string_lossy());
        for (name, seen) in node.parts() {
            let places = [disk.path().join(FILES).join(name), disk.path().join(name)];
            // A rename is enough if both paths are on the same file system.
            if let Some(kept) = places.iter().find(|kept| kept.is_dir())
                && fs::rename(kept, seen).is_err()
            {
                copy(kept, seen).map_err(refused("copy the files of a disk back to", seen))?;
            }
        }
        // A run without keys should have no key directory, so remove it if it is empty.
        let _ = fs::remove_dir(&node.keys);
    }
    for point in in_memory {
        done.push(unmount(point)?);
    }
    fs::remove_dir_all(&dir).map_err(refused("remove", &dir))?;
    done.push(format!("disks in {}", dir.display()));
    Ok(done)
}

/// Recursively copies the contents of one directory into another.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    let mut dirs = Vec::new();
    for entry in WalkDir::new(from).min_depth(1) {
        let entry = entry?;
        let (source, kind) = (entry.path(), entry.file_type());
        let target = to.join(source.strip_prefix(from).map_err(io::Error::other)?);
        // An interrupted copy may have left a link or a read-only file.
        let _ = fs::remove_file(&target);
        if kind.is_dir() {
            fs::create_dir_all(&target)?;
            dirs.push((target, source.metadata()?.permissions()));
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(source)?, &target)?;
        } else if kind.is_file() {
            fs::copy(source, &target)?;
        }
    }
    // A directory may be read-only, so its permissions are set after its contents.
    let mut dirs = dirs.into_iter().rev();
    dirs.try_for_each(|(dir, permissions)| fs::set_permissions(dir, permissions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OwnMounts;

    #[test]
    fn moves_the_backing_files_of_a_killed_run() {
        let run = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = run.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("disks/n1/files/data/wal/1", "entry");
        write("disks/n1/files/keys/sidecar", "keys");
        write("disks/n1/held/7", "removed");
        // The copy of the second node's files was interrupted.
        write("disks/n2/data/log", "complete");
        write("nodes/n2/log", "comp");
        recover_disks(run.path(), &[], &OwnMounts).unwrap();
        let read = |path: &str| fs::read_to_string(run.path().join(path)).unwrap();
        assert_eq!(read("nodes/n1/wal/1"), "entry");
        assert_eq!(read("nodes/n1.keys/sidecar"), "keys");
        assert_eq!(read("nodes/n2/log"), "complete");
        assert!(!run.path().join("disks").exists());
        assert_eq!(recover_disks(run.path(), &[], &OwnMounts).unwrap().len(), 0);
    }
}
