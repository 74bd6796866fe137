//! Finds and decompresses DEFLATE data (RFC 1951), which has no magic number.
//!
//! Trying a decoder at every offset would be too slow, so each kind of block has a cheaper test. Stored blocks need
//! none, because the scan of the raw bytes covers them.

use std::io::{self, BufRead, Write};

use miniz_oxide::inflate::TINFLStatus;
use miniz_oxide::inflate::core::inflate_flags::{
    TINFL_FLAG_HAS_MORE_INPUT, TINFL_FLAG_PARSE_ZLIB_HEADER,
};
use miniz_oxide::inflate::core::{DecompressorOxide, TINFL_LZ_DICT_SIZE, decompress};

/// The sum of `2^(7 - length)` over all code lengths of a complete Huffman code.
const COMPLETE: u16 = 128;
/// That sum for each combination of four 3-bit lengths.
static KRAFT_SUMS: [u16; 4096] = {
    let mut sums = [0; 4096];
    let mut lengths = 1;
    while lengths < sums.len() {
        sums[lengths] = sums[lengths >> 3] + (COMPLETE >> (lengths & 7)) % COMPLETE;
        lengths += 1;
    }
    sums
};
/// In the fixed Huffman code, an ASCII character is encoded as the 8 bits of its value plus this number.
const FIXED_CODE_BASE: u8 = 0x30;
/// The number of bytes that each test reads.
const WORD_BYTES: usize = 16;

pub(super) struct Inflater {
    state: DecompressorOxide,
    window: Vec<u8>,
}

impl Default for Inflater {
    fn default() -> Self {
        Inflater {
            state: DecompressorOxide::new(),
            window: vec![0; TINFL_LZ_DICT_SIZE],
        }
    }
}

