//! Encrypts and decrypts values and log payloads with the keys that a node holds.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Encryption;
use crate::bugs::{self, Bug};
use crate::encryption::envelope::{self, EnvelopeError, V1, V2_COMPRESSED, nonce};
use crate::encryption::payload::Purpose;
use crate::encryption::sidecar::Sidecar;
use crate::encryption::{registry, seeded};
use crate::release::Release;

impl Encryption {
    /// Returns true if this node compresses values. Snapshots carry its rows to other nodes, so it waits for the Raft
    /// cutover. From then on, no release that can't read V2 envelopes may be a member, join or be rolled back to.
    fn writes_v2(&self) -> bool {
        let has_cutover = |sidecar: &Sidecar| sidecar.raft_envelope_cutover_index != 0;
        self.release >= Release::Stage9
            && (self.held().sidecar.as_ref().is_some_and(has_cutover)
                || bugs::acts(Bug::CompressesTooEarly))
    }

    fn next(&self, counter: &AtomicU64) -> Result<u64, EnvelopeError> {
        match counter.fetch_add(1, Ordering::Relaxed) {
            u64::MAX => Err(EnvelopeError::Exhausted),
            count => Ok(count + 1),
        }
    }

    /// Encrypts a value for its row.
    ///
    /// # Errors
    /// See [`EnvelopeError`].
    pub fn seal_value(
        &self,
        header: &[u8],
        row_key: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, EnvelopeError> {
        self.seal_counted(&self.storage_count, header, row_key, body)
    }

    /// For `rewrite-second-counter`: returns a copy of the nonce counter for stored values.
    pub fn copy_of_counter(&self) -> AtomicU64 {
        AtomicU64::new(self.storage_count.load(Ordering::Relaxed))
    }

    /// Like [`Encryption::seal_value`], but takes the counter part of the nonce from `counter`.
    ///
    /// # Errors
    /// See [`EnvelopeError`].
    pub fn seal_counted(
        &self,
        counter: &AtomicU64,
        header: &[u8],
        row_key: &[u8],
        body: &[u8],
    ) -> Result<Vec<u8>, EnvelopeError> {
        let key_id = self.storage_key().ok_or(EnvelopeError::NotRegistered)?;
        let key_id = self.earlier.key_for(key_id, row_key, body);
        let body = self.earlier.mixed(body);
        let (form, body) = match self
            .writes_v2()
            .then(|| envelope::compress(&body))
            .flatten()
        {
            Some(block) => (V2_COMPRESSED, block.into()),
            None => (V1, body),
        };
        let count = seeded::storage_count(self.next(counter)?);
        let held = self.held();
        seeded::unwrap_older_keys(&held.keys);
        let cipher = seeded::storage_cipher(&held.keys, key_id);
        let (_, cipher) = cipher.ok_or(EnvelopeError::UnknownKey(key_id))?;
        let node_id = seeded::node_id(registry::node_id(self.full_node_id));
        let nonce = seeded::nonce(nonce(node_id, held.epochs.storage, count));
        let aad = envelope::storage_aad(form, key_id, header, seeded::bound_key(row_key));
        let mut sealed = envelope::seal(cipher, form, key_id, nonce, &aad, &body)?;
        seeded::expose_block(&mut sealed, &body);
        Ok(sealed)
    }

    /// Decrypts the value of a row.
    ///
    /// # Errors
    /// See [`EnvelopeError`].
    pub fn open_value(
        &self,
        header: &[u8],
        row_key: &[u8],
        sealed: &[u8],
    ) -> Result<Vec<u8>, EnvelopeError> {
        if !self.seals_values() {
            return Err(EnvelopeError::NoCipher);
        }
        let key_id = envelope::key_id(sealed)?;
        let form = [sealed[0], sealed[1]];
        if form != V1 && !self.reads_v2() {
            return Err(EnvelopeError::Version);
        }
        let held = self.held();
        let Some((Purpose::Storage, cipher)) = held.keys.get(&key_id) else {
            return Err(EnvelopeError::UnknownKey(key_id));
        };
        if seeded::is_evicted(&held.keys, &held.registered, key_id, row_key) {
            return Err(EnvelopeError::UnknownKey(key_id));
        }
        let aad = envelope::storage_aad(form, key_id, header, seeded::bound_key(row_key));
        let opened =
            seeded::exposed_block(sealed).map_or_else(|| envelope::open(cipher, sealed, &aad), Ok);
        let plain = seeded::open_under_any(&held.keys, sealed, &aad, opened)?;
        if form == V2_COMPRESSED {
            envelope::decompress(&plain)
        } else {
            Ok(plain)
        }
    }

    /// Encrypts a proposal's payload with the Raft key `key_id`.
    ///
    /// # Errors
    /// See [`EnvelopeError`].
    pub fn seal_payload(&self, key_id: u32, payload: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        let count = self.next(&self.raft_count)?;
        let held = self.held();
        let Some((Purpose::Raft, cipher)) = held.keys.get(&key_id) else {
            return Err(EnvelopeError::UnknownKey(key_id));
        };
        let nonce = nonce(
            registry::node_id(self.full_node_id),
            held.epochs.raft,
            count,
        );
        envelope::seal(
            cipher,
            V1,
            key_id,
            nonce,
            &envelope::raft_aad(key_id),
            payload,
        )
    }

    /// Decrypts a log payload.
    ///
    /// # Errors
    /// See [`EnvelopeError`].
    pub fn open_payload(&self, sealed: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        if !sealed.starts_with(&V1) {
            return Err(EnvelopeError::Form);
        }
        let key_id = envelope::key_id(sealed)?;
        let held = self.held();
        let Some((Purpose::Raft, cipher)) = held.keys.get(&key_id) else {
            return Err(EnvelopeError::UnknownKey(key_id));
        };
        envelope::open(cipher, sealed, &envelope::raft_aad(key_id))
    }
}
