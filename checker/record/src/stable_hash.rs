//! A hash that is the same on every host and in every version.

/// Returns the FNV-1a hash, folded so that the high bits affect the low bits. The standard library's hash may change
/// between versions.
pub fn stable_hash(bytes: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix);
    hash ^ (hash >> 29) ^ (hash >> 47)
}
