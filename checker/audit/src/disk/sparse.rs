//! Reads, copies and creates sparse files.
//!
//! Stores preallocate large journals that stay mostly empty. Holes are neither copied nor scanned, and zeros that a
//! store wrote are turned into holes.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, PosixFadviseAdvice, fallocate, posix_fadvise};
use nix::unistd::{Whence, lseek};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::layout::{self, ListedFile};

const CHUNK_BYTES: usize = 1 << 20;
/// The smallest hole that file systems support.
pub(super) const BLOCK_BYTES: usize = 4096;

/// An open file of a store. If its run was packed, it has the length, holes and contents that it had before.
pub struct SparseFile {
    file: File,
    length: u64,
    data: Vec<Range<u64>>,
    storage: Storage,
    inode: (u64, u64),
    original_inode: (u64, u64),
}

enum Storage {
    /// The file stores this many bytes at their original offsets. The rest are zeros.
    Prefix(u64),
    /// The file stores only the data ranges, at these offsets.
    Extents(Vec<u64>),
}

impl SparseFile {
    pub fn open(path: &Path) -> io::Result<SparseFile> {
        let mut file = SparseFile::open_raw(path)?;
        let Some(ListedFile {
            run,
            layout,
            is_link,
        }) = layout::find(path)?
        else {
            return Ok(file);
        };
        let first = run.join(&layout.path);
        if is_link && layout.has_empty_links && file.length == 0 {
            file = SparseFile::open_raw(&first)?;
        }
        // A file of another length was restored or damaged, so the layout no longer describes it.
        if file.length != layout.stored_bytes {
            return Ok(file);
        }
        if let Some(extents) = &layout.extents {
            file = SparseFile::open_raw(&run.join(extents))?;
            if file.length != layout.data_bytes() {
                return Err(io::Error::other(format!(
                    "{} has the wrong length",
                    extents.display()
                )));
            }
            let offsets = layout.data.iter().scan(0, |next, range| {
                Some(std::mem::replace(next, *next + (range.end - range.start)))
            });
            file.storage = Storage::Extents(offsets.collect());
        }
        Ok(SparseFile {
            length: layout.bytes,
            data: layout.data.clone(),
            original_inode: first
                .metadata()
                .map_or(file.inode, |first| (first.dev(), first.ino())),
            ..file
        })
    }

    /// Opens a file as it is stored, ignoring any layout.
    pub(super) fn open_raw(path: &Path) -> io::Result<SparseFile> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let (length, inode) = (metadata.len(), (metadata.dev(), metadata.ino()));
        Ok(SparseFile {
            data: data(&file, length)?,
            storage: Storage::Prefix(length),
            original_inode: inode,
            file,
            length,
            inode,
        })
    }

    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the device and inode that store the contents.
    pub fn inode(&self) -> (u64, u64) {
        self.inode
    }

    /// Returns a device and inode that are the same for all paths that were hard links when the run ended.
    pub(crate) fn original_inode(&self) -> (u64, u64) {
        self.original_inode
    }

    /// Returns the ranges that are not holes, in order.
    pub(crate) fn data(&self) -> &[Range<u64>] {
        &self.data
    }

    /// Reads like [`FileExt::read_at`].
    pub(crate) fn read_at(&self, buffer: &mut [u8], at: u64) -> io::Result<usize> {
        let (stored_at, end) = match &self.storage {
            Storage::Prefix(stored) if at < *stored => (Some(at), *stored),
            Storage::Prefix(_) => (None, self.length),
            Storage::Extents(offsets) => {
                let next = self.data.partition_point(|range| range.end <= at);
                match self.data.get(next) {
                    Some(range) if range.start <= at => {
                        (Some(offsets[next] + (at - range.start)), range.end)
                    }
                    Some(range) => (None, range.start),
                    None => (None, self.length),
                }
            }
        };
        let wanted = end.saturating_sub(at).min(buffer.len() as u64) as usize;
        if let Some(stored_at) = stored_at {
            return self.file.read_at(&mut buffer[..wanted], stored_at);
        }
        buffer[..wanted].fill(0);
        Ok(wanted)
    }

    pub(crate) fn read_exact_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.reader_at(at).read_exact(buffer)
    }

    /// Returns a reader that starts at this offset. Unlike a seek, this needs no system call.
    pub(crate) fn reader_at(&self, at: u64) -> impl Read {
        FileTail { file: self, at }
    }

    /// Returns the CRC-32C of the offset and contents of each nonzero block in the first `length` bytes. The result is
    /// the same whether or not zeros are stored as holes.
    pub fn checksum(&self, length: u64) -> io::Result<u32> {
        let ranges = match self.storage {
            // The layout's ranges would miss a later write into a hole.
            Storage::Prefix(stored) => data(&self.file, stored)?,
            Storage::Extents(_) => self.data.clone(),
        };
        let mut buffer = [0; 16 * BLOCK_BYTES];
        let (mut at, mut crc) = (0, 0);
        for range in ranges {
            at = (range.start - range.start % BLOCK_BYTES as u64).max(at);
            while at < range.end.min(length) {
                let wanted = (length - at).min(buffer.len() as u64) as usize;
                self.read_exact_at(&mut buffer[..wanted], at)?;
                for block in buffer[..wanted].chunks(BLOCK_BYTES) {
                    if *block != [0; BLOCK_BYTES][..block.len()] {
                        crc = crc32c::crc32c_append(crc, &at.to_le_bytes());
                        crc = crc32c::crc32c_append(crc, block);
                    }
                    at += block.len() as u64;
                }
            }
        }
        Ok(crc)
    }
}

