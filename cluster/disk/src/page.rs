//! A page of a file, and its contents since the file's last sync.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};

/// File systems allocate whole pages, and page caches write them.
pub const PAGE: u64 = 4096;
/// The most contents of one page that are remembered since the last sync: the kernel may have
/// written any of them.
const VERSIONS_MAX: usize = 16;
pub const ALL: Range<usize> = 0..PAGE as usize;

#[derive(Debug)]
pub struct Page {
    /// `None` is a hole, or a page behind the end.
    pub durable: Option<Vec<u8>>,
    versions: Vec<Version>,
}

#[derive(Debug)]
struct Version {
    change: u64,
    by: PageChange,
    /// `None` for the latest change: its content is in the file itself.
    content: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PageChange {
    Written,
    /// A sync failed to write the page. The kernel takes it for clean, so no later sync writes it.
    Dropped,
    /// These bytes became zeros. If they fill the page, its block was freed.
    Zeroed(Range<usize>),
}

/// The position of the first data, rather than a hole, from this byte on.
pub fn first_data(file: &File, from: u64) -> io::Result<Option<u64>> {
    match lseek(file, from as i64, Whence::SeekData) {
        Ok(at) => Ok(Some(at as u64)),
        Err(Errno::ENXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Whether a part of a file, which does not end there, has no hole.
pub fn is_all_data(file: &File, start: u64, end: u64) -> io::Result<bool> {
    match lseek(file, start as i64, Whence::SeekHole) {
        Ok(hole) => Ok(hole as u64 >= end),
        Err(Errno::ENXIO) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Whether a file has blocks without data, as `fallocate` leaves them. Writing to these allocates nothing.
pub fn has_unwritten_blocks(file: &File) -> io::Result<bool> {
    let (mut data, mut end) = (0, 0);
    while let Some(start) = first_data(file, end)? {
        end = lseek(file, start as i64, Whence::SeekHole)? as u64;
        data += end.next_multiple_of(PAGE) - start;
    }
    Ok(file.metadata()?.blocks() * 512 > data)
}

/// Reads a page of a file, with zeros behind the end.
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
    /// Call before the first change of a page.
    pub fn read(file: &File, number: u64, durable_size: u64) -> io::Result<Self> {
        let at = number * PAGE;
        let is_hole =
            at >= durable_size || first_data(file, at)?.is_none_or(|data| data >= at + PAGE);
        let durable = match is_hole {
            true => None,
            false => Some(read_page(file, number)?),
        };
        let versions = Vec::new();
        Ok(Self { durable, versions })
    }

    /// Call before each change.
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

    /// Whether the page was a hole or behind the end, and was only written since.
    pub fn is_new(&self) -> bool {
        let is_write = |version: &Version| version.by == PageChange::Written;
        self.durable.is_none() && self.versions.iter().all(is_write)
    }

    /// Call after a failed sync of the file.
    pub fn sync_failed(&mut self) {
        if let Some(Version { by, .. }) = self.versions.last_mut()
            && *by == PageChange::Written
        {
            *by = PageChange::Dropped;
        }
    }

    /// The page's state after a successful sync; `None` if all of it is durable.
    pub fn synced(mut self) -> Option<Self> {
        let last = self.versions.pop()?;
        if last.by != PageChange::Dropped {
            return None;
        }
        // The block keeps its content; a new one reads as zeros.
        let mut earlier = self.versions.drain(..);
        if earlier.any(|version| version.by == PageChange::Zeroed(ALL)) {
            self.durable = None;
        }
        drop(earlier);
        self.versions.push(last);
        Some(self)
    }

    /// The changes in the journal that the page's content depends on.
    pub fn journaled_changes(&self) -> impl Iterator<Item = u64> + '_ {
        let zeroed = self.versions.iter();
        zeroed
            .filter(|version| matches!(version.by, PageChange::Zeroed(_)))
            .map(|version| version.change)
    }

    /// Whether the page has a block on the disk, once all is written.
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

    /// Forgets about half of the versions. The others may still be on the disk.
    fn thin_out(&mut self) {
        let is_gone = |version: &Version| version.by == PageChange::Zeroed(ALL);
        let mut number = 0;
        self.versions.retain(|version| {
            number += 1;
            number > VERSIONS_MAX / 2 || is_gone(version)
        });
        self.versions
            .dedup_by(|later, earlier| is_gone(later) && is_gone(earlier));
    }

    /// The possible contents on the disk once the journal is there until this change, the oldest
    /// first. `latest` is the file's content.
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
                // Later writes go to another block.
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

/// Writes a page, up to the file's end; `None` are zeros.
pub fn write_page(file: &File, size: u64, page: u64, content: Option<&[u8]>) -> io::Result<()> {
    let length = PAGE.min(size.saturating_sub(page * PAGE)) as usize;
    let content = content.unwrap_or(&[0; PAGE as usize]);
    file.write_all_at(&content[..length], page * PAGE)
}
