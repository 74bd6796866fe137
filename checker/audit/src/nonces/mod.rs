//! Tracks every (key, nonce) pair that was used for encryption, across all nodes, restarts and runs of a campaign.
//!
//! A [`NonceSet`] holds the pairs that the audits of one cluster found, including pairs that a compaction removed
//! between two audits. A [`NonceRegistry`] is a file that persists across many runs.
//!
//! A pair identifies its key by a fingerprint, because two clusters may use the same key ID. The GCM tag identifies
//! the encrypted message. Finding a pair twice with the same tag is legal, since it is one envelope in two locations.
//! Two different tags prove that the nonce was reused.

mod block;
mod campaign;
mod names;
mod occurrence;
mod pair;
mod registry;
mod set;
mod tables;

pub use occurrence::{Added, NonceOccurrence, Reuse};
pub use pair::{KeyFingerprint, Pair, TAG_BYTES};
pub use registry::{NonceRegistry, RegistryError};
pub use set::{NonceSet, SetReuse};
