//! Scans a file in chunks.
//!
//! Files are read instead of memory-mapped. With `read`, a concurrent truncation or an unreadable sector is an
//! ordinary error. With a mapping it raises SIGBUS, which would kill the audit and which no prior check can prevent.
//! Copying into a buffer that stays in the CPU cache is also cheaper than the page faults of a mapping.
//! `benches/scan.rs` measures both.

use std::io;
use std::ops::Range;
use std::path::Path;

use super::{Hit, Needles};
use crate::disk::sparse::SparseFile;

/// The number of bytes per read.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

pub(super) fn each_in(
    needles: &Needles,
    path: &Path,
    mut on_match: impl FnMut(Hit, u64),
) -> io::Result<u64> {
    let file = SparseFile::open(path)?;
    let overlap = needles.longest() - 1;
    let mut buffer = vec![0; CHUNK_BYTES + overlap];
    let mut bytes = 0;
    for range in with_rims(file.data(), overlap as u64, file.length()) {
        let mut at = range.start;
        // Keep the end of the previous chunk, so that matches across a chunk boundary are found.
        let mut kept = 0;
        while at < range.end {
            let wanted = (range.end - at).min(CHUNK_BYTES as u64) as usize;
            let read = file.read_at(&mut buffer[kept..kept + wanted], at)?;
            if read == 0 {
                let error = "the file was truncated while it was being read";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, error));
            }
            let filled = kept + read;
            let base_offset = at - kept as u64;
            needles.each_in(&buffer[..filled], |hit, range| {
                // A match that ends within the kept bytes was already reported for the previous chunk.
                if range.end > kept {
                    on_match(hit, base_offset + range.start as u64);
                }
            });
            at += read as u64;
            bytes += read as u64;
            kept = filled.min(overlap);
            buffer.copy_within(filled - kept..filled, 0);
        }
    }
    Ok(bytes)
}

/// Extends data ranges by `rim` bytes into the adjacent holes. Holes read as zeros, and a key may start or end with
/// zeros.
fn with_rims(data: &[Range<u64>], rim: u64, length: u64) -> Vec<Range<u64>> {
    let mut ranges: Vec<Range<u64>> = Vec::new();
    for range in data {
        let start = range.start.saturating_sub(rim);
        let end = (range.end + rim).min(length);
        match ranges.last_mut() {
            Some(last) if last.end >= start => last.end = end,
            _ => ranges.push(start..end),
        }
    }
    ranges
}