struct FileTail<'a> {
    file: &'a SparseFile,
    at: u64,
}

impl Read for FileTail<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.at)?;
        self.at += read as u64;
        Ok(read)
    }
}

/// Returns the data ranges of a file in order. If the file system does not support holes, the entire file is one
/// range.
fn data(file: &File, length: u64) -> io::Result<Vec<Range<u64>>> {
    let mut ranges = Vec::new();
    let mut at = 0;
    while at < length {
        let start = match seek(file, at, Whence::SeekData) {
            Ok(start) => start,
            // There is no more data after this offset.
            Err(Errno::ENXIO) => break,
            Err(Errno::EINVAL) => at,
            Err(errno) => return Err(errno.into()),
        };
        let end = match seek(file, start, Whence::SeekHole) {
            Ok(end) => end.min(length),
            Err(Errno::EINVAL) => length,
            Err(Errno::ENXIO) => break,
            Err(errno) => return Err(errno.into()),
        };
        if start < end {
            ranges.push(start..end);
        }
        at = end.max(start + 1);
    }
    Ok(ranges)
}

/// Returns the disk usage in bytes of all files under a directory, which excludes holes.
pub(crate) fn bytes_below(dir: &Path) -> io::Result<u64> {
    const BLOCK_BYTES: u64 = 512;
    let mut bytes = 0;
    for entry in WalkDir::new(dir) {
        let about = entry?.metadata()?;
        if !about.is_dir() {
            bytes += about.blocks() * BLOCK_BYTES;
        }
    }
    Ok(bytes)
}

/// Copies a file to a new path, skipping holes and zeroed blocks, and returns the number of bytes copied. If the source
/// shrinks during the copy, whatever is left of it is copied.
pub fn copy(from: &Path, to: &Path) -> io::Result<u64> {
    let (from, to) = (SparseFile::open(from)?, File::create_new(to)?);
    to.set_len(from.length)?;
    let mut copied = 0;
    each_chunk(&from, |at, bytes| {
        for (is_zero, run) in runs(at, bytes) {
            if !is_zero {
                let start = (run.start - at) as usize;
                let run_bytes = &bytes[start..start + (run.end - run.start) as usize];
                to.write_all_at(run_bytes, run.start)?;
                copied += run_bytes.len() as u64;
            }
        }
        Ok(())
    })?;
    Ok(copied)
}

/// Frees the disk space taken by zeroed blocks and unused preallocation in all files under a directory. File contents
/// do not change, and symbolic links are not followed.
///
/// # Errors
/// Fails if a file cannot be read or written. Does nothing on a file system that does not support holes.
pub fn punch_holes(dir: &Path) -> io::Result<()> {
    for path in super::files(dir).map_err(io::Error::other)? {
        // Skip files that are not writable.
        if let Ok(file) = File::options().read(true).write(true).open(&path) {
            match dig(&file, &SparseFile::open_raw(&path)?) {
                Err(error) if error.kind() == io::ErrorKind::Unsupported => return Ok(()),
                dug => dug?,
            }
        }
    }
    Ok(())
}

