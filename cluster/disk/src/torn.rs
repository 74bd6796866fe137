//! Detects torn writes, of which a power loss kept only a part.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;

use crate::page::{PAGE, Page, read_page};

/// The number of writes that are tracked per file.
const WRITES_MAX: usize = 32;
/// The size up to which the parts of a write are joined. It bounds the memory that a power loss needs.
const JOINED_BYTES_MAX: u64 = 1 << 20;

/// The byte ranges of a file's most recent unsynced writes.
#[derive(Debug, Default)]
pub struct RecentWrites(VecDeque<Range<u64>>);

/// The content of a range with and without a write.
pub struct WriteContent {
    range: Range<u64>,
    durable: Vec<u8>,
    written: Vec<u8>,
}

impl RecentWrites {
    pub fn add(&mut self, range: Range<u64>) {
        // The kernel may split a process's write at page boundaries.
        if let Some(last) = self.0.back_mut()
            && last.end == range.start
            && range.start.is_multiple_of(PAGE)
            && range.end - last.start <= JOINED_BYTES_MAX
        {
            last.end = range.end;
            return;
        }
        if self.0.len() == WRITES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(range);
    }

    /// Returns the number of the last page of the latest write that spans several pages.
    pub fn last_spanned_page(&self) -> Option<u64> {
        let spanning = self
            .0
            .iter()
            .rfind(|range| range.end.div_ceil(PAGE) > range.start / PAGE + 1)?;
        Some((spanning.end - 1) / PAGE)
    }

    /// Reads the writes before a power loss. Overlapping writes are omitted, because the complete result of one would
    /// look like a torn result of the other.
    pub fn read(&self, file: &File, pages: &BTreeMap<u64, Page>) -> io::Result<Vec<WriteContent>> {
        let is_separate = |range: &&Range<u64>| {
            let overlaps = |other: &&Range<u64>| other.start < range.end && range.start < other.end;
            self.0.iter().filter(overlaps).count() == 1
        };
        let durable_page = |number| {
            let content = pages.get(&number).and_then(|page| page.durable.clone());
            Ok(content.unwrap_or_else(|| vec![0; PAGE as usize]))
        };
        let content = |range: &Range<u64>| {
            Ok(WriteContent {
                range: range.clone(),
                durable: read_range(range, durable_page)?,
                written: read_range(range, |number| read_page(file, number))?,
            })
        };
        self.0.iter().filter(is_separate).map(content).collect()
    }
}

/// Returns whether a power loss has neither kept nor reverted one of these writes.
pub fn any_is_torn(writes: &[WriteContent], file: &File) -> io::Result<bool> {
    for write in writes {
        let found = read_range(&write.range, |number| read_page(file, number))?;
        if found != write.durable && found != write.written {
            return Ok(true);
        }
    }
    Ok(false)
}

fn read_range(
    range: &Range<u64>,
    page: impl Fn(u64) -> io::Result<Vec<u8>>,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for number in range.start / PAGE..range.end.div_ceil(PAGE) {
        let from = range.start.saturating_sub(number * PAGE) as usize;
        let to = PAGE.min(range.end - number * PAGE) as usize;
        bytes.extend_from_slice(&page(number)?[from..to]);
    }
    Ok(bytes)
}
