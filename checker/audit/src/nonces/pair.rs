//! A (key, nonce) pair.

use sha2::{Digest, Sha256};

use crate::envelope::Nonce;

/// The length of the GCM tag, which identifies the message that a pair encrypted.
pub const TAG_BYTES: usize = crate::envelope::TAG_BYTES;
/// The length of a key fingerprint, which is long enough to rule out accidental collisions.
pub(super) const PRINT_BYTES: usize = 16;
/// The domain separator, which distinguishes this hash from other hashes of the same key.
const DOMAIN: &[u8] = b"keyquake: key of a nonce registry (v1)\0";

/// A hash of a key's bytes, which identifies the key under any ID without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyFingerprint(pub(super) [u8; PRINT_BYTES]);

impl KeyFingerprint {
    pub fn of(key: &[u8; 32]) -> KeyFingerprint {
        let digest = Sha256::new().chain_update(DOMAIN).chain_update(key);
        let digest: [u8; 32] = digest.finalize().into();
        let mut print = [0; PRINT_BYTES];
        print.copy_from_slice(&digest[..PRINT_BYTES]);
        KeyFingerprint(print)
    }
}

/// A (key, nonce) pair, with the key's ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair {
    pub key: KeyFingerprint,
    /// The ID that the key had in the location where the pair was first found.
    pub key_id: u32,
    pub nonce: [u8; 12],
}

impl Pair {
    /// Returns the nonce as a type that can display its fields.
    pub(crate) fn nonce(&self) -> Nonce {
        Nonce(self.nonce)
    }

    /// Returns the key, node and epoch, which are used to merge reuse violations. A process that reuses one nonce usually
    /// reuses many.
    pub(crate) fn cause(&self) -> String {
        let (key, nonce) = (self.key_id, self.nonce());
        format!("{key} {} {}", nonce.node_id(), nonce.epoch())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprint_depends_on_every_byte() {
        let print = |bytes: [u8; 32]| KeyFingerprint::of(&bytes);
        let mut bytes = [7; 32];
        assert_eq!(print(bytes), print([7; 32]));
        for at in 0..32 {
            bytes[at] ^= 1;
            assert_ne!(print(bytes), print([7; 32]), "byte {at}");
            bytes[at] ^= 1;
        }
        // The expected value was computed with Python's hashlib.
        assert_eq!(print([7; 32]).0, KNOWN);
    }

    const KNOWN: [u8; PRINT_BYTES] = [
        0x89, 0x7e, 0x20, 0xff, 0x95, 0xaf, 0x27, 0x9e, 0x40, 0x46, 0x01, 0x9b, 0x68, 0x9b, 0x82,
        0xc9,
    ];
}
