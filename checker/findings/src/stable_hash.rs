//! A hash that is the same on every machine and in every version.

/// FNV-1a, folded so that each bit counts. The standard library's hash may change.
pub fn stable_hash(bytes: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    let hash = bytes.iter().fold(0xcbf2_9ce4_8422_2325, mix);
    hash ^ (hash >> 29) ^ (hash >> 47)
}
