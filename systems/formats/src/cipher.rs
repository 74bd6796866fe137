//! AES-256-GCM decryption for the disk audit.
//!
//! `aes_gcm` is generic, so it is compiled in the crate that calls it. Unlike the audit, this crate is always optimized.

use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::{Aes256Gcm, Nonce};

pub struct Decryptor(Aes256Gcm);

impl Decryptor {
    pub fn new(key: &[u8; 32]) -> Decryptor {
        Decryptor(Aes256Gcm::new(key.into()))
    }

    /// Decrypts a ciphertext that ends with its tag. Returns `None` if authentication fails.
    pub fn decrypt(&self, nonce: [u8; 12], sealed: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
        let payload = Payload { msg: sealed, aad };
        self.0.decrypt(&Nonce::from(nonce), payload).ok()
    }
}
