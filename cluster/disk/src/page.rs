//! Tracks the versions of a file page since the last sync.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};

/// The page size, which is the unit of both block allocation and writeback.
pub const PAGE: u64 = 4096;
/// The maximum number of versions to keep per page since the last sync. The kernel may have written back any of them.
const VERSIONS_MAX: usize = 16;
pub const ALL: Range<usize> = 0..PAGE as usize;

#[derive(Debug)]
pub struct Page {
    /// The durable content, or `None` for a hole or a page past the end of the file.
    pub durable: Option<Vec<u8>>,
    versions: Vec<Version>,
}

#[derive(Debug)]
struct Version {
    change: u64,
    by: PageChange,
    /// The content of this version. It is `None` for the latest version, whose content is in the file itself.
    content: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageChange {
    Written,
    /// A sync failed to write the page. The kernel marks it clean, so later syncs do not write it either.
    Dropped,
    /// This range was zeroed. If it covers the page, the block was freed.
    Zeroed(Range<usize>),
}

/// Returns the offset of the first data at or after `from`, skipping holes.
pub fn first_data(file: &File, from: u64) -> io::Result<Option<u64>> {
    match lseek(file, from as i64, Whence::SeekData) {
        Ok(at) => Ok(Some(at as u64)),
        Err(Errno::ENXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether the range lies within the file and contains no hole.
pub fn is_all_data(file: &File, start: u64, end: u64) -> io::Result<bool> {
    match lseek(file, start as i64, Whence::SeekHole) {
        Ok(hole) => Ok(hole as u64 >= end),
        Err(Errno::ENXIO) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether a file has unwritten blocks, such as those that `fallocate` creates. Writing to them requires no
/// allocation.
pub fn has_unwritten_blocks(file: &File) -> io::Result<bool> {
    let (mut data, mut end) = (0, 0);
    while let Some(start) = first_data(file, end)? {
        end = lseek(file, start as i64, Whence::SeekHole)? as u64;
        data += end.next_multiple_of(PAGE) - start;
    }
    Ok(file.metadata()?.blocks() * 512 > data)
}

/// Reads a page, padded with zeros past the end of the file.
pub fn read_page(file: &File, page: u64) -> io::Result<Vec<u8>> {
    let (mut bytes, mut length) = (vec![0; PAGE as usize], 0);
    while length < bytes.len() {
        match file.read_at(&mut bytes[length..], page * PAGE + length as u64)? {
            0 => break,
            more => length += more,
        }
    }
    Ok(bytes)
}

impl Page {
    /// Saves the durable content of a page. Call this before the first change to it.
    pub fn read(file: &File, number: u64, durable_size: u64) -> io::Result<Self> {
        let at = number * PAGE;
        let is_hole =
            at >= durable_size || first_data(file, at)?.is_none_or(|data| data >= at + PAGE);
        let durable = if is_hole {
            None
        } else {
            Some(read_page(file, number)?)
        };
        let versions = Vec::new();
        Ok(Self { durable, versions })
    }

    /// Adds a version. Call this before each change.
    pub fn change(
        &mut self,
        file: &File,
        number: u64,
        change: u64,
        by: PageChange,
    ) -> io::Result<()> {
        if let Some(last) = self.versions.last_mut() {
            match last.by {
                PageChange::Dropped if by == PageChange::Written => {
                    (last.change, last.by) = (change, by);
                    return Ok(());
                }
                _ => last.content = Some(read_page(file, number)?),
            }
        }
        self.versions.push(Version {
            change,
            by,
            content: None,
        });
        if self.versions.len() > VERSIONS_MAX {
            self.thin_out();
        }
        Ok(())
    }

    /// Returns whether the page was a hole or lay past the end of the file at the last sync, and only writes have
    /// changed it since.
    pub fn is_new(&self) -> bool {
        let is_write = |version: &Version| version.by == PageChange::Written;
        self.durable.is_none() && self.versions.iter().all(is_write)
    }

    /// Records a failed sync of the file.
    pub fn sync_failed(&mut self) {
        if let Some(Version { by, .. }) = self.versions.last_mut()
            && *by == PageChange::Written
        {
            *by = PageChange::Dropped;
        }
    }

    /// Returns the state of the page after a successful sync, or `None` if it is fully durable.
    pub fn synced(mut self) -> Option<Self> {
        let last = self.versions.pop()?;
        if last.by != PageChange::Dropped {
            return None;
        }
        // The latest write was dropped by a failed sync, so the block keeps its old content. A newly allocated block
        // reads as zeros.
        let mut earlier = self.versions.drain(..);
        if earlier.any(|version| version.by == PageChange::Zeroed(ALL)) {
            self.durable = None;
        }
        drop(earlier);
        self.versions.push(last);
        Some(self)
    }

    /// Returns the journal changes that the content of the page depends on.
    pub fn journaled_changes(&self) -> impl Iterator<Item = u64> + '_ {
        let zeroed = self.versions.iter();
        zeroed
            .filter(|version| matches!(version.by, PageChange::Zeroed(_)))
            .map(|version| version.change)
    }

    /// Returns whether the page will have a block on disk once everything is written back.
    pub fn has_block(&self) -> bool {
        for version in self.versions.iter().rev() {
            match &version.by {
                PageChange::Written | PageChange::Dropped => return true,
                PageChange::Zeroed(range) if *range == ALL => return false,
                PageChange::Zeroed(_) => {}
            }
        }
        self.durable.is_some()
    }

    /// Discards about half of the versions. The remaining ones are still possible on-disk states.
    fn thin_out(&mut self) {
        let is_zeroed = |version: &Version| version.by == PageChange::Zeroed(ALL);
        let mut number = 0;
        self.versions.retain(|version| {
            number += 1;
            number > VERSIONS_MAX / 2 || is_zeroed(version)
        });
        self.versions
            .dedup_by(|later, earlier| is_zeroed(later) && is_zeroed(earlier));
    }

    /// Returns the possible on-disk contents, oldest first, if the journal is committed up to change `journal`.
    /// `latest` is the current content of the page.
    pub fn contents(&self, latest: &[u8], journal: u64, in_place: bool) -> Vec<Vec<u8>> {
        let hole = || vec![0; PAGE as usize];
        let mut contents = vec![self.durable.clone().unwrap_or_else(hole)];
        let mut has_block = self.durable.is_some();
        for version in &self.versions {
            let content = version.content.as_deref().unwrap_or(latest);
            let is_in_journal = version.change <= journal;
            match &version.by {
                PageChange::Dropped => {}
                PageChange::Written => {
                    if is_in_journal || (has_block && in_place) {
                        contents.push(content.to_owned());
                        has_block = true;
                    }
                }
                PageChange::Zeroed(range) if is_in_journal => {
                    for content in &mut contents {
                        content[range.clone()].fill(0);
                    }
                    if *range == ALL {
                        contents.truncate(1);
                        has_block = false;
                    }
                }
                // The block was freed, so later writes go to a different block.
                PageChange::Zeroed(range) if *range == ALL => break,
                PageChange::Zeroed(_) => {
                    if has_block && in_place {
                        contents.push(content.to_owned());
                    }
                }
            }
        }
        contents
    }
}

/// Writes a page without extending the file past `size`. `None` writes zeros.
pub fn write_page(file: &File, size: u64, page: u64, content: Option<&[u8]>) -> io::Result<()> {
    let length = PAGE.min(size.saturating_sub(page * PAGE)) as usize;
    let content = content.unwrap_or(&[0; PAGE as usize]);
    file.write_all_at(&content[..length], page * PAGE)
}
