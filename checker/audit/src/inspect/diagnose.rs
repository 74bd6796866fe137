//! Diagnoses why an envelope fails to decrypt.
//!
//! A tag mismatch shows only that something changed. To find out what, this module tries candidate repairs: a
//! different header, key ID or row key, or one flipped bit. A repair that makes the tag match identifies the change.

use keyquake_formats::Purpose;
use keyquake_invariants::Anomaly;

use crate::disk::Table;
use crate::envelope::{Envelope, TAG_BYTES, known_forms};
use crate::keyring::{Keyring, OpenError};

/// The size limit for trying single-bit repairs, since each bit costs a full decryption.
const REPAIR_BYTES_MAX: usize = 4096;

/// The anomalies that indicate a missing key for an envelope.
const KEY_UNKNOWN: [Anomaly; 2] = [Anomaly::KeyMissingHere, Anomaly::KeyUnknown];

/// An anomaly and its explanation.
#[derive(Clone)]
pub(crate) struct Diagnosis {
    pub(crate) anomaly: Anomaly,
    pub(crate) text: String,
}

impl Diagnosis {
    pub(super) fn new(anomaly: Anomaly, text: impl Into<String>) -> Diagnosis {
        let text = text.into();
        Diagnosis { anomaly, text }
    }

    /// Returns whether the cause is a missing key rather than a modified envelope.
    pub(crate) fn is_of_key(&self) -> bool {
        KEY_UNKNOWN.contains(&self.anomaly)
    }
}

/// A location that holds envelopes, such as a row or a log entry. The location determines the associated data that
/// AES-GCM authenticates.
pub(super) trait Binding {
    /// The key purpose that this location requires.
    const PURPOSE: Purpose;
    /// Returns the associated data of an envelope in this location.
    fn aad(&self, envelope: &Envelope) -> Vec<u8>;
    /// Returns each form of the associated data that omits a part, with the name of that part.
    fn incomplete_aads(&self, _: &Envelope) -> Vec<(Vec<u8>, &'static str)> {
        Vec::new()
    }
    /// Tries to explain a decryption failure by a difference in the associated data.
    fn explain(&self, envelope: &Envelope, ring: &Keyring) -> Option<Diagnosis>;
}

/// Determines why an envelope fails to decrypt. `others` are the keyrings of the other nodes.
pub(super) fn diagnose<B: Binding>(
    envelope: &Envelope,
    shut: OpenError,
    binding: &B,
    ring: &Keyring,
    others: &[(&str, &Keyring)],
) -> Diagnosis {
    if shut == OpenError::OtherPurpose {
        return other_purpose(envelope, B::PURPOSE);
    }
    let opens = |envelope: &Envelope| {
        let aad = binding.aad(envelope);
        ring.open(envelope, B::PURPOSE, &aad).is_ok()
    };
    if shut == OpenError::Compression {
        let text = "the envelope decrypts and is marked as compressed, but does not contain a valid Snappy block";
        return Diagnosis::new(Anomaly::DoesNotDecompress, text);
    }
    let start = format!(
        "the envelope starts with {:02x} {:02x}",
        envelope.version, envelope.flag
    );
    if let Some([version, flag]) = original_form(envelope, binding, ring) {
        let text = format!(
            "{start} instead of {version:02x} {flag:02x}; it decrypts once these bytes are restored"
        );
        return Diagnosis::new(Anomaly::HeaderChanged, text);
    }
    if shut == OpenError::Form {
        let text = format!("{start}, and fails to decrypt with any valid version and flag");
        return Diagnosis::new(Anomaly::HeaderChanged, text);
    }
    let key_id = envelope.key_id;
    let under_another_id = ring.keys().find(|(id, _)| {
        let key_id = *id;
        key_id != envelope.key_id
            && opens(&Envelope {
                key_id,
                ..envelope.clone()
            })
    });
    if let Some((right, _)) = under_another_id {
        let text = format!(
            "the envelope's key ID was changed to {key_id}; it was encrypted with key {right}"
        );
        return Diagnosis::new(Anomaly::KeyIdChanged, text);
    }
    // The store may have used another key's bytes under this key ID, even if it also has a bug in the associated data.
    let mut aads = vec![binding.aad(envelope)];
    aads.extend(
        binding
            .incomplete_aads(envelope)
            .into_iter()
            .map(|(aad, _)| aad),
    );
    let maker = ring.keys().find(|(id, key)| {
        *id != key_id && aads.iter().any(|aad| key.open(envelope, aad).is_some())
    });
    if let Some((maker, _)) = maker {
        let text = format!(
            "the envelope names key {key_id}, but was encrypted with the key material of key {maker}"
        );
        return Diagnosis::new(Anomaly::SealedUnderAnotherKey, text);
    }
    if shut == OpenError::KeyUnknown {
        return key_unknown(envelope, binding, others);
    }
    binding
        .explain(envelope, ring)
        .or_else(|| flipped_bit(envelope, opens))
        .unwrap_or_else(|| {
            let text = format!(
                "the envelope fails authentication with key {key_id}, and no single modification explains the \
                 failure"
            );
            Diagnosis::new(Anomaly::DoesNotOpen, text)
        })
}

