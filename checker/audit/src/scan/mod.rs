//! Searches a file for all canaries and unwrapped keys, in every encoding, in a single pass.
//!
//! Every search pattern (needle) is at least 32 bytes long, so it is enough to sample an 8-byte window every 24 bytes:
//! wherever a needle starts, it fully contains a sampled window. `shape` and `planted` find canaries, `patterns` finds
//! keys, `file` reads the files, and `streams` scans the compressed data in them.

mod bloom_filter;
mod file;
mod patterns;
mod planted;
mod shape;
mod streams;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::Path;

use crate::canaries::Canaries;
use crate::secrets::Secret;

use patterns::{Ends, Patterns};
use planted::{CandidateWindow, PlantedCanaries};
pub use shape::Spelling;
use shape::WINDOW_BYTES;
pub(crate) use streams::StreamScan;

/// The distance between sampled windows.
const STRIDE_BYTES: usize = 24;
/// The number of candidate matches that are verified in one batch.
const NOTED_MAX: usize = 256;
/// The minimum length of a needle.
pub(crate) const SHORTEST_BYTES: usize = STRIDE_BYTES + WINDOW_BYTES;

/// The canaries and unwrapped keys to search for.
pub struct Needles {
    canaries: PlantedCanaries,
    secrets: Vec<Secret>,
    patterns: Patterns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hit {
    /// A canary, identified by its index among the planted values, and its encoding.
    Canary(usize, Spelling),
    Secret(usize),
}

impl Needles {
    /// Prepares a search for all canaries of a run and for the given key encodings.
    pub fn new(canaries: Option<&Canaries>, secrets: Vec<Secret>) -> Needles {
        let canaries = canaries.into_iter().flat_map(Canaries::needles).collect();
        // Only a secret from a store file can have an encoding that is too short to search for.
        let long = |secret: &Secret| secret.bytes.len() >= SHORTEST_BYTES;
        let secrets: Vec<Secret> = secrets.into_iter().filter(long).collect();
        Needles {
            canaries: PlantedCanaries::new(canaries),
            patterns: Patterns::new(secrets.iter().map(|secret| &secret.bytes[..])),
            secrets,
        }
    }

    pub(crate) fn secret(&self, position: usize) -> &Secret {
        &self.secrets[position]
    }

    /// Calls `on_match` once for each needle in `bytes`, in no particular order.
    ///
    /// Needles that are cut off at either end are not found. If occurrences of one needle overlap, only the first is
    /// reported.
    pub fn each_in(&self, bytes: &[u8], mut on_match: impl FnMut(Hit, Range<usize>)) {
        let mut ends = Ends::default();
        let mut noted = Vec::new();
        let mut at = 0;
        while let Some(window) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
            let shapes = self.canaries.shapes.of(window);
            if shapes != 0 {
                self.canaries.note(bytes, at, window, shapes, &mut noted);
                if noted.len() >= NOTED_MAX {
                    self.settle(bytes, &mut noted, &mut on_match);
                }
            }
            if self.patterns.may_be_at(window) {
                let pattern = |number: usize| &self.secrets[number].bytes[..];
                let on_match = |number, range| on_match(Hit::Secret(number), range);
                self.patterns
                    .at(bytes, at, window, pattern, &mut ends, on_match);
            }
            at += STRIDE_BYTES;
        }
        self.settle(bytes, &mut noted, &mut on_match);
    }

    fn settle(
        &self,
        bytes: &[u8],
        noted: &mut Vec<CandidateWindow>,
        on_match: &mut impl FnMut(Hit, Range<usize>),
    ) {
        let on_match = |(number, spelling), range| on_match(Hit::Canary(number, spelling), range);
        self.canaries.settle(bytes, noted, on_match);
    }

    /// Calls `on_match` with each needle in a file and its offset. Returns the number of bytes read, which excludes holes.
    pub fn each_in_file(&self, path: &Path, on_match: impl FnMut(Hit, u64)) -> io::Result<u64> {
        file::each_in(self, path, on_match)
    }

    fn longest(&self) -> usize {
        shape::LONGEST_BYTES.max(self.patterns.longest())
    }
}
