//! Why an envelope does not open: which part of it was changed.
//!
//! The tag shows only that something was changed. What it was is found by trying: another first
//! byte, another key id, another row's key, one bit flipped back. If the tag then matches, that was
//! the change.

use keyquake_formats::Purpose;
use keyquake_invariants::Anomaly;

use crate::disk::Table;
use crate::envelope::{Envelope, TAG_BYTES};
use crate::keyring::{Keyring, OpenError};

/// Longer ones are not repaired bit by bit: each bit costs a decryption of the whole.
const REPAIR_BYTES_MAX: usize = 4096;

/// The anomalies of an envelope without its key.
const KEY_UNKNOWN: [Anomaly; 2] = [Anomaly::KeyMissingHere, Anomaly::KeyUnknown];

/// A defect: its fixed name, and an explanation.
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

    /// Whether it is the key that is missing, rather than the envelope that was changed.
    pub(crate) fn is_of_key(&self) -> bool {
        KEY_UNKNOWN.contains(&self.anomaly)
    }
}

/// A place for envelopes, and the associated data there.
pub(super) trait Binding {
    /// The purpose of keys that belong here.
    const PURPOSE: Purpose;
    /// The associated data of an envelope here.
    fn aad(&self, envelope: &Envelope) -> Vec<u8>;
    /// Looks for an explanation in the associated data.
    fn explain(&self, envelope: &Envelope, ring: &Keyring) -> Option<Diagnosis>;
}

/// Finds out why an envelope does not open. `others` are the other nodes' keys.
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
    if shut == OpenError::Form {
        let (version, flag) = (envelope.version, envelope.flag);
        let text = format!("its first bytes are {version:02x} {flag:02x} in place of 01 00");
        let repaired = envelope.in_known_form();
        return match opens(&repaired) {
            true => Diagnosis::new(
                Anomaly::HeaderChanged,
                format!("{text}; with those it opens"),
            ),
            false => Diagnosis::new(
                Anomaly::HeaderChanged,
                format!("{text}, and with those it does not open"),
            ),
        };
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
        let text = format!("its key id is {key_id}, and it was sealed under key {right}");
        return Diagnosis::new(Anomaly::KeyIdChanged, text);
    }
    // It may have been sealed with the bytes of another key.
    let aad = binding.aad(envelope);
    let maker = ring
        .keys()
        .find(|(_, key)| key.open(envelope, &aad).is_some());
    if let Some((maker, _)) = maker {
        let text = format!("it says key {key_id}, and was sealed with the bytes of key {maker}");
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
                "key {key_id} is the right one by its id, and the tag does not fit; no single \
                 change explains it"
            );
            Diagnosis::new(Anomaly::DoesNotOpen, text)
        })
}

fn other_purpose(envelope: &Envelope, belongs: Purpose) -> Diagnosis {
    let (key_id, place) = (envelope.key_id, belongs);
    match belongs {
        Purpose::Storage => Diagnosis::new(
            Anomaly::RaftEnvelopeInStorage,
            format!("key {key_id} is a raft key, and a {place} envelope belongs here"),
        ),
        Purpose::Raft => Diagnosis::new(
            Anomaly::StorageEnvelopeInLog,
            format!("key {key_id} is a storage key, and a {place} envelope belongs here"),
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
            format!("key {key_id} is not in this node's sidecar; with that of {node} it opens"),
        ),
        None => Diagnosis::new(
            Anomaly::KeyUnknown,
            format!("no sidecar has a key {key_id}, and no other key opens it"),
        ),
    }
}

/// The one bit of nonce, ciphertext or tag that, flipped back, makes it open.
fn flipped_bit(envelope: &Envelope, opens: impl Fn(&Envelope) -> bool) -> Option<Diagnosis> {
    let mut trial = envelope.clone();
    let nonce = flipped(&envelope.nonce.0, |nonce| {
        trial.nonce.0.copy_from_slice(nonce);
        opens(&trial)
    });
    if nonce.is_some() {
        let text = format!("one bit of its nonce was changed: it was {}", trial.nonce);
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
    let text = format!("one bit of its {part} was changed, byte {byte}");
    Some(Diagnosis::new(anomaly, text))
}

/// The byte of which one bit has to be flipped for this to hold.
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

/// A row of the state, among the others of its node.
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

    fn explain(&self, envelope: &Envelope, ring: &Keyring) -> Option<Diagnosis> {
        let opens = |header: &[u8], key: &[u8]| {
            let aad = envelope.storage_aad(header, key);
            ring.open(envelope, Self::PURPOSE, &aad).is_ok()
        };
        let mut rows = self.among.iter().flat_map(|table| &table.rows);
        if let Some(from) = rows.find(|row| opens(self.header, &row.key)) {
            let key = String::from_utf8_lossy(&from.key).into_owned();
            return Some(Diagnosis::new(
                Anomaly::Moved,
                format!("it was sealed for the row {key:?}"),
            ));
        }
        for (header, key, lacks) in [
            (self.header, &[][..], "the row's key"),
            (&[][..], self.key, "the value's header"),
            (&[][..], &[][..], "the row's key and the value's header"),
        ] {
            if opens(header, key) {
                let text = format!("it was sealed without {lacks} in what it is bound to");
                return Some(Diagnosis::new(Anomaly::BindingIncomplete, text));
            }
        }
        if let Some(byte) = flipped(self.header, |header| opens(header, self.key)) {
            let text = format!("one bit of the value's header was changed, byte {byte}");
            return Some(Diagnosis::new(Anomaly::ValueHeaderChanged, text));
        }
        let byte = flipped(self.key, |key| opens(self.header, key))?;
        let text = format!("one bit of the row's key was changed, byte {byte}");
        Some(Diagnosis::new(Anomaly::RowKeyChanged, text))
    }
}

/// An entry of the Raft log. Its position is not part of the associated data.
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
