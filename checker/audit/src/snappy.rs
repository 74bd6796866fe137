//! Decompresses raw Snappy blocks, both in V2 envelopes and where they may hide a plaintext leak.

use snap::raw::{Decoder, decompress_len, max_compress_len};

use crate::envelope::TAG_BYTES;

/// The size of the largest value that elastickv decompresses.
const EXPANDED_BYTES_MAX: usize = 256 << 20;
/// Snappy's densest element encodes 64 bytes in 3.
const RATIO_MAX: usize = 22;
/// The longest header that may precede compressed data of an unknown layout.
const HEADER_BYTES_MAX: usize = 32;
/// What may follow such data: nothing, a checksum, or the space for a tag.
const TRAILER_BYTES: [usize; 3] = [0, 4, TAG_BYTES];

/// Decompresses a raw block. Returns `None` if it is malformed or too large.
pub(crate) fn expand(block: &[u8]) -> Option<Vec<u8>> {
    // The decoder allocates the length that the block claims, so rule out impossible lengths first.
    let length = decompress_len(block).ok()?;
    if length > EXPANDED_BYTES_MAX.min(block.len() * RATIO_MAX)
        || block.len() > max_compress_len(length)
    {
        return None;
    }
    Decoder::new().decompress_vec(block).ok()
}

/// Returns the contents of every raw block that fills `bytes`, apart from a header and a trailer.
pub(crate) fn expansions(bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for rest in (0..=HEADER_BYTES_MAX).map_while(|start| bytes.get(start..)) {
        let ends = TRAILER_BYTES
            .iter()
            .filter_map(|trailer| rest.len().checked_sub(*trailer));
        all.extend(ends.filter_map(|end| expand(&rest[..end])));
    }
    all
}
