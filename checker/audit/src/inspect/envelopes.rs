//! Decrypts an envelope, counts it and records its nonce. If decryption fails, diagnoses the cause.

use std::hash::BuildHasher;

use keyquake_invariants::Anomaly;
use keyquake_record::{Place, counted};
use rustc_hash::FxBuildHasher;

use super::diagnose::{self, Binding, Diagnosis};
use super::unknown_formats::UnknownFormat;
use super::{Content, Item, Node, Opened, Reader};
use crate::envelope::{Envelope, TAG_BYTES};
use crate::keyring::{Keyring, OpenError};
use crate::nonces::Pair;
use crate::scan::Hit;
use crate::snappy;

/// The number of decryption failures to diagnose, which is slow. The rest are only counted.
const DIAGNOSED_MAX: u32 = 50;
/// The number of failures that are diagnosed regardless of that limit for each node, place and key, so that many
/// failures in one of them do not hide the cause in another.
const DIAGNOSED_PER_SCOPE: u32 = 5;

impl Reader<'_> {
    /// Decrypts `bytes`, which are expected to be an envelope, and stores the result in `item`.
    pub(super) fn envelope<B: Binding>(
        &mut self,
        node: &Node<'_>,
        item: &mut Item<'_>,
        bytes: &[u8],
        binding: &B,
    ) {
        let place = item.place;
        self.tally.counts(node, place).envelopes += 1;
        let unknown = UnknownFormat::of_envelope(bytes, binding, node.ring);
        // Readable client data is not an envelope of any version.
        if let Some(format) = unknown
            && !self.see_undecrypted(node, item, bytes)
        {
            self.failed(node, place, "unknown-format");
            return self.see_unknown(item, format);
        }
        let Some(envelope) = Envelope::of(bytes) else {
            let text = format!(
                "the envelope is truncated to {}",
                counted(bytes.len(), "byte")
            );
            self.failed(node, place, Anomaly::TooShort.as_str());
            item.flaw = Some(Diagnosis::new(Anomaly::TooShort, text));
            return;
        };
        item.key_id = Some(envelope.key_id);
        item.nonce = Some(envelope.nonce);
        if self.known.kek.is_none() {
            return self.failed(node, place, "no-kek");
        }
        if node.without_sidecar {
            self.tally.missing.sidecar(node.paths);
        }
        let aad = binding.aad(&envelope);
        let is_deleted = place == Place::Deleted;
        // A deleted row may use a key that has since been removed.
        let ever = is_deleted.then_some(&self.known.ever);
        let opened = match (node.ring.open(&envelope, B::PURPOSE, &aad), ever) {
            (Err(OpenError::KeyUnknown), Some(ever)) => ever.open(&envelope, B::PURPOSE, &aad),
            (opened, _) => opened,
        };
        let plain = match opened {
            Ok(plain) => plain,
            Err(shut) => {
                if unknown.is_none() {
                    self.see_undecrypted(node, item, bytes);
                }
                return self.record_decryption_failure(node, item, &envelope, shut, binding);
            }
        };
        let counts = self.tally.counts(node, place);
        counts.opened += 1;
        counts.opened_v2 += u64::from(envelope.is_v2());
        self.needles.each_in(&plain, |hit, _| {
            if let Hit::Canary(at, _) = hit {
                self.tally.canary_presence[at].sealed |= !is_deleted;
                self.tally.canary_presence[at].as_version |= place != Place::Log;
                item.canary.get_or_insert(at);
            }
        });
        let print = |ring: &Keyring| ring.print(envelope.key_id);
        let key = print(node.ring).or_else(|| ever.and_then(print));
        let reuse = key.and_then(|key| {
            let pair = Pair {
                key,
                key_id: envelope.key_id,
                nonce: envelope.nonce.0,
            };
            self.nonces
                .see(pair, envelope.tag(), || item.location(node))
        });
        item.content = Content::Opened(Opened {
            nonce: envelope.nonce,
            digest: FxBuildHasher.hash_one(&plain[..]),
            plain: match place {
                Place::Log => plain,
                _ => Vec::new(),
            },
            reuse: reuse.map(Box::new),
        });
    }

    pub(super) fn see_unknown(&mut self, item: &mut Item<'_>, format: UnknownFormat) {
        item.content = Content::Unknown;
        self.tally.unknown_formats.add(format);
    }

    fn failed(&mut self, node: &Node<'_>, place: Place, why: &'static str) {
        *self
            .tally
            .counts(node, place)
            .failed
            .entry(why)
            .or_default() += 1;
    }

    fn record_decryption_failure<B: Binding>(
        &mut self,
        node: &Node<'_>,
        item: &mut Item<'_>,
        envelope: &Envelope,
        shut: OpenError,
        binding: &B,
    ) {
        if shut == OpenError::Tag && is_only_compressed(envelope) {
            // This is a plaintext row, and should not also be reported as undecryptable.
            let counts = self.tally.counts(node, item.place);
            counts.envelopes -= 1;
            counts.forbidden_plaintext += 1;
            item.content = Content::Clear { is_late: true };
            return;
        }
        let is_key_unknown = shut == OpenError::KeyUnknown;
        if is_key_unknown && node.without_sidecar {
            return self.failed(node, item.place, "no-sidecar");
        }
        let diagnosis = self.diagnose(node, item.place, envelope, shut, binding);
        self.failed(node, item.place, diagnosis.anomaly.as_str());
        item.content = Content::Undecryptable { is_key_unknown };
        item.flaw = Some(diagnosis);
    }

    fn diagnose<B: Binding>(
        &mut self,
        node: &Node<'_>,
        place: Place,
        envelope: &Envelope,
        shut: OpenError,
        binding: &B,
    ) -> Diagnosis {
        // All envelopes with the same missing key share one diagnosis. The final disks have a separate cache entry,
        // because they use a different keyring than the copies.
        let slot = (node.name.to_owned(), node.is_final(), envelope.key_id);
        let known = self.unknown_keys.get(&slot);
        if let Some(known) = known.filter(|_| shut == OpenError::KeyUnknown) {
            return known.clone();
        }
        self.diagnosed += 1;
        let in_scope = self
            .diagnosed_by_scope
            .entry((slot.clone(), place))
            .or_default();
        *in_scope += 1;
        if self.diagnosed > DIAGNOSED_MAX && *in_scope > DIAGNOSED_PER_SCOPE {
            return Diagnosis::new(
                Anomaly::Undiagnosed,
                "the envelope fails to decrypt; the cause was not diagnosed because there are too many failures",
            );
        }
        let diagnosis = diagnose::diagnose(envelope, shut, binding, node.ring, &node.others);
        if diagnosis.is_of_key() {
            self.unknown_keys.insert(slot, diagnosis.clone());
        }
        diagnosis
    }
}

/// Returns whether an envelope has a Snappy block in place of its ciphertext, with or without a tag.
fn is_only_compressed(envelope: &Envelope) -> bool {
    let sealed = &envelope.sealed[..];
    let is_block =
        |block: &[u8]| snappy::expand(block).is_some_and(|value| value.len() > block.len());
    envelope.is_compressed() && (is_block(sealed) || is_block(&sealed[..sealed.len() - TAG_BYTES]))
}
