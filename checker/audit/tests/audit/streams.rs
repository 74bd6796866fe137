//! Tests with a store that compresses its data instead of encrypting it.

use std::io::{Read, Write};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};
use keyquake_audit::{Canary, Verdict};

use crate::unknown_format::{audited, sealed};

/// `content()`, compressed by `s2.NewWriter` of klauspost/compress with `WriterBestCompression`.
const S2: &[u8] = include_bytes!("../fixtures/content.s2");
/// `content()`, compressed from standard input by `xz`, `bzip2` and `zstd --long=28`.
const XZ: &[u8] = include_bytes!("../fixtures/content.xz");
const BZIP2: &[u8] = include_bytes!("../fixtures/content.bz2");
const LONG_ZSTD: &[u8] = include_bytes!("../fixtures/content.zst");

/// Returns a value after its own halves, so that even a compressor without entropy coding breaks up the canary.
fn content() -> Vec<u8> {
    let text = Canary::of_seed(3).text(1, 17);
    let filler =
        String::from_iter([100, 1_000, 70_000].map(|count| format!("{count},").repeat(count)));
    format!(
        "{filler}{} {} {text}{}",
        &text[..20],
        &text[20..],
        "-".repeat(40)
    )
    .into_bytes()
}

fn all_of(mut reader: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).unwrap();
    bytes
}

fn streams(content: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
    let level = Compression::default();
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(content).unwrap();
    vec![
        ("gzip", all_of(GzEncoder::new(content, level))),
        ("zlib", all_of(ZlibEncoder::new(content, level))),
        ("deflate", all_of(DeflateEncoder::new(content, level))),
        ("zstd", zstd::encode_all(content, 3).unwrap()),
        ("lz4", lz4.finish().unwrap()),
        ("snappy", all_of(snap::read::FrameEncoder::new(content))),
    ]
}

/// Returns the offset at which the audit finds a leak, if `stream` is surrounded by ciphertext.
fn leak_offset(before: usize, stream: &[u8]) -> Option<u64> {
    let audit = audited(&[&sealed(before), stream, &sealed(2_000)].concat());
    let plain = audit.invariant("ENC-PLAIN").unwrap();
    assert_ne!(plain.verdict, Verdict::Inconclusive, "{audit}");
    plain.findings.first()?.location.offset
}

#[test]
fn finds_a_stream_of_every_format_at_any_offset() {
    let canary = Canary::of_seed(3).canary(1, 17);
    let stored = [
        ("s2", S2),
        ("xz", XZ),
        ("bzip2", BZIP2),
        ("long zstd", LONG_ZSTD),
    ];
    let stored = stored.map(|(name, stream)| (name, stream.to_vec()));
    for (name, stream) in streams(&content()).into_iter().chain(stored) {
        assert_eq!(memchr::memmem::find(&stream, &canary), None, "{name}");
        for before in [0, 1_001, (256 << 10) - 1] {
            assert_eq!(leak_offset(before, &stream), Some(before as u64), "{name}");
        }
        if name != "deflate" {
            let text = STANDARD.encode(&stream);
            let lines = Vec::from_iter(
                text.as_bytes()
                    .chunks(76)
                    .map(|line| str::from_utf8(line).unwrap()),
            );
            for text in [
                lines.join("\n"),
                lines.join("\\r\\n"),
                URL_SAFE.encode(&stream),
                text.clone(),
            ] {
                assert_eq!(
                    leak_offset(99, format!("\"{text}\"").as_bytes()),
                    Some(100),
                    "{name}"
                );
            }
        }
    }
}

#[test]
fn finds_a_value_that_was_compressed_alone() {
    for value in 0..16 {
        for (name, stream) in streams(Canary::of_seed(3).text(1, value).as_bytes()) {
            assert!(
                leak_offset(value as usize, &stream).is_some(),
                "{name} {value}"
            );
        }
    }
}

#[test]
fn finds_a_value_at_the_end_of_a_long_stream() {
    for (name, stream) in
        streams(&[STANDARD.encode(sealed(400_000)).into_bytes(), content()].concat())
    {
        assert!(leak_offset(7, &stream).is_some(), "{name}");
    }
}

#[test]
fn finds_a_value_in_an_unfinished_stream() {
    let mut log = flate2::write::GzEncoder::new(Vec::new(), Compression::default());
    log.write_all(&content()).unwrap();
    log.flush().unwrap();
    assert_eq!(
        leak_offset(7, &[&log.get_ref()[..], &[0; 100]].concat()),
        Some(7)
    );
}

#[test]
fn compressed_ciphertext_is_valid_even_if_it_is_torn() {
    for (name, stream) in streams(STANDARD.encode(sealed(9_000)).as_bytes()) {
        for length in [4, 11, 20, stream.len() / 2, stream.len()] {
            assert_eq!(leak_offset(7, &stream[..length]), None, "{name}");
        }
    }
}
