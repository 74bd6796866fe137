//! Key handling as specified: FNV-1a node IDs, AES-256-GCM, and DEKs that are 60 bytes long when wrapped. This is
//! independent of the node's implementation, so that shared code cannot hide a mistake.

use std::hash::Hasher as _;

use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::{Aes256Gcm, Nonce};
use bytes::Bytes;

/// A KEK or a DEK.
pub type Key = [u8; 32];
/// The number of bytes in an envelope before its nonce: the version, a flag and the key ID.
pub const ENVELOPE_HEADER: usize = 6;
const NONCE: usize = 12;

/// Returns the 64-bit FNV-1a hash of a Raft ID. The result is never 0.
pub fn full_node_id(raft_id: &str) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(raft_id.as_bytes());
    hasher.finish().max(1)
}

fn cipher(key: &Key) -> Aes256Gcm {
    Aes256Gcm::new(&(*key).into())
}

/// Wraps a DEK with a KEK. The result is `nonce ‖ ciphertext ‖ tag`.
pub fn wrap(kek: &Key, dek: &Key) -> Bytes {
    let nonce: [u8; NONCE] = rand::random();
    let sealed = cipher(kek).encrypt(&Nonce::from(nonce), &dek[..]);
    [&nonce[..], &sealed.expect("a wrapped key")]
        .concat()
        .into()
}

/// Decrypts `nonce ‖ ciphertext ‖ tag`.
pub fn open(key: &Key, nonce_and_sealed: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
    let (nonce, msg) = nonce_and_sealed.split_at_checked(NONCE)?;
    let nonce = Nonce::from(<[u8; NONCE]>::try_from(nonce).ok()?);
    cipher(key).decrypt(&nonce, Payload { msg, aad }).ok()
}

/// Unwraps a DEK.
pub fn unwrap(kek: &Key, wrapped: &[u8]) -> Option<Key> {
    open(kek, wrapped, &[])?.try_into().ok()
}

/// Returns the key ID of an envelope, or `None` if the bytes are not an envelope.
pub fn envelope_key(body: &[u8]) -> Option<u32> {
    let formed = body.len() >= 34 && body[..2] == [1, 0];
    formed.then(|| u32::from_be_bytes([body[2], body[3], body[4], body[5]]))
}

/// Splits an envelope's nonce into its node ID, epoch and counter.
pub fn nonce_parts(envelope: &[u8]) -> (u16, u16, u64) {
    let part = |from: usize| u16::from_be_bytes([envelope[from], envelope[from + 1]]);
    let mut count = [0; 8];
    count.copy_from_slice(&envelope[ENVELOPE_HEADER + 4..ENVELOPE_HEADER + NONCE]);
    (
        part(ENVELOPE_HEADER),
        part(ENVELOPE_HEADER + 2),
        u64::from_be_bytes(count),
    )
}
