//! Scans the compressed streams within a file or a value, without holding their content in memory.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

use keyquake_decompress::{Decompressor, Format, base64_streams, each_fixed_text, stream_starts};

use super::file::CHUNK_BYTES;
use super::{Hit, Needles};
use crate::disk::sparse::SparseFile;

/// Consecutive chunks overlap, so that one of them has the whole of a header or a short base64 string.
const OVERLAP_BYTES: usize = 4 << 10;
/// The limit on the decompressed bytes of one file or value.
const CONTENT_BYTES_MAX: u64 = 4 << 30;
/// How far a DEFLATE decoder may read beyond a torn stream before it fails.
const OVERRUN_BYTES: u64 = 64 << 10;

/// The scan of one file or value.
pub(crate) struct StreamScan<'a> {
    decompressor: Decompressor,
    content: ContentScan<'a>,
}

impl<'a> StreamScan<'a> {
    pub(crate) fn new(needles: &'a Needles) -> Self {
        StreamScan {
            decompressor: Decompressor::default(),
            content: ContentScan {
                needles,
                hits: BTreeMap::new(),
                offset: 0,
                pending: Vec::new(),
                total: 0,
            },
        }
    }

    /// Returns each needle that was found, with the offset of its first stream.
    pub(crate) fn hits(self) -> BTreeMap<Hit, u64> {
        self.content.hits
    }

    pub(crate) fn value(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.chunk(bytes, 0, io::empty, &mut 0)
    }

    pub(crate) fn file(&mut self, path: &Path) -> io::Result<()> {
        let file = SparseFile::open(path)?;
        let mut done = 0;
        for range in file.data() {
            for start in range.clone().step_by(CHUNK_BYTES) {
                let end = range.end.min(start + (CHUNK_BYTES + OVERLAP_BYTES) as u64);
                let mut chunk = vec![0; (end - start) as usize];
                file.read_exact_at(&mut chunk, start)?;
                self.chunk(
                    &chunk,
                    start,
                    || BufReader::new(file.reader_at(end)),
                    &mut done,
                )?;
            }
        }
        Ok(())
    }

    /// Scans a block that the caller has decompressed.
    pub(crate) fn block(&mut self, content: &[u8]) {
        self.content.scan(0, content);
    }

    /// Scans the streams that start in `bytes`, which is at offset `base`. `tail` reads the data after it, and `done`
    /// is the offset up to which streams were already decompressed.
    fn chunk<R: BufRead>(
        &mut self,
        bytes: &[u8],
        base: u64,
        tail: impl Fn() -> R,
        done: &mut u64,
    ) -> io::Result<()> {
        each_fixed_text(bytes, &mut |at, text| {
            self.content.scan(base + at as u64, text)
        });
        for (at, format) in stream_starts(bytes) {
            let offset = base + at as u64;
            if offset < *done {
                continue;
            }
            let mut input = bytes[at..].chain(tail()).take(u64::MAX);
            let is_complete = self.stream(format, offset, &mut input)?;
            let read = u64::MAX - input.limit();
            // Each flushed block of a DEFLATE stream looks like a start, so not skipping them would take quadratic time.
            *done = offset
                + match format {
                    Format::Zstd | Format::Lz4 | Format::S2 | Format::Xz | Format::Bzip2 => 0,
                    _ if is_complete => read,
                    _ => read.saturating_sub(OVERRUN_BYTES),
                };
        }
        for (at, decoded) in base64_streams(bytes) {
            if let Some(&(0, format)) = stream_starts(&decoded).first() {
                self.stream(format, base + at as u64, &mut &decoded[..])?;
            }
        }
        Ok(())
    }

    /// Returns whether the stream was complete and valid.
    fn stream(&mut self, format: Format, offset: u64, input: &mut dyn BufRead) -> io::Result<bool> {
        self.content.offset = offset;
        self.content.pending.clear();
        let is_complete = self
            .decompressor
            .copy(format, input, &mut self.content)
            .is_ok();
        self.content.check_limit().map(|()| is_complete)
    }
}

/// Searches the bytes that a decoder writes.
struct ContentScan<'a> {
    needles: &'a Needles,
    hits: BTreeMap<Hit, u64>,
    /// The offset of the current stream.
    offset: u64,
    /// The end of the previous write, in which a needle may have started.
    pending: Vec<u8>,
    total: u64,
}

impl ContentScan<'_> {
    fn scan(&mut self, offset: u64, bytes: &[u8]) {
        self.needles
            .each_in(bytes, |hit, _| _ = self.hits.entry(hit).or_insert(offset));
    }

    fn check_limit(&self) -> io::Result<()> {
        if self.total > CONTENT_BYTES_MAX {
            return Err(io::Error::other(format!(
                "it decompresses to more than {} GiB",
                CONTENT_BYTES_MAX >> 30
            )));
        }
        Ok(())
    }
}

impl Write for ContentScan<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        self.scan(self.offset, &pending);
        pending.drain(..pending.len().saturating_sub(self.needles.longest()));
        self.pending = pending;
        self.total += bytes.len() as u64;
        self.check_limit().map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
