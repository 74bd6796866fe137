//! Compares the scanner with a naive search that tries every encoding of every needle at every offset.

use std::os::unix::fs::FileExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use keyquake_formats::canary::Canary;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::file::CHUNK_BYTES;
use super::*;
use crate::canaries::ClearAllowed;
use crate::secrets;

const CANARIES: u64 = 40;

/// The matches, each with its start offset.
type Hits = Vec<(usize, Hit)>;

struct Scene {
    needles: Needles,
    /// The needles of the naive search, each with its expected hit.
    spelled: Vec<(Hit, Vec<u8>)>,
    rng: ChaCha8Rng,
}

fn hex(bytes: &[u8], upper: bool) -> String {
    let digits = bytes.iter().map(|byte| {
        if upper {
            format!("{byte:02X}")
        } else {
            format!("{byte:02x}")
        }
    });
    digits.collect()
}

/// Encodes every byte as a JSON escape.
fn escapes(bytes: &[u8], upper: bool) -> String {
    let each = bytes
        .iter()
        .map(|byte| format!("\\u00{}", hex(&[*byte], upper)));
    each.collect()
}

/// Returns all encodings of a canary, implemented independently of the scanner.
fn spelled(canary: &[u8]) -> Vec<(Spelling, Vec<u8>)> {
    let mut all = vec![(Spelling::Raw, canary.to_vec())];
    for upper in [false, true] {
        all.push((Spelling::Hex, hex(canary, upper).into_bytes()));
        all.push((Spelling::JsonEscapes, escapes(canary, upper).into_bytes()));
    }
    for lead in 0..3 {
        let text = STANDARD_NO_PAD.encode([&vec![0; lead], canary].concat());
        let (first, last) = ([0, 2, 3][lead], (lead + 32) * 8 / 6);
        all.push((Spelling::Base64, text.as_bytes()[first..last].to_vec()));
    }
    all
}

impl Scene {
    fn new(seed: u64, keys: &[[u8; 32]]) -> Scene {
        let mut canaries = Canaries::new(Canary::of_seed(seed));
        (0..CANARIES).for_each(|value| canaries.plant(1, value, ClearAllowed::Nowhere));
        let secrets: Vec<_> = keys
            .iter()
            .flat_map(|key| secrets::spellings("KEK", key))
            .collect();
        let mut all = Vec::new();
        for (number, canary) in canaries.needles().enumerate() {
            for (spelling, bytes) in spelled(&canary) {
                all.push((Hit::Canary(number, spelling), bytes));
            }
        }
        let secret =
            |(number, secret): (usize, &Secret)| (Hit::Secret(number), secret.bytes.to_vec());
        all.extend(secrets.iter().enumerate().map(secret));
        Scene {
            needles: Needles::new(Some(&canaries), secrets),
            spelled: all,
            rng: ChaCha8Rng::seed_from_u64(seed),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.rng.next_u64() % limit as u64) as usize
    }

    /// Generates random bytes from one of the alphabets that resemble an encoding.
    fn noise(&mut self, bytes: usize) -> Vec<u8> {
        const KINDS: [&[u8]; 6] = [
            b"",
            b"abcdefghijklmnopqrstuvwxyz234567",
            b"0123456789abcdefABCDEF3367",
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_=",
            br"\u0061\u0063\u00",
            b"\0\0\0\0\0\0\0\x01",
        ];
        let kind = KINDS[self.below(KINDS.len())];
        let byte = |rng: &mut ChaCha8Rng| match kind.len() {
            0 => rng.next_u32() as u8,
            many => kind[rng.next_u32() as usize % many],
        };
        (0..bytes).map(|_| byte(&mut self.rng)).collect()
    }

    fn scan(&self, bytes: &[u8]) -> Hits {
        let mut hits = Vec::new();
        self.needles
            .each_in(bytes, |hit, range| hits.push((range.start, hit)));
        hits.sort();
        hits
    }

    /// Searches for every needle at every offset.
    fn naive(&self, bytes: &[u8]) -> Hits {
        let mut hits = Vec::new();
        for (hit, needle) in &self.spelled {
            let mut free = 0;
            for at in 0..bytes.len() {
                let overlaps = at < free && matches!(hit, Hit::Secret(_));
                if starts_with_needle(*hit, needle, &bytes[at..]) && !overlaps {
                    hits.push((at, *hit));
                    free = at + needle.len();
                }
            }
        }
        hits.sort();
        hits.dedup();
        hits
    }
}

