//! Fills a node's disk with ballast, a file whose only purpose is to take up space.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use super::DiskError;

/// The name of the file that fills the disk.
const BALLAST: &str = "ballast";
/// The name of a test file that is written to verify that the disk has free space again.
const TRIAL: &str = "trial";
/// The write size in bytes while there is plenty of free space.
const BLOCK: usize = 1 << 20;
/// The smallest write size to try. The kernel allocates space in pages.
const PAGE: usize = 4096;

#[derive(Clone, Debug)]
pub struct Disk {
    pub(super) root: PathBuf,
    /// The mounted data directory of the node.
    pub(super) data: PathBuf,
}

/// The result of filling a disk until a one-page write failed with `ENOSPC`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFill {
    /// The total size of the ballast in bytes.
    pub ballast: u64,
    /// The bytes of ballast that this call added.
    pub added: u64,
}

impl Disk {
    /// Appends ballast until not even one page can be written. Blocks on disk I/O.
    pub fn fill(&self) -> Result<DiskFill, DiskError> {
        let path = self.root.join(BALLAST);
        let failed = refused("write", &path);
        let opened = OpenOptions::new().create(true).append(true).open(&path);
        let mut file = opened.map_err(&failed)?;
        let before = file.metadata().map_err(&failed)?.len();
        fill(&mut file).map_err(&failed)?;
        let ballast = file.metadata().map_err(&failed)?.len();
        Ok(DiskFill {
            ballast,
            added: ballast - before,
        })
    }

    /// Checks that the ballast file still has at least `laid` bytes, then refills any space that the node has freed, so
    /// that not even one page can be written.
    pub fn still_full(&self, laid: u64) -> Result<DiskFill, DiskError> {
        let path = self.root.join(BALLAST);
        let there = fs::metadata(&path).map_or(0, |meta| meta.len());
        if there < laid {
            return Err(DiskError::BallastGone { path, there, laid });
        }
        self.fill()
    }

    /// Removes the ballast and checks that the disk has free space again.
    pub fn relieve(&self) -> Result<(), DiskError> {
        let path = self.root.join(BALLAST);
        // Unlinking alone frees nothing while another process refers to the file, such as a child before its `exec`.
        let truncated = OpenOptions::new().write(true).truncate(true).open(&path);
        match truncated.and_then(|_| fs::remove_file(&path)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(refused("remove", &path)(error));
            }
            _ => {}
        }
        let path = self.root.join(TRIAL);
        let written = fs::write(&path, [0; PAGE]);
        let removed = fs::remove_file(&path);
        written.and(removed).map_err(refused("write", &path))
    }

    /// Returns whether the node stores any files on the disk.
    pub fn is_used(&self) -> bool {
        fs::read_dir(&self.data).is_ok_and(|mut entries| entries.next().is_some())
    }
}

fn fill(file: &mut File) -> io::Result<()> {
    let block = vec![0; BLOCK];
    let mut size = BLOCK;
    while size >= PAGE {
        match file.write(&block[..size]) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::StorageFull => size /= 2,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) fn refused(what: &'static str, path: &Path) -> impl Fn(io::Error) -> DiskError + use<> {
    let path = path.to_owned();
    move |source| DiskError::Io {
        what,
        path: path.clone(),
        source,
    }
}
