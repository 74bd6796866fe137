//! Tracks the changes to a file since its last sync, which a power loss may revert.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;

use crate::chooser::Chooser;
use crate::file_system::FileSystem;
use crate::page::{
    ALL, PAGE, Page, PageChange, first_data, has_unwritten_blocks, read_page, write_page,
};
use crate::sizes::Sizes;
use crate::torn::{RecentWrites, WriteContent};

/// An undo log that can restore a file to its durable content or to any later state.
#[derive(Debug, Default)]
pub struct Unsynced {
    /// The durable size, followed by all later sizes. Empty while the whole file is durable.
    sizes: Vec<Size>,
    pages: BTreeMap<u64, Page>,
    /// The written pages that have no block on disk yet (delayed allocation).
    delayed: BTreeSet<u64>,
    /// The smallest size that the file was truncated to since it was last closed.
    cut_to: Option<u64>,
    writes: RecentWrites,
    /// If set, a power loss keeps exactly the pages before this one.
    tear_at: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Size {
    bytes: u64,
    /// The sequence number of the latest journal change when the file reached this size.
    change: u64,
    by: SizeChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SizeChange {
    Resize,
    /// A write past the end of the file. The new size is journaled when blocks are allocated for the data.
    Growth,
    /// ext4 allocated blocks for all data without a sync.
    Flush,
}

const SIZES_MAX: usize = 1000;
/// The maximum number of changed pages for which a truncation saves the file's unsynced data in memory. Such data can
/// reach the disk before the truncation, and it reappears if a power loss reverts the truncation. Above this limit, the
/// data is discarded instead.
const TRUNCATED_PAGES_MAX: usize = 1024;

fn pages(start: u64, end: u64) -> Range<u64> {
    start / PAGE..end.div_ceil(PAGE)
}

impl Unsynced {
    /// Returns the state of a new file that has no durable content yet.
    pub fn new_file() -> Self {
        let mut file = Self::default();
        file.init(0);
        file
    }

    /// Returns whether a power loss would leave the file unchanged.
    pub fn is_empty(&self) -> bool {
        self.sizes.is_empty()
    }

    /// Returns whether writing back the data would allocate blocks.
    pub fn allocates(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Saves the file's durable size. If a change is recorded only after it has been applied to the file, call this
    /// before applying it.
    pub fn prepare_change(&mut self, file: &File) -> io::Result<()> {
        self.size(file).map(drop)
    }

    fn init(&mut self, bytes: u64) {
        let (change, by) = (0, SizeChange::Resize);
        self.sizes = vec![Size { bytes, change, by }];
    }

    /// Returns the durable size and the current size.
    fn size(&mut self, file: &File) -> io::Result<(u64, u64)> {
        if self.sizes.is_empty() {
            self.init(file.metadata()?.len());
        }
        let ends = self.sizes.first().zip(self.sizes.last());
        Ok(ends.map_or((0, 0), |(first, last)| (first.bytes, last.bytes)))
    }

    /// Records a write. Call this before the write, with the latest journal change as `change`.
    ///
    /// Returns whether the new size is journaled immediately, which happens when the file grows within an allocated
    /// block. New blocks are only allocated by a sync.
    pub fn before_write(
        &mut self,
        file: &File,
        change: u64,
        start: u64,
        length: u64,
    ) -> io::Result<bool> {
        let (_, size) = self.size(file)?;
        let end = start + length;
        self.writes.add(start..end);
        let mut has_block = true;
        for page in pages(start, end) {
            has_block = self.change(file, page, change, PageChange::Written)?;
        }
        if end > size {
            self.resized(change, end, SizeChange::Growth);
        }
        Ok(end > size && has_block)
    }

    /// Corrects the recorded size after a failed or short write.
    pub fn write_failed(&mut self, file: &File) -> io::Result<()> {
        let size = file.metadata()?.len();
        if let Some(last) = self.sizes.last_mut()
            && last.by == SizeChange::Growth
        {
            last.bytes = last.bytes.min(size);
        }
        Ok(())
    }

    /// Records a resize. Call this before the resize, with its journal sequence number as `change`.
    ///
    /// Returns whether the journaled size changes. It stays the same if the file has grown only through writes and is
    /// then truncated back to its earlier size.
    pub fn before_resize(&mut self, file: &File, change: u64, size: u64) -> io::Result<bool> {
        let (_, now) = self.size(file)?;
        let journaled = self
            .sizes
            .iter()
            .rev()
            .find(|size| size.by != SizeChange::Growth);
        let changes_journal = journaled.is_none_or(|journaled| journaled.bytes != size);
        if size < now {
            self.zeroes(file, change, size..now, true)?;
        }
        if size == 0 || size < now {
            self.cut_to = Some(self.cut_to.map_or(size, |least| least.min(size)));
        }
        if size == 0 {
            // The file is now empty, so no page is waiting for block allocation.
            self.delayed.clear();
        }
        self.resized(change, size, SizeChange::Resize);
        Ok(changes_journal)
    }

    /// Records that `fallocate` has allocated or freed this range as journal change `change`. The file may have
    /// grown.
    pub fn reserved(&mut self, change: u64, Range { start, end }: Range<u64>, may_grow: bool) {
        // These pages are no longer waiting for block allocation, so closing or renaming the file does not flush them.
        self.delayed
            .retain(|page| !pages(start, end).contains(page));
        let size = self.sizes.last().map_or(0, |size| size.bytes);
        let end = if may_grow { end } else { end.min(size) };
        if end > size {
            return self.resized(change, end, SizeChange::Resize);
        }
        // The current size may not be journaled yet, so record the end of the range as another possible size.
        for bytes in [end, size] {
            self.resized(change, bytes, SizeChange::Growth);
        }
    }

    fn resized(&mut self, change: u64, bytes: u64, by: SizeChange) {
        self.sizes.push(Size { bytes, change, by });
        if self.sizes.len() > SIZES_MAX {
            // Discard older sizes, but keep the first one, which is the durable size.
            self.sizes.drain(1..SIZES_MAX / 2);
        }
    }

    /// Records that a hole is about to be punched in this range as journal change `change`.
    pub fn before_hole(&mut self, file: &File, change: u64, part: Range<u64>) -> io::Result<()> {
        self.zeroes(file, change, part, false)
    }

    /// Records that a range is zeroed. For a truncation (`is_cut`), the entire range is journaled. For a hole punch,
    /// only full pages are journaled, and the kernel overwrites partial pages with zeros.
    fn zeroes(
        &mut self,
        file: &File,
        change: u64,
        Range { start, end }: Range<u64>,
        is_cut: bool,
    ) -> io::Result<()> {
        let (_, size) = self.size(file)?;
        // The file may no longer hold what the earlier writes wrote.
        self.writes = RecentWrites::default();
        let Range {
            start: mut page,
            end: last,
        } = pages(start, end.min(size));
        while page < last {
            // Skip holes, because databases preallocate large log files and then truncate them on open.
            match first_data(file, page * PAGE)? {
                None => break,
                Some(at) if at / PAGE > page => page = at / PAGE,
                Some(_) => {
                    let first = page * PAGE;
                    let from = start.saturating_sub(first) as usize;
                    let to = PAGE.min(end - first) as usize;
                    // Truncation frees the last page. If a punched hole ends inside that page, even past the end of the
                    // file, XFS keeps the page and overwrites it with zeros.
                    let by = match from..(if is_cut { PAGE as usize } else { to }) {
                        range if range == ALL || is_cut => PageChange::Zeroed(range),
                        _ => PageChange::Written,
                    };
                    if is_cut
                        && by == PageChange::Zeroed(ALL)
                        && self.pages.len() > TRUNCATED_PAGES_MAX
                        && self.pages.get(&page).is_some_and(Page::is_new)
                    {
                        self.pages.remove(&page);
                    } else {
                        self.change(file, page, change, by)?;
                    }
                    page += 1;
                }
            }
        }
        Ok(())
    }

    /// Records a change to a page. Returns whether the page already had a block.
    fn change(
        &mut self,
        file: &File,
        number: u64,
        change: u64,
        by: PageChange,
    ) -> io::Result<bool> {
        let durable_size = self.sizes.first().map_or(0, |size| size.bytes);
        let page = match self.pages.entry(number) {
            Entry::Occupied(found) => found.into_mut(),
            Entry::Vacant(new) => new.insert(Page::read(file, number, durable_size)?),
        };
        let has_block = page.has_block();
        let is_delayed = by == PageChange::Written
            && !has_block
            && (!self.delayed.is_empty() || !has_unwritten_blocks(file)?);
        if is_delayed {
            self.delayed.insert(number);
        }
        page.change(file, number, change, by)?;
        Ok(has_block)
    }

    /// Records that a process has closed the file, and returns whether that allocated blocks. `change` allocates a
    /// journal sequence number.
    ///
    /// If the file was truncated and rewritten, XFS starts writeback on close. ext4 does so only after a truncation
    /// to zero.
    pub fn closed(&mut self, change: impl FnOnce() -> u64) -> bool {
        match self.cut_to.take() {
            Some(0) if self.allocates() => self.flush(change()),
            Some(_) if self.allocates() => self.delayed.clear(),
            _ => return false,
        }
        true
    }

    /// Records that the kernel allocates blocks for all pages without a sync, as journal change `change`.
    pub fn flush(&mut self, change: u64) {
        self.delayed.clear();
        if let Some(&Size { bytes, .. }) = self.sizes.last() {
            self.resized(change, bytes, SizeChange::Flush);
        }
    }

    /// Records a successful sync.
    pub fn synced(&mut self, file: &File) -> io::Result<()> {
        let pages = std::mem::take(&mut self.pages);
        *self = Self::default();
        let left = pages.into_iter();
        self.pages = left
            .filter_map(|(number, page)| Some((number, page.synced()?)))
            .collect();
        if !self.pages.is_empty() {
            self.init(file.metadata()?.len());
        }
        Ok(())
    }

    /// Records a failed sync.
    pub fn sync_failed(&mut self) {
        self.pages.values_mut().for_each(Page::sync_failed);
    }

    pub fn prepare_tear(&mut self) -> bool {
        self.tear_at = self.writes.last_spanned_page();
        self.tear_at.is_some()
    }

    pub fn recent_writes(&self, file: &File) -> io::Result<Vec<WriteContent>> {
        self.writes.read(file, &self.pages)
    }

    /// Restores the file's durable content.
    pub fn lose(&mut self, file: &File) -> io::Result<()> {
        let Some(&Size { bytes: size, .. }) = self.sizes.first() else {
            return Ok(());
        };
        file.set_len(size)?;
        for (number, page) in std::mem::take(&mut self.pages) {
            write_page(file, size, number, page.durable.as_deref())?;
        }
        *self = Self::default();
        Ok(())
    }

    /// Returns the journal changes that the content of this file depends on.
    pub fn journaled_changes(&self) -> impl Iterator<Item = u64> + '_ {
        let sizes = self
            .sizes
            .iter()
            .skip(1)
            .filter(|size| size.by != SizeChange::Growth);
        let zeroed = self.pages.values().flat_map(Page::journaled_changes);
        sizes.map(|size| size.change).chain(zeroed)
    }

    fn sizes(&self, file_system: FileSystem, journal: u64) -> Sizes {
        let mut sizes = Sizes {
            least: self.sizes.first().map_or(0, |size| size.bytes),
            grown: Vec::new(),
        };
        for size in self.sizes.iter().take_while(|size| size.change <= journal) {
            match size.by {
                SizeChange::Flush if !file_system.flushes() => {}
                SizeChange::Resize | SizeChange::Flush => {
                    sizes.least = size.bytes;
                    sizes.grown.clear();
                }
                SizeChange::Growth if size.bytes > sizes.least => sizes.grown.push(size.bytes),
                SizeChange::Growth => {}
            }
        }
        sizes
    }

    /// Restores the file to one of the states that are possible on `file_system` if the journal is committed up to
    /// change `journal`.
    pub fn lose_some(
        &mut self,
        file: &File,
        file_system: FileSystem,
        journal: u64,
        chooser: &mut Chooser,
    ) -> io::Result<()> {
        let sizes = self.sizes(file_system, journal);
        let (mut chosen, mut end) = (Vec::new(), 0);
        for (&number, page) in self.pages.range(..sizes.most().div_ceil(PAGE)) {
            let latest = read_page(file, number)?;
            let contents = page.contents(&latest, journal, file_system.writes_in_place());
            let (content, is_written) = match self.tear_at {
                Some(tear) => {
                    let version = if number < tear { contents.len() - 1 } else { 0 };
                    (contents[version].clone(), version > 0)
                }
                None => chooser.content(contents, page.durable.is_some()),
            };
            if is_written {
                end = (number + 1) * PAGE;
            }
            chosen.push((number, content));
        }
        let size = chooser.size(&sizes, end);
        file.set_len(size)?;
        for (number, content) in chosen {
            write_page(file, size, number, Some(&content))?;
        }
        *self = Self::default();
        Ok(())
    }

    /// Checks whether `found` is a possible state of the file on `file_system` if the journal is committed up to
    /// change `journal`.
    pub fn may_leave(
        &self,
        file: &File,
        file_system: FileSystem,
        journal: u64,
        found: &File,
    ) -> io::Result<Result<(), String>> {
        let size = found.metadata()?.len();
        let sizes = if self.sizes.is_empty() {
            Sizes {
                least: file.metadata()?.len(),
                grown: Vec::new(),
            }
        } else {
            self.sizes(file_system, journal)
        };
        if !sizes.contain(size) {
            return Ok(Err(format!("has size {size}, expected one of {sizes:?}")));
        }
        for number in pages(0, size) {
            let (latest, found) = (read_page(file, number)?, read_page(found, number)?);
            let length = PAGE.min(size - number * PAGE) as usize;
            let (contents, has_old) = match self.pages.get(&number) {
                Some(page) => {
                    let in_place = file_system.writes_in_place();
                    let contents = page.contents(&latest, journal, in_place);
                    (contents, page.durable.is_some())
                }
                None => (vec![latest], true),
            };
            if !file_system.may_have(&contents, has_old, &found[..length]) {
                let count = contents.len();
                return Ok(Err(format!(
                    "has unexpected content in page {number} (possible versions checked: {count})"
                )));
            }
        }
        Ok(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    fn file(content: &[u8]) -> File {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(content, 0).unwrap();
        file
    }

    fn content(file: &File) -> Vec<u8> {
        let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    }

    fn write(file: &File, unsynced: &mut Unsynced, at: u64, bytes: &[u8]) {
        unsynced
            .before_write(file, 0, at, bytes.len() as u64)
            .unwrap();
        file.write_all_at(bytes, at).unwrap();
    }

    fn resize(file: &File, unsynced: &mut Unsynced, size: u64) {
        unsynced.before_resize(file, 1, size).unwrap();
        file.set_len(size).unwrap();
    }

    #[test]
    fn unsynced_writes_are_lost() {
        let (file, mut unsynced) = (file(b"durable"), Unsynced::default());
        write(&file, &mut unsynced, 2, b"XX");
        write(&file, &mut unsynced, 7, b" and more");
        assert!(!unsynced.is_empty());
        unsynced.lose(&file).unwrap();
        assert_eq!(content(&file), b"durable");
    }

    #[test]
    fn only_a_cut_inside_a_write_tears_it() {
        for (size, is_torn) in [
            (7, false),
            (PAGE, true),
            (5007, false),
            (5010, true),
            (5017, false),
        ] {
            let (file, mut unsynced) = (file(b"durable"), Unsynced::default());
            write(&file, &mut unsynced, 7, &[1; 4089]);
            assert!(!unsynced.prepare_tear());
            write(&file, &mut unsynced, PAGE, &[1; 911]);
            assert!(unsynced.prepare_tear());
            write(&file, &mut unsynced, 5007, &[2; 10]);
            let writes = unsynced.recent_writes(&file).unwrap();
            file.set_len(size).unwrap();
            assert_eq!(
                crate::torn::any_is_torn(&writes, &file).unwrap(),
                is_torn,
                "{size}"
            );
        }
    }

    #[test]
    fn a_prepared_tear_happens_with_every_seed_until_the_next_sync() {
        for (seed, is_synced) in (0..20).zip([false, true].into_iter().cycle()) {
            let (file, mut unsynced) = (file(&[0; 9000]), Unsynced::default());
            write(&file, &mut unsynced, 4000, &[1; 200]);
            assert!(unsynced.prepare_tear());
            if is_synced {
                unsynced.synced(&file).unwrap();
                assert_eq!(unsynced.tear_at, None);
                continue;
            }
            let mut chooser = Chooser::new(FileSystem::Ext4, seed);
            unsynced
                .lose_some(&file, FileSystem::Ext4, u64::MAX, &mut chooser)
                .unwrap();
            assert_eq!(content(&file)[4095..4097], [1, 0]);
        }
    }

    #[test]
    fn truncate_and_rewrite_is_reverted() {
        let durable: Vec<u8> = (0..3 * PAGE).map(|at| (at / 7) as u8).collect();
        let (file, mut unsynced) = (file(&durable), Unsynced::default());
        resize(&file, &mut unsynced, 5000);
        resize(&file, &mut unsynced, 2 * PAGE);
        write(&file, &mut unsynced, 4000, &[1; 3000]);
        unsynced.lose(&file).unwrap();
        assert_eq!(content(&file), durable);
    }

    #[test]
    fn holes_are_restored() {
        let (file, mut unsynced) = (file(&[b'a'; 4096]), Unsynced::default());
        file.set_len(9 * PAGE).unwrap();
        write(&file, &mut unsynced, 3 * PAGE, b"x");
        write(&file, &mut unsynced, 3 * PAGE, b"y");
        resize(&file, &mut unsynced, 2 * PAGE);
        let is_kept = |page: &Page| page.durable.is_some();
        assert!(!unsynced.pages.values().any(is_kept), "{unsynced:?}");
        resize(&file, &mut unsynced, 5 * PAGE);
        write(&file, &mut unsynced, 0, b"x");
        unsynced.lose(&file).unwrap();
        let content = content(&file);
        assert_eq!(content[..4096], [b'a'; 4096]);
        assert_eq!(content[4096..], [0; 8 * 4096]);
    }

    #[test]
    fn failed_sync_loses_pages_unless_rewritten() {
        let (file, mut unsynced) = (file(&[b'a'; 2 * 4096]), Unsynced::default());
        write(&file, &mut unsynced, 0, b"x");
        write(&file, &mut unsynced, PAGE, b"y");
        unsynced.sync_failed();
        write(&file, &mut unsynced, PAGE, b"z");
        unsynced.synced(&file).unwrap();
        unsynced.lose(&file).unwrap();
        let content = content(&file);
        assert_eq!((content[0], content[4096]), (b'a', b'z'));
    }
}
