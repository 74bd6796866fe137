//! Finds canaries in every encoding by sampling one window every 24 bytes.
//!
//! The shortest encoding has 32 bytes. Exactly one of the 8-byte windows at offsets 0, 24, 48, … therefore starts in
//! the first 24 bytes of any occurrence and lies within it. The search has four stages:
//!
//! 1. Decode a window if its bytes are consistent with some encoding.
//! 2. Look up the 8 decoded characters in a Bloom filter of all such substrings of all canaries.
//! 3. Look up each possible alignment by the 16 characters in the middle of the canary.
//! 4. Compare the entire canary.

use std::collections::hash_map::Entry;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use keyquake_formats::canary::CANARY_BYTES;
use rustc_hash::FxHashMap;

use super::STRIDE_BYTES;
use super::bloom_filter::BloomFilter;
use super::shape::{
    BASE64_CHARACTERS, Frame, Guess, Shapes, Spelling, WINDOW_BYTES, guesses, is_canary_char,
};

/// The range of characters used as a canary's lookup key. These middle characters can be decoded completely in every
/// encoding.
const MIDDLE: std::ops::Range<usize> = 8..24;
const MIDDLE_BYTES: usize = MIDDLE.end - MIDDLE.start;

type CanaryChars = [u8; CANARY_BYTES];

/// A canary's index among the values that the run wrote, and the encoding in which it was found.
pub(super) type CanaryMatch = (usize, Spelling);

/// A window that may contain part of a canary.
pub(super) struct CandidateWindow {
    at: usize,
    guess: Guess,
    /// The first eight decoded characters.
    prefix: u64,
}

/// A search index of all canaries of a run.
pub(super) struct PlantedCanaries {
    pub(super) shapes: Shapes,
    canaries: Vec<CanaryChars>,
    /// Every eight-character substring that starts within the first 24 characters of a canary.
    windows: BloomFilter,
    middles: BloomFilter,
    by_middle: FxHashMap<[u8; MIDDLE_BYTES], u32>,
    /// The canaries that have the same middle characters as an earlier canary.
    twins: FxHashMap<[u8; MIDDLE_BYTES], Vec<u32>>,
}

impl PlantedCanaries {
    pub(super) fn new(canaries: Vec<CanaryChars>) -> PlantedCanaries {
        let mut windows = BloomFilter::new(canaries.len() * STRIDE_BYTES, 16);
        let mut middles = BloomFilter::new(canaries.len(), 32);
        let mut by_middle = FxHashMap::default();
        let mut twins: FxHashMap<_, Vec<u32>> = FxHashMap::default();
        by_middle.reserve(canaries.len());
        for (number, canary) in canaries.iter().enumerate() {
            for window in canary.windows(WINDOW_BYTES).take(STRIDE_BYTES) {
                windows.add(pack_u64(window));
            }
            let middle = middle_of(canary);
            middles.add(folded(&middle));
            match by_middle.entry(middle) {
                Entry::Vacant(free) => {
                    free.insert(number as u32);
                }
                Entry::Occupied(_) => twins.entry(middle).or_default().push(number as u32),
            }
        }
        PlantedCanaries {
            shapes: Shapes::new(!canaries.is_empty()),
            canaries,
            windows,
            middles,
            by_middle,
            twins,
        }
    }

    /// Decodes a window with each candidate encoding and alignment in `shapes`, and adds the plausible results to
    /// `noted`.
    pub(super) fn note(
        &self,
        bytes: &[u8],
        at: usize,
        window: &[u8; WINDOW_BYTES],
        shapes: u16,
        noted: &mut Vec<CandidateWindow>,
    ) {
        for guess in guesses(shapes) {
            let mut prefix = *window;
            if guess.spelling != Spelling::Raw {
                Frame::of(bytes, at, guess).decode_chars(0, &mut prefix);
                if !prefix.iter().all(|ch| is_canary_char(*ch)) {
                    continue;
                }
            }
            let prefix = pack_u64(&prefix);
            noted.push(CandidateWindow { at, guess, prefix });
        }
    }

    /// Verifies the candidates in `noted`, and calls `on_match` for each canary whose first 24 bytes include the start of
    /// a candidate window.
    ///
    /// The Bloom filter is larger than the CPU caches. Querying it in a batch overlaps the cache misses.
    pub(super) fn settle(
        &self,
        bytes: &[u8],
        noted: &mut Vec<CandidateWindow>,
        mut on_match: impl FnMut(CanaryMatch, std::ops::Range<usize>),
    ) {
        noted.retain(|noted| self.windows.may_hold(noted.prefix));
        for CandidateWindow { at, guess, .. } in noted.drain(..) {
            self.around(&Frame::of(bytes, at, guess), at, &mut on_match);
        }
    }

    /// Searches for a canary that contains the sampled window, by trying each offset at which such a canary could
    /// start. `frame` starts at the window.
    fn around(
        &self,
        frame: &Frame<'_>,
        at: usize,
        on_match: &mut impl FnMut(CanaryMatch, std::ops::Range<usize>),
    ) {
        const BEFORE: usize = STRIDE_BYTES;
        let mut chars = [0; BEFORE + CANARY_BYTES];
        frame.decode_chars(-(BEFORE as isize), &mut chars);
        for before in 0..STRIDE_BYTES {
            let first = BEFORE - before;
            let candidate = &chars[first..first + CANARY_BYTES];
            let middle = middle_of(candidate);
            if !self.middles.may_hold(folded(&middle)) {
                continue;
            }
            let Some(start) = frame.first_character(before) else {
                break;
            };
            // Report an occurrence only from the window that starts in its first 24 bytes, so that it is reported once.
            if start > at || at - start >= STRIDE_BYTES {
                continue;
            }
            let numbers = self.by_middle.get(&middle).into_iter();
            for number in numbers.chain(self.twins.get(&middle).into_iter().flatten()) {
                let number = *number as usize;
                if self.matches(number, frame, candidate, before, start) {
                    on_match(
                        (number, frame.spelling),
                        start..start + frame.canary_bytes(),
                    );
                }
            }
        }
    }

    /// Returns whether the entire canary `number` is present at `start`.
    fn matches(
        &self,
        number: usize,
        frame: &Frame<'_>,
        candidate: &[u8],
        before: usize,
        start: usize,
    ) -> bool {
        let canary = &self.canaries[number];
        if frame.spelling != Spelling::Base64 {
            return candidate == canary;
        }
        // In base64, the first and last characters may be shared with adjacent bytes or be missing. Compare only the
        // characters that depend solely on the canary.
        let lead = (3 - before % 3) % 3;
        let text = STANDARD_NO_PAD.encode([&[0; 3][..lead], canary].concat());
        let first = (lead * 8).div_ceil(6);
        let text = &text.as_bytes()[first..first + BASE64_CHARACTERS];
        let here = frame.bytes.get(start..start + BASE64_CHARACTERS);
        here == Some(text)
    }
}

/// Packs the first eight characters into a `u64`.
fn pack_u64(chars: &[u8]) -> u64 {
    chars
        .first_chunk()
        .map_or(0, |eight| u64::from_le_bytes(*eight))
}

fn middle_of(canary: &[u8]) -> [u8; MIDDLE_BYTES] {
    let mut middle = [0; MIDDLE_BYTES];
    middle.copy_from_slice(&canary[MIDDLE]);
    middle
}

fn folded(middle: &[u8; MIDDLE_BYTES]) -> u64 {
    let (one, other) = middle.split_at(MIDDLE_BYTES / 2);
    pack_u64(one) ^ pack_u64(other).rotate_left(5)
}