/// Returns whether `bytes` starts with `needle`. Hex digits match in any mix of cases.
fn starts_with_needle(hit: Hit, needle: &[u8], bytes: &[u8]) -> bool {
    let Some(here) = bytes.get(..needle.len()) else {
        return false;
    };
    match hit {
        Hit::Canary(_, Spelling::Hex) => here.eq_ignore_ascii_case(needle),
        Hit::Canary(_, Spelling::JsonEscapes) => {
            here.eq_ignore_ascii_case(needle) && !here.contains(&b'U')
        }
        _ => here == needle,
    }
}

fn key(seed: u64) -> [u8; 32] {
    let mut key = [0; 32];
    ChaCha8Rng::seed_from_u64(seed).fill_bytes(&mut key);
    key
}

#[test]
fn finds_each_encoding_once_at_every_alignment() {
    let scene = Scene::new(3, &[key(1), key(2)]);
    let slow = std::env::var_os("KEYQUAKE_SLOW").is_some();
    let needles: Vec<_> = scene.spelled.iter().step_by(7).collect();
    for (hit, needle) in needles {
        for before in 0..STRIDE_BYTES * 2 + 2 {
            for (around, after) in [(0xa5, 0), (b'a', 1), (b'4', 40), (b'\\', 3)] {
                let bytes = [&vec![around; before][..], needle, &vec![around; after]].concat();
                let hits = scene.scan(&bytes);
                assert!(
                    hits.contains(&(before, *hit)),
                    "{hit:?} at {before}: {hits:?}"
                );
                // The naive search takes most of the time.
                if slow || before % 5 == 0 {
                    assert_eq!(hits, scene.naive(&bytes), "{hit:?} at {before}");
                }
            }
            // A needle that is one byte short at either end must not match.
            let bytes = [&vec![0xa5; before][..], needle].concat();
            let short = [
                scene.scan(&bytes[..bytes.len() - 1]),
                scene.scan(&bytes[before + 1..]),
            ];
            assert!(
                short
                    .iter()
                    .all(|hits| hits.iter().all(|(_, other)| other != hit))
            );
        }
    }
}

#[test]
fn matches_naive_search_in_noise() {
    let slow = std::env::var_os("KEYQUAKE_SLOW").is_some();
    let mut hit_count = 0;
    for seed in 0..if slow { 1_000 } else { 40 } {
        let mut scene = Scene::new(seed, &[key(seed), key(seed + 1_000)]);
        let mut bytes = Vec::new();
        while bytes.len() < 3_000 {
            let noise = scene.below(150);
            bytes.extend(scene.noise(noise));
            let chosen = scene.below(scene.spelled.len());
            let needle = scene.spelled[chosen].1.clone();
            // Insert the needle intact, truncated at either end, or with one bit flipped.
            match scene.below(6) {
                0 => bytes.extend(&needle[..scene.below(needle.len())]),
                1 => bytes.extend(&needle[scene.below(needle.len())..]),
                2 => {
                    let at = scene.below(needle.len());
                    let bit = 1 << scene.below(8);
                    bytes.extend(&needle);
                    let start = bytes.len() - needle.len();
                    bytes[start + at] ^= bit;
                }
                _ => bytes.extend(&needle),
            }
        }
        let hits = scene.scan(&bytes);
        hit_count += hits.len();
        assert_eq!(hits, scene.naive(&bytes), "seed {seed}");
    }
    assert!(hit_count > 400, "{hit_count} needles");
}

#[test]
fn finds_base64_canaries_at_any_offset() {
    use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
    let mut scene = Scene::new(5, &[]);
    for number in 0..CANARIES {
        let canary = Canary::of_seed(5).canary(1, number);
        for before in 0..30 {
            let mut text = vec![0; before];
            scene.rng.fill_bytes(&mut text);
            text.extend(canary);
            text.extend(vec![0xfb; before % 5]);
            for encoded in [
                STANDARD.encode(&text),
                URL_SAFE.encode(&text),
                STANDARD_NO_PAD.encode(&text),
                URL_SAFE_NO_PAD.encode(&text),
            ] {
                let hits = scene.scan(encoded.as_bytes());
                let expected = Hit::Canary(number as usize, Spelling::Base64);
                let hits: Vec<_> = hits.iter().map(|(_, hit)| *hit).collect();
                assert_eq!(hits, [expected], "{before} bytes before");
            }
        }
    }
}