impl Inflater {
    pub(super) fn copy(
        &mut self,
        is_zlib: bool,
        input: &mut dyn BufRead,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        let flags = TINFL_FLAG_HAS_MORE_INPUT
            | if is_zlib {
                TINFL_FLAG_PARSE_ZLIB_HEADER
            } else {
                0
            };
        self.state.init();
        let mut at = 0;
        loop {
            let (status, read, written) = decompress(
                &mut self.state,
                input.fill_buf()?,
                &mut self.window,
                at,
                flags,
            );
            input.consume(read);
            output.write_all(&self.window[at..at + written])?;
            at = (at + written) % self.window.len();
            match status {
                TINFLStatus::Done => return Ok(()),
                TINFLStatus::HasMoreOutput => {}
                TINFLStatus::NeedsMoreInput if read > 0 => {}
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }
}

/// Calls `on_start` with each offset that has a plausible header of a block with dynamic Huffman codes.
pub(super) fn each_dynamic_block(bytes: &[u8], mut on_start: impl FnMut(usize)) {
    for (number, group) in bytes.as_chunks::<64>().0.iter().enumerate() {
        // A quarter of all random bytes have the right block type, so a branch for each would often be mispredicted.
        let mut mask = 0_u64;
        for (at, word) in group.as_chunks::<8>().0.iter().enumerate() {
            let word = u64::from_le_bytes(*word);
            let is_dynamic = (word >> 2) & !(word >> 1) & 0x0101_0101_0101_0101;
            // The multiplication gathers the lowest bit of each byte in the highest byte.
            mask |= (is_dynamic.wrapping_mul(0x0102_0408_1020_4080) >> 56) << (8 * at);
        }
        while mask != 0 {
            let at = number * 64 + mask.trailing_zeros() as usize;
            mask &= mask - 1;
            if is_dynamic_header(&bytes[at..]) {
                on_start(at);
            }
        }
    }
    (bytes.len() / 64 * 64..bytes.len())
        .filter(|at| is_dynamic_header(&bytes[*at..]))
        .for_each(on_start);
}

/// Checks that the code for the code lengths is complete, and that the block type and the symbol counts are valid.
#[inline]
fn is_dynamic_header(bytes: &[u8]) -> bool {
    let Some(word) = bytes.first_chunk::<WORD_BYTES>() else {
        return false;
    };
    let bits = u128::from_le_bytes(*word);
    let count = 4 + (bits >> 13) as u32 % 16;
    let lengths = (bits >> 17) as u64 & ((1 << (3 * count)) - 1);
    let sum: u16 = (0..5)
        .map(|four| KRAFT_SUMS[(lengths >> (12 * four)) as usize % 4096])
        .sum();
    sum == COMPLETE
        && word[0] & 6 == 4
        && word[0] >> 3 < 30
        && word[1] & 31 < 30
        && has_literal_code(bytes) != Some(false)
}

/// Checks that a dynamic header defines a complete code for literals, including the end of the block. The decoder does not
/// require that symbol, so a false start could consume the rest of the file and hide its streams.
///
/// Returns `None` if the header is truncated.
#[inline(never)]
fn has_literal_code(bytes: &[u8]) -> Option<bool> {
    const ORDER: [usize; 19] = [
        16, 17, 18, 0, 8, 7, 9, 6, 10, 5, 11, 4, 12, 3, 13, 2, 14, 1, 15,
    ];
    const END_OF_BLOCK: usize = 256;
    const LITERALS_COMPLETE: usize = 1 << 15;
    let bits = |at: usize, count: usize| {
        let word = u16::from_le_bytes(*bytes.get(at / 8..)?.first_chunk()?);
        Some(usize::from(word >> (at % 8)) % (1 << count))
    };
    let (literals, mut at, mut lengths) = (257 + bits(3, 5)?, 17, [0; ORDER.len()]);
    for symbol in &ORDER[..4 + bits(13, 4)?] {
        lengths[*symbol] = bits(at, 3)?;
        at += 3;
    }
    // The symbol for each value of the next seven bits, in canonical order.
    let (mut table, mut filled) = ([0; COMPLETE as usize], 0);
    for length in 1..8 {
        for symbol in (0..lengths.len()).filter(|symbol| lengths[*symbol] == length) {
            let codes = table.len() >> length;
            table[filled..filled + codes].fill(symbol as u8);
            filled += codes;
        }
    }
    let (mut literal, mut length, mut sum) = (0, 0, 0);
    while literal < literals && sum <= LITERALS_COMPLETE {
        let symbol = table[usize::from((bits(at, 7)? as u8).reverse_bits() >> 1)];
        at += lengths[usize::from(symbol)];
        let (least, extra_bits);
        (length, least, extra_bits) = match symbol {
            16 => (length, 3, 2),
            17 => (0, 3, 3),
            18 => (0, 11, 7),
            _ => (symbol, 1, 0),
        };
        let run = literal..literals.min(literal + least + bits(at, extra_bits)?);
        if length > 0 {
            sum += run.len() * (LITERALS_COMPLETE >> length);
        } else if run.contains(&END_OF_BLOCK) {
            return Some(false);
        }
        (literal, at) = (run.end, at + extra_bits);
    }
    Some(sum == LITERALS_COMPLETE)
}

/// Calls `on_text` with the offset and the content of every run of 32 or more characters in the fixed Huffman code,
/// which compressors use for short values. It may also report shorter runs.
///
/// Such a block has a header of only three bits. But the first two bits of a character's code always differ, and in
/// ciphertext that is rarely true of 15 consecutive bytes.
pub fn each_fixed_text(bytes: &[u8], on_text: &mut dyn FnMut(usize, &[u8])) {
    let (mut ends, mut text) = ([0; 8], Vec::new());
    for (number, word) in bytes.as_chunks::<WORD_BYTES>().0.iter().enumerate() {
        let bits = u128::from_le_bytes(*word);
        let differs = (bits ^ (bits >> 1)) | (0xff << 120);
        let shifts = [64, 32, 16, 8]
            .iter()
            .fold(differs, |all, half| all & (all >> half)) as u8;
        if shifts == 0 {
            continue;
        }
        let at = number * WORD_BYTES;
        for (shift, end) in ends.iter_mut().enumerate() {
            if shifts & (1 << shift) == 0 || at < *end {
                continue;
            }
            let character = |at: usize| {
                let code = ((u16::from_le_bytes(*bytes[at..].first_chunk()?) >> shift) as u8)
                    .reverse_bits();
                (0x40..0xc0).contains(&code).then(|| code - FIXED_CODE_BASE)
            };
            let start = at - (0..at).rev().map_while(character).count();
            text.clear();
            text.extend((start..bytes.len()).map_while(character));
            *end = start + text.len();
            on_text(start, &text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_cannot_end_is_no_start() {
        let header = b"\xec\x0a\x85\xb1\xff\x30\x0b\xdf\x5e\x44\xcb\x05\x3d\x7a\xc3\xc3\x6f\x4b\x5e\xe3\x7b\x64\x86\x34";
        assert!(!is_dynamic_header(&[&header[..], &[0; 400]].concat()));
        let text = Vec::from_iter(
            (0..500_u32).flat_map(|number| (number * number).to_string().into_bytes()),
        );
        assert!(is_dynamic_header(&miniz_oxide::deflate::compress_to_vec(
            &text, 6
        )));
    }
}
