//! A single-hash Bloom filter for 8-byte substrings of the search patterns. It is fast, has no false
//! negatives, and has few false positives.

/// Knuth's odd golden-ratio multiplier, which mixes the input into the high bits.
const MIXER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A Bloom filter that sets one bit per 8-byte substring.
pub(super) struct BloomFilter {
    words: Vec<u64>,
    /// The right shift that reduces a hash to a bit index.
    shift: u32,
}

impl BloomFilter {
    /// Creates a filter for `capacity` substrings with `bits_each` bits each. The false positive rate is about
    /// `1 / bits_each`.
    pub(super) fn new(capacity: usize, bits_each: usize) -> BloomFilter {
        let bits = (capacity * bits_each).next_power_of_two().max(4096);
        BloomFilter {
            words: vec![0; bits / 64],
            shift: 64 - bits.trailing_zeros(),
        }
    }

    pub(super) fn add(&mut self, window: u64) {
        let bit = self.bit(window);
        self.words[bit / 64] |= 1 << (bit % 64);
    }

    #[inline]
    pub(super) fn may_hold(&self, window: u64) -> bool {
        let bit = self.bit(window);
        self.words[bit / 64] >> (bit % 64) & 1 == 1
    }

    #[inline]
    fn bit(&self, window: u64) -> usize {
        ((window ^ window >> 32).wrapping_mul(MIXER) >> self.shift) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_no_false_negatives_and_few_false_positives() {
        let window = |number: u64| u64::from_le_bytes(*b"abcdefgh").wrapping_add(number << 20);
        let mut filter = BloomFilter::new(10_000, 16);
        (0..10_000).for_each(|number| filter.add(window(number)));
        assert!((0..10_000).all(|number| filter.may_hold(window(number))));
        let strangers = (10_000..110_000).filter(|number| filter.may_hold(window(*number)));
        let passed = strangers.count();
        assert!(passed < 15_000, "{passed} of 100000");
    }
}