fn dig(writable: &File, file: &SparseFile) -> io::Result<()> {
    let length = file.length;
    let punch = |hole: Range<u64>| -> io::Result<()> {
        let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
        let bytes = (hole.end - hole.start) as i64;
        Ok(fallocate(writable, flags, hole.start as i64, bytes)?)
    };
    // Preallocated space is reported as a hole, but still occupies the disk.
    let mut end = 0;
    for range in file.data() {
        if end < range.start {
            punch(end..range.start)?;
        }
        end = range.end;
    }
    if end < length {
        punch(end..length)?;
    }
    each_chunk(file, |at, bytes| {
        let zeros = runs(at, bytes).into_iter().filter(|(is_zero, _)| *is_zero);
        zeros.map(|(_, run)| run).try_for_each(punch)
    })
}

/// Calls `take` with the offset and bytes of each chunk of data in a file.
fn each_chunk(
    file: &SparseFile,
    mut take: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    // Readahead would cache preallocated blocks, which then count as data in the next copy.
    let _ = posix_fadvise(&file.file, 0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM);
    for range in file.data() {
        let mut at = range.start;
        while at < range.end {
            let wanted = (range.end - at).min(CHUNK_BYTES as u64) as usize;
            let mut buffer = vec![0; wanted];
            let read = file.read_at(&mut buffer, at)?;
            if read == 0 {
                break;
            }
            take(at, &buffer[..read])?;
            at += read as u64;
        }
    }
    Ok(())
}

/// Splits the bytes at file offset `at` into runs of all-zero blocks (`true`) and runs of other bytes (`false`).
fn runs(at: u64, bytes: &[u8]) -> Vec<(bool, Range<u64>)> {
    let mut runs: Vec<(bool, Range<u64>)> = Vec::new();
    let mut from = 0;
    while from < bytes.len() {
        // Stop at the next block boundary.
        let in_block = ((at + from as u64) % BLOCK_BYTES as u64) as usize;
        let until = (from + BLOCK_BYTES - in_block).min(bytes.len());
        let block = &bytes[from..until];
        let is_zero = *block == [0; BLOCK_BYTES];
        let range = at + from as u64..at + until as u64;
        match runs.last_mut() {
            Some((was_zero, run)) if *was_zero == is_zero => run.end = range.end,
            _ => runs.push((is_zero, range)),
        }
        from = until;
    }
    runs
}

fn seek(file: &File, at: u64, whence: Whence) -> Result<u64, Errno> {
    let at = i64::try_from(at).map_err(|_| Errno::EOVERFLOW)?;
    let found = lseek(file, at, whence)?;
    u64::try_from(found).map_err(|_| Errno::EOVERFLOW)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frees_zeroed_blocks_without_changing_contents() {
        let dir = tempfile::tempdir().unwrap();
        let (below, copied) = (dir.path().join("below"), dir.path().join("copy"));
        std::fs::create_dir(&below).unwrap();
        // Simulate a log that was zero-filled before it was written.
        let mut bytes = vec![0; 8 << 20];
        bytes[..5].copy_from_slice(b"begin");
        bytes[(3 << 20) + 77] = 1;
        *bytes.last_mut().unwrap() = 2;
        let log = below.join("log");
        std::fs::write(&log, &bytes).unwrap();
        let size_before = bytes_below(dir.path()).unwrap();
        assert!(size_before >= 8 << 20);
        assert_eq!(copy(&log, &copied).unwrap(), 3 * BLOCK_BYTES as u64);
        let reserved = below.join("reserved");
        let file = File::create_new(&reserved).unwrap();
        let is_reserved = fallocate(&file, FallocateFlags::empty(), 0, 8 << 20).is_ok();
        assert!(!is_reserved || bytes_below(dir.path()).unwrap() >= 16 << 20);
        punch_holes(dir.path()).unwrap();
        assert_eq!(
            file.metadata().unwrap().len(),
            if is_reserved { 8 << 20 } else { 0 }
        );
        for path in [&log, &copied] {
            assert!(std::fs::read(path).unwrap() == bytes, "{}", path.display());
        }
        assert!(bytes_below(dir.path()).unwrap() < size_before / 8);
    }

    #[test]
    fn finds_data_ranges_in_sparse_file() {
        let file = tempfile::tempfile().unwrap();
        assert_eq!(data(&file, 0).unwrap(), []);
        file.set_len(64 << 20).unwrap();
        file.write_all_at(b"here", 40 << 20).unwrap();
        let ranges = data(&file, 64 << 20).unwrap();
        assert!(ranges.iter().any(|range| range.contains(&(40 << 20))));
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        assert!(bytes >= 4, "{ranges:?}");
    }
}
