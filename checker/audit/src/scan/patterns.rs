//! Finds arbitrary patterns of at least 32 bytes by sampling one window every 24 bytes. It is used for keys, which,
//! unlike canaries, can contain any byte.

use std::ops::Range;

use rustc_hash::FxHashMap;

use super::STRIDE_BYTES;
use super::bloom_filter::BloomFilter;
use super::shape::WINDOW_BYTES;

/// An index of every 8-byte substring of the patterns that a sampled window may contain.
pub(super) struct Patterns {
    filter: BloomFilter,
    /// Maps each 8-byte substring to the patterns that contain it, with its offset in each, highest offset first.
    places: FxHashMap<u64, Vec<(u32, u8)>>,
    longest: usize,
}

/// The end offset of each pattern's latest match, used to skip overlapping matches.
pub(super) type Ends = FxHashMap<u32, usize>;

impl Patterns {
    /// Indexes the patterns, each of which must be at least 32 bytes long.
    pub(super) fn new<'a>(patterns: impl Iterator<Item = &'a [u8]> + Clone) -> Patterns {
        let mut filter = BloomFilter::new(patterns.clone().count() * STRIDE_BYTES, 64);
        let mut offsets: FxHashMap<u64, Vec<(u32, u8)>> = FxHashMap::default();
        let mut longest = 0;
        for (number, pattern) in patterns.enumerate() {
            longest = longest.max(pattern.len());
            let windows = pattern.windows(WINDOW_BYTES).take(STRIDE_BYTES);
            for (offset, chunk) in windows.enumerate() {
                let mut window = [0; WINDOW_BYTES];
                window.copy_from_slice(chunk);
                let chunk = u64::from_le_bytes(window);
                filter.add(chunk);
                let known = offsets.entry(chunk).or_default();
                known.insert(0, (number as u32, offset as u8));
            }
        }
        Patterns {
            filter,
            places: offsets,
            longest,
        }
    }

    pub(super) fn longest(&self) -> usize {
        self.longest
    }

    #[inline]
    pub(super) fn may_be_at(&self, window: &[u8; WINDOW_BYTES]) -> bool {
        self.filter.may_hold(u64::from_le_bytes(*window))
    }

    /// Calls `on_match` for each pattern occurrence whose first 24 bytes include offset `at`, where `window` starts.
    /// `pattern` returns the bytes of a pattern by its number.
    pub(super) fn at<'a>(
        &self,
        bytes: &[u8],
        at: usize,
        window: &[u8; WINDOW_BYTES],
        pattern: impl Fn(usize) -> &'a [u8],
        ends: &mut Ends,
        mut on_match: impl FnMut(usize, Range<usize>),
    ) {
        let offsets = self.places.get(&u64::from_le_bytes(*window));
        for (number, offset) in offsets.into_iter().flatten() {
            let Some(start) = at.checked_sub(usize::from(*offset)) else {
                continue;
            };
            let needle = pattern(*number as usize);
            let range = start..start + needle.len();
            let free = ends.get(number).is_none_or(|end| start >= *end);
            if free && bytes.get(range.clone()) == Some(needle) {
                ends.insert(*number, range.end);
                on_match(*number as usize, range);
            }
        }
    }
}
