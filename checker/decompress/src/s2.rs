//! Decompresses framed S2 and Snappy streams. The `snap` crate rejects S2's larger blocks and its repeated offsets.

use std::io::{self, BufRead, Read, Write};

const BLOCK_BYTES_MAX: usize = 4 << 20;
const MAGIC_BYTES: usize = 10;
const CHECKSUM_BYTES: usize = 4;

/// Decompresses chunks up to the first one without valid data, because a stream has no end marker.
pub(super) fn copy(input: &mut dyn BufRead, output: &mut dyn Write) -> io::Result<()> {
    let (mut chunk, mut block) = (Vec::new(), Vec::new());
    input.read_exact(&mut [0; MAGIC_BYTES])?;
    loop {
        let mut header = [0; 4];
        input.read_exact(&mut header)?;
        let (kind, length) = (header[0], u32::from_le_bytes(header) >> 8);
        if kind > 1 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        chunk.clear();
        input.take(length.into()).read_to_end(&mut chunk)?;
        let (checksum, data) = chunk
            .split_first_chunk::<CHECKSUM_BYTES>()
            .ok_or(io::ErrorKind::InvalidData)?;
        block.clear();
        match kind {
            // The checksum detects a malformed block.
            0 => _ = expand(data, &mut block),
            _ => block.extend_from_slice(data),
        }
        output.write_all(&block)?;
        if crc32c::crc32c(&block)
            .rotate_right(15)
            .wrapping_add(0xa282_ead8)
            != u32::from_le_bytes(*checksum)
        {
            return Err(io::ErrorKind::InvalidData.into());
        }
    }
}

/// Decompresses a block up to its first malformed element.
fn expand(mut data: &[u8], block: &mut Vec<u8>) -> Option<()> {
    let data = &mut data;
    // Skip the varint with the decompressed length.
    while number(data, 1)? >= 0x80 {}
    let mut offset = 0;
    while let Some(tag) = number(data, 1) {
        let upper = tag >> 2;
        let length = match tag & 3 {
            0 => {
                let last = if upper < 60 {
                    upper
                } else {
                    number(data, upper - 59)?
                };
                block.extend_from_slice(data.split_off(..last + 1)?);
                continue;
            }
            // An offset of 0 repeats the previous offset, and allows longer lengths.
            1 => {
                4 + match (((tag >> 5) << 8) | number(data, 1)?, upper & 7) {
                    (0, 5) => number(data, 1)? + 4,
                    (0, 6) => number(data, 2)? + (1 << 8),
                    (0, 7) => number(data, 3)? + (1 << 16),
                    (0, length) => length,
                    (new, length) => {
                        offset = new;
                        length
                    }
                }
            }
            kind => {
                offset = number(data, if kind == 2 { 2 } else { 4 })?;
                upper + 1
            }
        };
        if offset == 0 || offset > block.len() || block.len() + length > BLOCK_BYTES_MAX {
            return None;
        }
        for _ in 0..length {
            block.push(block[block.len() - offset]);
        }
    }
    Some(())
}

/// Reads a little-endian number.
fn number(data: &mut &[u8], bytes: usize) -> Option<usize> {
    Some(
        data.split_off(..bytes)?
            .iter()
            .rfold(0, |sum, byte| (sum << 8) | usize::from(*byte)),
    )
}