/// Returns the known version and flag with which an envelope decrypts, if there are any.
pub(super) fn original_form<B: Binding>(
    envelope: &Envelope,
    binding: &B,
    ring: &Keyring,
) -> Option<[u8; 2]> {
    let mut trial = envelope.clone();
    known_forms(B::PURPOSE).iter().copied().find(|form| {
        [trial.version, trial.flag] = *form;
        ring.open(&trial, B::PURPOSE, &binding.aad(&trial)).is_ok()
    })
}

fn other_purpose(envelope: &Envelope, belongs: Purpose) -> Diagnosis {
    let (key_id, expected_purpose) = (envelope.key_id, belongs);
    match belongs {
        Purpose::Storage => Diagnosis::new(
            Anomaly::RaftEnvelopeInStorage,
            format!("expected a {expected_purpose} envelope, but it uses raft key {key_id}"),
        ),
        Purpose::Raft => Diagnosis::new(
            Anomaly::StorageEnvelopeInLog,
            format!("expected a {expected_purpose} envelope, but it uses storage key {key_id}"),
        ),
    }
}

fn key_unknown<B: Binding>(
    envelope: &Envelope,
    binding: &B,
    others: &[(&str, &Keyring)],
) -> Diagnosis {
    let key_id = envelope.key_id;
    let aad = binding.aad(envelope);
    let owner = others
        .iter()
        .find(|(_, ring)| ring.open(envelope, B::PURPOSE, &aad).is_ok());
    match owner {
        Some((node, _)) => Diagnosis::new(
            Anomaly::KeyMissingHere,
            format!(
                "this node does not have key {key_id}; the envelope decrypts with the sidecar of {node}"
            ),
        ),
        None => Diagnosis::new(
            Anomaly::KeyUnknown,
            format!("no sidecar contains key {key_id}, and no other key decrypts the envelope"),
        ),
    }
}

/// Searches the nonce, ciphertext and tag for a single flipped bit that explains the failure.
fn flipped_bit(envelope: &Envelope, opens: impl Fn(&Envelope) -> bool) -> Option<Diagnosis> {
    let mut trial = envelope.clone();
    let nonce = flipped(&envelope.nonce.0, |nonce| {
        trial.nonce.0.copy_from_slice(nonce);
        opens(&trial)
    });
    if nonce.is_some() {
        let text = format!(
            "one bit of the envelope's nonce is flipped; the original nonce had {}",
            trial.nonce
        );
        return Some(Diagnosis::new(Anomaly::NonceChanged, text));
    }
    if envelope.sealed.len() > REPAIR_BYTES_MAX {
        return None;
    }
    trial.nonce = envelope.nonce;
    let byte = flipped(&envelope.sealed, |sealed| {
        trial.sealed.copy_from_slice(sealed);
        opens(&trial)
    })?;
    let (anomaly, part, byte) = match byte.checked_sub(envelope.sealed.len() - TAG_BYTES) {
        Some(at) => (Anomaly::TagChanged, "tag", at),
        None => (Anomaly::CiphertextChanged, "ciphertext", byte),
    };
    let text = format!("one bit in byte {byte} of the envelope's {part} is flipped");
    Some(Diagnosis::new(anomaly, text))
}

