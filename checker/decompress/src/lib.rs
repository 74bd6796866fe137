//! Recognizes and decompresses streams at any offset of data whose layout is unknown.
//!
//! Ciphertext sometimes looks like the start of a stream. That costs only time, because its output has no canary.
//!
//! The disk audit spends most of its time here, so this crate is optimized in every profile. Keep its public functions
//! free of type parameters, because generic code is compiled at the caller's optimization level.

mod deflate;
mod s2;

use std::io::{self, BufRead, Write};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use memchr::memmem::Finder;

use deflate::Inflater;
pub use deflate::each_fixed_text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    Gzip,
    Zlib,
    Deflate,
    Zstd,
    Lz4,
    /// S2 or Snappy, which is a subset of it.
    S2,
    Xz,
    Bzip2,
}

const MAGICS: [(&[u8], Format); 11] = [
    (b"\x1f\x8b\x08", Format::Gzip),
    (b"\x78\x01", Format::Zlib),
    (b"\x78\x5e", Format::Zlib),
    (b"\x78\x9c", Format::Zlib),
    (b"\x78\xda", Format::Zlib),
    (b"\x28\xb5\x2f\xfd", Format::Zstd),
    (b"\x04\x22\x4d\x18", Format::Lz4),
    (b"\xff\x06\0\0sNaPpY", Format::S2),
    (b"\xff\x06\0\0S2sTwO", Format::S2),
    (b"\xfd7zXZ\0", Format::Xz),
    (b"BZh", Format::Bzip2),
];
/// The same magic numbers in base64, without a first character that differs between the alphabets.
const BASE64_MAGICS: [(&str, usize); 10] = [
    ("H4sI", 0),
    ("eA", 0),
    ("eF", 0),
    ("eJ", 0),
    ("eN", 0),
    ("KLUv", 0),
    ("BCJNG", 0),
    ("wYAA", 1),
    ("Td6WFo", 1),
    ("Qlpo", 0),
];
/// The shortest line of wrapped base64. PEM uses 64 characters, MIME 76 and Ruby 60.
const BASE64_LINE_MIN: usize = 60;
/// The largest window that `zstd --long` can use.
const ZSTD_WINDOW_LOG_MAX: u32 = 31;
/// The base64 length of the 160 random bits of a canary.
const BASE64_BYTES_MIN: usize = 27;

// Building a finder takes longer than searching a short value.
static FINDERS: LazyLock<[(Finder<'_>, Format); MAGICS.len()]> =
    LazyLock::new(|| MAGICS.map(|(magic, format)| (Finder::new(magic), format)));
static BASE64_FINDERS: LazyLock<[(Finder<'_>, usize); BASE64_MAGICS.len()]> =
    LazyLock::new(|| BASE64_MAGICS.map(|(magic, skipped)| (Finder::new(magic), skipped)));

/// Returns the offsets at which a stream may start, in ascending order.
pub fn stream_starts(bytes: &[u8]) -> Vec<(usize, Format)> {
    let mut starts = Vec::new();
    for (finder, format) in &*FINDERS {
        starts.extend(finder.find_iter(bytes).map(|at| (at, *format)));
    }
    deflate::each_dynamic_block(bytes, |at| starts.push((at, Format::Deflate)));
    starts.sort_unstable();
    starts
}

/// Decodes each base64 string that may hold a stream, and returns it with its offset.
pub fn base64_streams(bytes: &[u8]) -> Vec<(usize, Vec<u8>)> {
    let starts = BASE64_FINDERS.iter().flat_map(|(finder, skipped)| {
        finder
            .find_iter(bytes)
            .filter_map(|at| at.checked_sub(*skipped))
    });
    // A length prefix can look like base64, but a longer run means that the string started earlier.
    starts
        .filter(|&at| at < 4 || !bytes[at - 4..at].iter().all(is_base64))
        .filter_map(|at| {
            let mut text = standard_base64(&bytes[at..])?;
            // Complete the last group, because the string may be truncated or followed by other letters.
            text.resize(text.len().next_multiple_of(4), b'A');
            Some((at, STANDARD_NO_PAD.decode(text).ok()?))
        })
        .collect()
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "it is a predicate of iterators"
)]
fn is_base64(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/-_".contains(byte)
}

/// Returns the base64 string at the start of `bytes`, in the standard alphabet and without line breaks.
fn standard_base64(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    loop {
        let (line, rest) = bytes.split_at(bytes.iter().take_while(|byte| is_base64(byte)).count());
        if text.len() + line.len() < BASE64_BYTES_MIN {
            return None;
        }
        text.extend(line.iter().map(|byte| match byte {
            b'-' => b'+',
            b'_' => b'/',
            other => *other,
        }));
        // JSON escapes its line breaks.
        let breaks = [&b"\n"[..], b"\r\n", b"\\n", b"\\r\\n"];
        match breaks.iter().find_map(|end| rest.strip_prefix(*end)) {
            Some(next) if line.len() >= BASE64_LINE_MIN && line.len() % 4 == 0 => bytes = next,
            _ => return Some(text),
        }
    }
}

/// Keeps the decoder state that is too expensive to allocate for every false start.
#[derive(Default)]
pub struct Decompressor {
    inflater: Option<Box<Inflater>>,
}

impl Decompressor {
    /// Decompresses one stream. A truncated or corrupt stream still writes what precedes the error.
    pub fn copy(
        &mut self,
        format: Format,
        input: &mut dyn BufRead,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        match format {
            Format::Gzip => {
                // This only skips the header. On an error, flate2's readers would discard their last output.
                flate2::bufread::GzDecoder::new(&mut *input)
                    .header()
                    .ok_or(io::ErrorKind::InvalidData)?;
                self.copy(Format::Deflate, input, output)
            }
            Format::Zlib | Format::Deflate => {
                self.inflater
                    .get_or_insert_default()
                    .copy(format == Format::Zlib, input, output)
            }
            Format::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(input)?.single_frame();
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                io::copy(&mut decoder, output).map(drop)
            }
            Format::Xz => io::copy(&mut lzma_rust2::XzReader::new(input, false), output).map(drop),
            Format::Bzip2 => io::copy(&mut bzip2::bufread::BzDecoder::new(input), output).map(drop),
            Format::Lz4 => {
                io::copy(&mut lz4_flex::frame::FrameDecoder::new(input), output).map(drop)
            }
            Format::S2 => s2::copy(input, output),
        }
    }
}
