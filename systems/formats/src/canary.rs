//! The canary in every value that keyquake writes: random-looking bytes that a disk scan can recognize. A value is, for
//! example, `v17.` followed by 32 letters and digits.
//!
//! Canaries are derived with ChaCha8 from the run's seed, the key and the value. As a result, every canary can be
//! recomputed from the seed and the history, no two writes of a run share one, and no compressor can shrink one below
//! its 160 bits. The key is included so that a value that appears under the wrong key is not mistaken for one that
//! was written there.

use std::fmt;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

/// Represents the empty value in a history. The empty value has no canary.
pub const EMPTY_VALUE: u64 = 5_000_000_000;

/// The number of characters in a canary.
pub const CANARY_BYTES: usize = 32;

/// The suffix that makes a value compressible.
const FILLER: &str = "--------------------------------";
/// The values from this number on have their own size and content, so they get no filler.
const FIRST_SIZED_VALUE: u64 = 1_000_000_000;

/// A domain separator that keeps the canary RNG streams distinct from all others derived from the same seed.
const DOMAIN: &[u8; 24] = b"keyquake: canaries (v1)\0";
/// The number of words in a ChaCha block. Each value uses its own block.
const BLOCK_WORDS: u128 = 16;
/// The lowercase RFC 4648 base32 alphabet, which encodes five bits per character.
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

#[derive(Clone)]
pub struct Canary {
    source: ChaCha8Rng,
}

impl fmt::Debug for Canary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Canary")
    }
}

impl Canary {
    pub fn of_seed(seed: u64) -> Canary {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8..].copy_from_slice(DOMAIN);
        Canary {
            source: ChaCha8Rng::from_seed(key),
        }
    }

    /// Returns independent canaries, for the values of the `listing` workload. Its S3 object names contain the regular
    /// ones, and a store need not encrypt names.
    #[must_use]
    pub fn for_bodies(&self) -> Canary {
        Canary {
            source: ChaCha8Rng::from_seed(self.source.get_seed().map(|byte| !byte)),
        }
    }

    /// Returns the canary of a value written to a key.
    pub fn canary(&self, key: u64, value: u64) -> [u8; CANARY_BYTES] {
        let mut source = self.source.clone();
        source.set_stream(key);
        source.set_word_pos(u128::from(value) * BLOCK_WORDS);
        let mut random = [0; CANARY_BYTES / 8 * 5];
        source.fill_bytes(&mut random);
        let mut canary = [0; CANARY_BYTES];
        for (five, eight) in random
            .as_chunks::<5>()
            .0
            .iter()
            .zip(canary.as_chunks_mut::<8>().0)
        {
            let bits = five
                .iter()
                .fold(0_u64, |bits, byte| bits << 8 | u64::from(*byte));
            for (at, ch) in eight.iter_mut().enumerate() {
                *ch = ALPHABET[(bits >> (35 - 5 * at)) as usize & 31];
            }
        }
        canary
    }

    /// Returns the complete text of a value written to a key. One value in four is compressible, so that every run
    /// exercises both paths of a store that compresses only when it saves space.
    pub fn text(&self, key: u64, value: u64) -> String {
        let canary = self.canary(key, value);
        let is_compressible = value < FIRST_SIZED_VALUE && value % 4 == 3;
        let filler = if is_compressible { FILLER } else { "" };
        format!(
            "v{value}.{}{filler}",
            canary.map(char::from).iter().collect::<String>()
        )
    }

    /// Parses `bytes` as the text of a value of this key. The bytes must match exactly, with no prefix or suffix.
    pub fn read(&self, key: u64, bytes: &[u8]) -> Option<u64> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (number, _) = text.strip_prefix('v')?.split_once('.')?;
        let value = number.parse().ok()?;
        (self.text(key, value) == text).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn canaries_match_independent_implementation() {
        // Computed with an independent Python implementation of ChaCha8, based on RFC 8439.
        let text = Canary::of_seed(42).text(3, 17);
        assert_eq!(text, "v17.wzeh5plhe6elhq5ajxeugnhcbsc2nxef");
        let far = Canary::of_seed(u64::MAX).canary((1 << 40) + 1, (1 << 63) + 5);
        assert_eq!(&far, b"ujc6mnhlkhfzxseefzd3735grlbfnfzc");
    }

    #[test]
    fn only_exact_text_reads_back() {
        let canary = Canary::of_seed(7);
        for value in [0, 1, 42, u64::MAX - 1, u64::MAX] {
            for key in [0, 1, 10_000_000, u64::MAX] {
                let text = canary.text(key, value);
                assert_eq!(canary.read(key, text.as_bytes()), Some(value));
                assert_eq!(canary.read(key ^ 1, text.as_bytes()), None, "another key");
                let other = Canary::of_seed(8);
                assert_eq!(other.read(key, text.as_bytes()), None, "another run");
                for at in 0..text.len() {
                    let mut bytes = text.clone().into_bytes();
                    bytes[at] ^= 1;
                    assert_eq!(canary.read(key, &bytes), None, "byte {at} of {text}");
                }
            }
        }
        let text = canary.text(1, 7);
        let suffix = &text[2..];
        for wrong in [
            String::new(),
            "v".to_owned(),
            "v7".to_owned(),
            text.to_uppercase(),
            format!("v07{suffix}"),
            format!("v+7{suffix}"),
            format!("{text} "),
            format!("{text}\n"),
            format!("v18446744073709551616{suffix}"),
            text[..text.len() - 1].to_owned(),
        ] {
            assert_eq!(canary.read(1, wrong.as_bytes()), None, "{wrong:?}");
        }
        assert_eq!(canary.read(1, b"\xff\xfe"), None);
    }

    #[test]
    fn canaries_are_distinct_and_use_the_whole_alphabet() {
        let mut seen = HashSet::new();
        let mut char_counts = [0_u32; 256];
        for seed in 0..4 {
            let canary = Canary::of_seed(seed);
            for key in 0..8 {
                for value in 0..256 {
                    let bytes = canary.canary(key, value);
                    bytes
                        .iter()
                        .for_each(|byte| char_counts[usize::from(*byte)] += 1);
                    assert!(seen.insert(bytes), "seed {seed} key {key} value {value}");
                }
            }
        }
        let (least, most) = ALPHABET.iter().fold((u32::MAX, 0), |(least, most), ch| {
            let count = char_counts[usize::from(*ch)];
            (least.min(count), most.max(count))
        });
        // Each character should occur about 8192 times. The tolerance of about 500 is slightly more than five standard
        // deviations.
        assert!(least > 7_700 && most < 8_700, "{least} to {most}");
        assert_eq!(
            char_counts.iter().sum::<u32>(),
            4 * 8 * 256 * CANARY_BYTES as u32
        );
    }
}