#[test]
fn degenerate_keys_do_not_blow_up() {
    let scene = Scene::new(6, &[[0; 32], [9; 32], *b"abababababababababababababababab"]);
    let bytes = [vec![0; 1000], vec![9; 100], b"ab".repeat(100)].concat();
    let hits = scene.scan(&bytes);
    assert_eq!(hits, scene.naive(&bytes));
    assert!(hits.len() > 30 && hits.len() < 50, "{}", hits.len());
}

#[test]
fn finds_canaries_with_equal_middles() {
    let one = *b"aaaaaaaabcdefghijklmnopqaaaaaaaa";
    let other = *b"bbbbbbbbbcdefghijklmnopqbbbbbbbb";
    let canaries = planted::PlantedCanaries::new(vec![one, other]);
    for (number, canary) in [one, other].iter().enumerate() {
        let mut occurrences = Vec::new();
        let window = canary.first_chunk().unwrap();
        let shapes = canaries.shapes.of(window);
        let mut noted = Vec::new();
        canaries.note(canary, 0, window, shapes, &mut noted);
        canaries.settle(canary, &mut noted, |found, range| {
            occurrences.push((found, range))
        });
        assert_eq!(occurrences, [((number, Spelling::Raw), 0..32)]);
    }
}

/// Returns the hits in a file with their offsets, and the number of bytes read.
fn scan_file(scene: &Scene, file: &tempfile::NamedTempFile) -> (Vec<(u64, Hit)>, u64) {
    let mut seen = Vec::new();
    let bytes = scene
        .needles
        .each_in_file(file.path(), |hit, at| seen.push((at, hit)))
        .unwrap();
    seen.sort();
    (seen, bytes)
}

#[test]
fn finds_needles_across_chunk_and_hole_boundaries() {
    let mut key = key(9);
    // The key starts and ends with a zero byte, and holes also read as zeros.
    (key[0], key[31]) = (0, 0);
    let scene = Scene::new(3, &[key]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut expected = Vec::new();
    let write = |bytes: &[u8], at: u64| file.as_file().write_all_at(bytes, at).unwrap();
    // Place each encoding across a chunk boundary at various offsets.
    let edge = CHUNK_BYTES as u64;
    let mut chunk = 0;
    for (hit, needle) in scene
        .spelled
        .iter()
        .filter(|(hit, _)| matches!(hit, Hit::Canary(0 | 7, _) | Hit::Secret(_)))
    {
        for before in (0..needle.len() as u64 + 2).step_by(5) {
            chunk += 1;
            let at = chunk * edge - before.min(chunk * edge);
            write(needle, at);
            expected.push((at, *hit));
        }
    }
    // Place a canary after a large hole, and a key whose zero bytes lie in the adjacent holes.
    let far = (chunk + 10) * edge;
    write(&scene.spelled[0].1, far);
    expected.push((far, scene.spelled[0].0));
    let block = 2 * far;
    write(&key[1..31], block + 4096 - 30);
    file.as_file().set_len(block + (1 << 20)).unwrap();
    let raw = scene
        .spelled
        .iter()
        .find(|(_, needle)| needle[..] == key[..]);
    expected.push((block + 4096 - 31, raw.unwrap().0));
    let (seen, bytes) = scan_file(&scene, &file);
    // Extra hits are allowed. Identical encodings of a key are merged, and a short needle may lie within a long one.
    let missing: Vec<_> = expected.iter().filter(|hit| !seen.contains(hit)).collect();
    assert_eq!(missing, Vec::<&(u64, Hit)>::new());
    let mut once = seen.clone();
    once.dedup();
    assert_eq!(seen, once);
    assert!(bytes < far, "holes were read: {bytes}");
    assert!(
        scan_file(&scene, &tempfile::NamedTempFile::new().unwrap())
            .0
            .is_empty()
    );
}

#[test]
fn concurrent_truncation_is_an_error() {
    let scene = Scene::new(3, &[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().write_all_at(&scene.spelled[0].1, 0).unwrap();
    let end = 4 * CHUNK_BYTES as u64;
    file.as_file()
        .write_all_at(&vec![1; CHUNK_BYTES], end)
        .unwrap();
    let cut = |_, _| file.as_file().set_len(100).unwrap();
    let error = scene.needles.each_in_file(file.path(), cut).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof, "{error}");
}
