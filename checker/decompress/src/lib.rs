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
}

const MAGICS: [(&[u8], Format); 9] = [
    (b"\x1f\x8b\x08", Format::Gzip),
    (b"\x78\x01", Format::Zlib),
    (b"\x78\x5e", Format::Zlib),
    (b"\x78\x9c", Format::Zlib),
    (b"\x78\xda", Format::Zlib),
    (b"\x28\xb5\x2f\xfd", Format::Zstd),
    (b"\x04\x22\x4d\x18", Format::Lz4),
    (b"\xff\x06\0\0sNaPpY", Format::S2),
    (b"\xff\x06\0\0S2sTwO", Format::S2),
];
/// The same magic numbers in base64.
const BASE64_MAGICS: [&str; 8] = ["H4sI", "eA", "eF", "eJ", "eN", "KLUv", "BCJNG", "/wYAA"];
/// The base64 length of the 160 random bits of a canary.
const BASE64_BYTES_MIN: usize = 27;

// Building a finder takes longer than searching a short value.
static FINDERS: LazyLock<[(Finder<'_>, Format); MAGICS.len()]> =
    LazyLock::new(|| MAGICS.map(|(magic, format)| (Finder::new(magic), format)));
static BASE64_FINDERS: LazyLock<[Finder<'_>; BASE64_MAGICS.len()]> =
    LazyLock::new(|| BASE64_MAGICS.map(Finder::new));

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
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/".contains(byte);
    let starts = BASE64_FINDERS
        .iter()
        .flat_map(|finder| finder.find_iter(bytes));
    // A length prefix can look like base64, but a longer run means that the string started earlier.
    starts
        .filter(|&at| at < 4 || !bytes[at - 4..at].iter().all(is_base64))
        .filter_map(|at| {
            let length = bytes[at..]
                .iter()
                .take_while(|byte| is_base64(byte))
                .count();
            if length < BASE64_BYTES_MIN {
                return None;
            }
            // Complete the last group, because the string may be truncated or followed by other letters.
            let mut text = bytes[at..at + length].to_vec();
            text.resize(length.next_multiple_of(4), b'A');
            Some((at, STANDARD_NO_PAD.decode(text).ok()?))
        })
        .collect()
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
            Format::Zstd => io::copy(
                &mut zstd::Decoder::with_buffer(input)?.single_frame(),
                output,
            )
            .map(drop),
            Format::Lz4 => {
                io::copy(&mut lz4_flex::frame::FrameDecoder::new(input), output).map(drop)
            }
            Format::S2 => s2::copy(input, output),
        }
    }
}
