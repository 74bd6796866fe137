//! The keys of one node, unwrapped from its sidecar with the KEK and used to decrypt envelopes.

use std::collections::BTreeMap;

use keyquake_formats::Purpose;
use keyquake_formats::cipher::Decryptor;
use keyquake_formats::keys::{Dek, Kek};
use keyquake_formats::sidecar::Sidecar;

use crate::envelope::Envelope;
use crate::nonces::KeyFingerprint;
use crate::snappy;

pub(crate) struct UnwrappedKey {
    pub(crate) purpose: Purpose,
    pub(crate) dek: Dek,
    print: KeyFingerprint,
    cipher: Decryptor,
}

#[derive(Default)]
pub(crate) struct Keyring {
    keys: BTreeMap<u32, UnwrappedKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenError {
    /// The version or flag byte is unknown.
    Form,
    /// The sidecar has no key with this ID.
    KeyUnknown,
    /// The key with this ID has the wrong purpose.
    OtherPurpose,
    /// Authentication failed, because the key, nonce, ciphertext or associated data is wrong.
    Tag,
    /// The envelope is authentic and marked as compressed, but its plaintext is not a Snappy block.
    Compression,
}

impl Keyring {
    /// Adds the keys of a sidecar that are not yet in the keyring. Returns the IDs of keys that the KEK fails to
    /// unwrap.
    pub(crate) fn add(&mut self, sidecar: &Sidecar, kek: &Kek) -> Vec<u32> {
        self.add_if(sidecar, kek, |_| true)
    }

    /// Like [`Self::add`], but only for the key IDs that `is_wanted` accepts.
    pub(crate) fn add_if(
        &mut self,
        sidecar: &Sidecar,
        kek: &Kek,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Vec<u32> {
        let mut failed = Vec::new();
        for (id, key) in &sidecar.keys {
            if self.keys.contains_key(id) || !is_wanted(*id) {
                continue;
            }
            match kek.unwrap(&key.wrapped) {
                Ok(dek) => {
                    let cipher = Decryptor::new(dek.expose());
                    let purpose = key.purpose;
                    let key = UnwrappedKey {
                        purpose,
                        print: KeyFingerprint::of(dek.expose()),
                        dek,
                        cipher,
                    };
                    self.keys.insert(*id, key);
                }
                Err(_) => failed.push(*id),
            }
        }
        failed
    }

    /// Returns every key with its ID.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (u32, &UnwrappedKey)> {
        self.keys.iter().map(|(id, key)| (*id, key))
    }

    /// Returns the fingerprint of the key with this ID.
    pub(crate) fn print(&self, id: u32) -> Option<KeyFingerprint> {
        self.keys.get(&id).map(|key| key.print)
    }

    /// Returns the key that an envelope names, if that key has this purpose.
    pub(crate) fn key_of(&self, envelope: &Envelope, purpose: Purpose) -> Option<&UnwrappedKey> {
        self.keys
            .get(&envelope.key_id)
            .filter(|key| key.purpose == purpose)
    }

    /// Decrypts and decompresses an envelope whose location requires a key of the given `purpose`.
    ///
    /// # Errors
    /// Returns an [`OpenError`] for the first check that fails.
    pub(crate) fn open(
        &self,
        envelope: &Envelope,
        purpose: Purpose,
        aad: &[u8],
    ) -> Result<Vec<u8>, OpenError> {
        // A raft envelope's flag is not authenticated, so it is checked first.
        if !envelope.has_known_form(purpose) {
            return Err(OpenError::Form);
        }
        let key = self
            .keys
            .get(&envelope.key_id)
            .ok_or(OpenError::KeyUnknown)?;
        if key.purpose != purpose {
            return Err(OpenError::OtherPurpose);
        }
        let plain = key.open(envelope, aad).ok_or(OpenError::Tag)?;
        if !envelope.is_compressed() {
            return Ok(plain);
        }
        snappy::expand(&plain).ok_or(OpenError::Compression)
    }
}

impl UnwrappedKey {
    /// Decrypts an envelope. Returns `None` unless it was encrypted with this key and associated data.
    pub(crate) fn open(&self, envelope: &Envelope, aad: &[u8]) -> Option<Vec<u8>> {
        self.cipher.decrypt(envelope.nonce.0, &envelope.sealed, aad)
    }
}