/// Returns the index of a byte in which a single bit flip makes `holds` return true.
fn flipped(bytes: &[u8], mut holds: impl FnMut(&[u8]) -> bool) -> Option<usize> {
    let mut trial = bytes.to_vec();
    (0..bytes.len() * 8)
        .map(|bit| (bit / 8, bit % 8))
        .find_map(|(byte, bit)| {
            trial[byte] ^= 1 << bit;
            let is_it = holds(&trial);
            trial[byte] = bytes[byte];
            is_it.then_some(byte)
        })
}

/// The location of a row in the state. `among` lists the tables from which the row's value may have been moved.
pub(super) struct RowBinding<'a> {
    pub(super) key: &'a [u8],
    pub(super) header: &'a [u8],
    pub(super) among: &'a [&'a Table],
}

impl Binding for RowBinding<'_> {
    const PURPOSE: Purpose = Purpose::Storage;

    fn aad(&self, envelope: &Envelope) -> Vec<u8> {
        envelope.storage_aad(self.header, self.key)
    }

    fn incomplete_aads(&self, envelope: &Envelope) -> Vec<(Vec<u8>, &'static str)> {
        vec![
            (envelope.storage_aad(self.header, &[]), "the row key"),
            (envelope.storage_aad(&[], self.key), "the value header"),
            (
                envelope.storage_aad(&[], &[]),
                "the row key and the value header",
            ),
        ]
    }

    fn explain(&self, envelope: &Envelope, ring: &Keyring) -> Option<Diagnosis> {
        let opens = |header: &[u8], key: &[u8]| {
            let aad = envelope.storage_aad(header, key);
            ring.open(envelope, Self::PURPOSE, &aad).is_ok()
        };
        let mut rows = self.among.iter().flat_map(|table| &table.rows);
        if let Some(from) = rows.find(|row| opens(self.header, row.stored_key())) {
            let key = String::from_utf8_lossy(&from.key).into_owned();
            return Some(Diagnosis::new(
                Anomaly::Moved,
                format!("the envelope was moved here from row {key:?}"),
            ));
        }
        for (aad, omitted) in self.incomplete_aads(envelope) {
            if ring.open(envelope, Self::PURPOSE, &aad).is_ok() {
                let text =
                    format!("the value was encrypted without {omitted} in its associated data");
                return Some(Diagnosis::new(Anomaly::BindingIncomplete, text));
            }
        }
        if let Some(byte) = flipped(self.header, |header| opens(header, self.key)) {
            let text = format!("one bit in byte {byte} of the value header is flipped");
            return Some(Diagnosis::new(Anomaly::ValueHeaderChanged, text));
        }
        let byte = flipped(self.key, |key| opens(self.header, key))?;
        let text = format!("one bit in byte {byte} of the row key is flipped");
        Some(Diagnosis::new(Anomaly::RowKeyChanged, text))
    }
}

/// The location of a Raft log entry. The entry's index is not part of the associated data.
pub(super) struct LogBinding;

impl Binding for LogBinding {
    const PURPOSE: Purpose = Purpose::Raft;

    fn aad(&self, envelope: &Envelope) -> Vec<u8> {
        envelope.raft_aad()
    }

    fn explain(&self, _: &Envelope, _: &Keyring) -> Option<Diagnosis> {
        None
    }
}
