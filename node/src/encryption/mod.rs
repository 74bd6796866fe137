//! Encryption at rest, as specified in `docs/encryption.md`. This module defines what is stored in the log, on disk and
//! in the sidecar. It also determines which process may encrypt with which key, and when a node must refuse to start.
//!
//! The replicated [`State`] and the writer registry are stored as rows of the state machine. The [`Sidecar`] is a
//! node-local file derived from them, and is always written before those rows.

mod applier;
mod envelope;
mod epoch;
mod guards;
mod kek;
mod kek_source;
mod kms_client;
mod lifecycle;
mod node;
mod payload;
mod registry;
mod seeded;
mod sidecar;
mod state;
mod validate;

pub use applier::{ApplyError, apply};
pub use envelope::{EnvelopeError, key_id as envelope_key_id};
pub use guards::{GuardError, GuardInputs, check as check_guards};
pub use kek::{KekError, UnwrapError};
pub use kek_source::{KMS_RETRY_DELAY, KekSource};
pub use node::{AdoptError, Encryption};
pub use payload::{KeyEntry, KeyEntryError, Purpose, ROWS_MAX, WriterRow};
pub use registry::{Slot, Writer, node_id};
pub use seeded::stale_kek_check;
pub use sidecar::{Sidecar, SidecarError};
pub use state::{KEY as STATE_KEY, State};
pub use validate::{Acceptance, KeyRejection, check_retirement, validate};
