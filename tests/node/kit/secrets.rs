//! Checks that a cluster never uses a nonce for two different ciphertexts.

use std::collections::BTreeMap;

use super::{Lab, disk, keys};

/// The ciphertext seen for each key ID and nonce.
#[derive(Default)]
pub struct Nonces {
    sealed: BTreeMap<(u32, Vec<u8>), Vec<u8>>,
}

impl Nonces {
    fn note(&mut self, envelope: &[u8]) {
        let Some(key_id) = keys::envelope_key(envelope) else {
            return;
        };
        let (nonce, sealed) = envelope[keys::ENVELOPE_HEADER..].split_at(12);
        let slot = (key_id, nonce.to_vec());
        let first = self.sealed.entry(slot).or_insert_with(|| sealed.to_vec());
        assert_eq!(
            *first, sealed,
            "nonce {nonce:x?} of key {key_id} was reused"
        );
    }

    pub fn len(&self) -> usize {
        self.sealed.len()
    }
}

impl Lab {
    /// Records the nonces on a stopped node's disk.
    pub fn note_nonces(&mut self, node: usize) {
        let dir = self.data_dir(node);
        if !dir.join("fsm.db").exists() {
            return;
        }
        for row in disk::values(&dir) {
            if row.value[0] == 2 {
                self.nonces.note(&row.value[9..]);
            }
        }
        for (_, payload) in disk::payloads(&dir) {
            self.nonces.note(&payload);
        }
    }
}
